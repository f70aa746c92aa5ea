/**
 * The entry point `quorate/fetch`. It adds idempotency keys, rate limits, waiting rooms and fencing
 * tokens to handlers that take a `Request` and return a `Response` (Next.js, Bun, Deno, workers).
 * It also exports a client that retries requests safely.
 */
import type { WaitingRoomHandle } from "../../mechanisms/selection/waiting-room/waiting-room.ts";
import type { Guarded } from "../../mechanisms/selection/guard/guard.ts";
import type { OnceHandle, OnceAttempt } from "../../mechanisms/suppression/once/once.ts";
import { fetchRequest, handleFetch, refuseFetch } from "./fetch-response.ts";
import { isSafe, attemptWithoutKey, type IdempotentOptions } from "./idempotency.ts";
import { checkFence, FENCING_TOKEN, type FencedOptions } from "./fencing.ts";
import {
  checkLimit,
  type Limit,
  type RateLimitOptions,
  requireLimitOptions,
} from "./rate-limit.ts";
import { waitingResponse, type WaitInLineOptions } from "./wait-in-line.ts";
export type { WaitInLineOptions } from "./wait-in-line.ts";
export type { OnceAttempt, OnceHandle } from "../../mechanisms/suppression/once/once.ts";
export type { IdempotentOptions } from "./idempotency.ts";
export type { FencedOptions, Guard } from "./fencing.ts";
export type { Limit, RateLimitOptions } from "./rate-limit.ts";
export { fencingHeaders } from "./fencing.ts";
export { guardedObject } from "./guarded-object.ts";
export type { GuardedObject, GuardedObjectOptions } from "./guarded-object.ts";
export { idempotentFetch } from "./idempotent-fetch.ts";
export type { IdempotentFetchOptions } from "./idempotent-fetch.ts";
export type { Guarded, Owner } from "../../mechanisms/selection/guard/guard.ts";
export type { JsonOf } from "../../contract/json-data.ts";
export type { RetryOptions } from "../../contract/retry-options.ts";
export type { Name } from "../../mechanisms/kit/values/name.ts";
export type {
  PlaceInLine,
  WaitingRoomHandle,
} from "../../mechanisms/selection/waiting-room/waiting-room.ts";

/**
 * Wraps `handler` so that it runs once per `Idempotency-Key`. A repeated request gets the stored
 * response. GET, HEAD, OPTIONS and QUERY need no key.
 *
 * The handler receives the request, `once`, and then any further arguments from the framework. Pass
 * `once.effectKey` to downstream services.
 */
export function idempotent<More extends readonly unknown[]>(
  once: OnceHandle,
  { scope, replayHeaders }: IdempotentOptions<Request>,
  handler: (request: Request, once: OnceAttempt, ...more: More) => Response | Promise<Response>,
): (request: Request, ...more: More) => Promise<Response> {
  return async (request, ...more) => {
    if (isSafe(request.method)) return await handler(request, attemptWithoutKey(), ...more);
    const read = fetchRequest(request, await request.clone().arrayBuffer());
    const storage = { scope: await scope(request), replayHeaders };
    return await handleFetch(once, storage, read, async (run) =>
      handler(request, run.once, ...more),
    );
  };
}

/**
 * Wraps `handler` to respond with 429 when `key` exceeds its limit. Responds with 503 if the
 * backend is unavailable and `onOutage` is "closed".
 */
export function rateLimit<More extends readonly unknown[]>(
  limit: Limit,
  options: RateLimitOptions<Request>,
  handler: (request: Request, ...more: More) => Response | Promise<Response>,
): (request: Request, ...more: More) => Promise<Response> {
  requireLimitOptions(options);
  return async (request, ...more) => {
    const { headers, refusal } = await checkLimit(limit, options, request);
    if (refusal !== undefined) return refuseFetch(request, refusal);
    const response = await handler(request, ...more);
    // Copy the response, because the headers of a response from `fetch` are immutable.
    const sent = new Response(response.body, response);
    for (const [name, value] of headers) sent.headers.append(name, value);
    return sent;
  };
}

/**
 * Wraps `handler` so that it runs only for visitors whom `room` has admitted. Other visitors get
 * 429 with their position, or 503 while the backend is unavailable.
 */
export function waitInLine<More extends readonly unknown[]>(
  room: WaitingRoomHandle,
  options: WaitInLineOptions<Request>,
  handler: (request: Request, ...more: More) => Response | Promise<Response>,
): (request: Request, ...more: More) => Promise<Response> {
  return async (request, ...more) => {
    const replacement = await waitingResponse(room, options, request);
    return replacement === undefined
      ? await handler(request, ...more)
      : refuseFetch(request, replacement);
  };
}

/**
 * Wraps `handler` to refuse a request if its `Fencing-Token` is stale (412), is missing (428) or
 * cannot be checked (503). Authenticate the request first.
 *
 * A running handler is not stopped when its token becomes stale. Pass `fence` to the guard of each
 * resource that the handler writes.
 */
export function fenced<More extends readonly unknown[]>(
  { guard }: FencedOptions<Request>,
  handler: (request: Request, fence: Guarded, ...more: More) => Response | Promise<Response>,
): (request: Request, ...more: More) => Promise<Response> {
  return async (request, ...more) => {
    const fence = await checkFence(await guard(request), request.headers.get(FENCING_TOKEN));
    return "status" in fence ? refuseFetch(request, fence) : await handler(request, fence, ...more);
  };
}
