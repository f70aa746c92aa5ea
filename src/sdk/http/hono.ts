/**
 * The entry point `quorate/hono`: middleware for idempotency keys, rate limits, waiting rooms and
 * fencing tokens.
 */
import type {} from "hono";
import { fail } from "../../base/errors.ts";
import type { Guarded } from "../../mechanisms/selection/guard/guard.ts";
import type { WaitingRoomHandle } from "../../mechanisms/selection/waiting-room/waiting-room.ts";
import type { OnceHandle, OnceAttempt } from "../../mechanisms/suppression/once/once.ts";
import { fetchRequest, fetchResponse, handleFetch, withOutcome } from "./fetch-response.ts";
import {
  EXPOSE,
  forgetRequest,
  isSafe,
  slotOf,
  isUnknown,
  UNKNOWN_HEADER,
  type HandlerRun,
  type HttpResponse,
  attemptWithoutKey,
  type IdempotentOptions,
} from "./idempotency.ts";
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
export type { Name } from "../../mechanisms/kit/values/name.ts";
export type {
  PlaceInLine,
  WaitingRoomHandle,
} from "../../mechanisms/selection/waiting-room/waiting-room.ts";
export type { Guarded } from "../../mechanisms/selection/guard/guard.ts";

/** Gives `c.get("once")` and `c.get("fence")` their types, as Hono's own middleware does. */
declare module "hono" {
  interface ContextVariableMap {
    once: OnceAttempt;
    fence: Guarded;
  }
}

/** The parts of a Hono context that the middleware uses. */
export interface HonoContext {
  readonly req: { readonly raw: Request; arrayBuffer(): Promise<ArrayBuffer> };
  readonly error?: Error | undefined;
  get res(): Response;
  set res(response: Response | undefined);
  set(name: never, value: never): void;
  header(name: string, value: string, options: { append: true }): void;
  newResponse(body: never, init: Response): Response;
}

/** Hono does not pass the types of an app on to a middleware's options. Its own middleware uses `any` too. */
// oxlint-disable-next-line typescript/no-explicit-any
export type Untyped = any;

/**
 * The default parameter type of callbacks such as `scope`. To have the app's variables checked,
 * annotate the parameter: `(c: Context<Env>) => …`.
 */
export interface ScopeContext extends HonoContext {
  readonly req: HonoContext["req"] & {
    readonly method: string;
    readonly path: string;
    readonly url: string;
    header(name: string): string | undefined;
    param(name: string): string;
    query(name: string): string | undefined;
  };
  readonly var: Untyped;
  readonly env: Untyped;
  get<T = Untyped>(name: string): T;
}

export type Middleware = (c: HonoContext, next: () => Promise<void>) => Promise<Response | void>;

/**
 * Returns middleware that runs the following handlers once per `Idempotency-Key`. A repeated
 * request gets the stored response. Pass `c.get("once").effectKey` to downstream services. GET,
 * HEAD, OPTIONS and QUERY need no key.
 */
export function idempotent<C = ScopeContext>(
  once: OnceHandle,
  { scope, replayHeaders }: IdempotentOptions<C>,
): Middleware {
  return async (c, next) => {
    const { raw } = c.req;
    const begin = (work: OnceAttempt): Promise<void> => {
      c.set("once" as never, work as never);
      return next();
    };
    if (isSafe(raw.method)) return await begin(attemptWithoutKey());
    // If the body was already read, use Hono's cached copy. Otherwise read a clone, so that the
    // handler can still read the raw request.
    const body = await (raw.bodyUsed ? c.req : raw.clone()).arrayBuffer();
    const storage = { scope: await scope(c as C), replayHeaders };
    const slot = slotOf(c, once, storage.scope);
    if (slot.attempt !== undefined) return await begin(slot.attempt);
    let isOwnResponse = false;
    const run = async (own: HandlerRun): Promise<Response> => {
      const isAnswered = (c as { finalized?: boolean }).finalized === true;
      // Earlier middleware has responded. A status of 400 or more counts as a timeout, so skip the
      // handler. A lower status accepts the request, so run it.
      if (isAnswered && c.res.status >= 400) {
        own.once.forget();
        return new Response();
      }
      isOwnResponse = !isAnswered;
      const unmark = markResponses(c, own);
      await begin((slot.attempt = own.once));
      // Reading `c.res` would create an empty response with status 200.
      if ((c as { finalized?: boolean }).finalized === false) {
        const what = "the handler returned no response";
        const remedy = "Return a response or await next() in each handler and middleware.";
        throw fail("INVALID", { object: "idempotent", what, remedy, outcome: "indefinite" });
      }
      own.hasThrown = c.error !== undefined;
      unmark();
      // The body of an earlier response belongs to the server that sends it.
      return isAnswered ? new Response(null, { status: c.res.status }) : c.res;
    };
    const request = fetchRequest(raw, body, withPresetHeaders(c, new Response()).headers);
    const response = await handleFetch(once, storage, request, run);
    if (!isOwnResponse && !response.headers.has("idempotent-replayed"))
      return withPresetHeaders(c, response);
    // Clear the old response first. Otherwise Hono would merge its headers into the new response.
    c.res = undefined;
    c.res = response;
    return undefined;
  };
}

/**
 * Returns middleware that responds with 429 when `key` exceeds its limit. It responds with 503 if
 * the backend is unavailable and `onOutage` is "closed".
 */
export function rateLimit<C = ScopeContext>(
  limit: Limit,
  options: RateLimitOptions<C>,
): Middleware {
  requireLimitOptions(options);
  return async (c, next) => {
    const { headers, refusal } = await checkLimit(limit, options, c as C);
    if (refusal !== undefined) return refuse(c, refusal);
    await next();
    for (const [name, value] of headers) c.header(name, value, { append: true });
    return undefined;
  };
}

/**
 * Returns middleware that passes only visitors whom `room` has admitted. Other visitors get 429
 * with their position, or 503 while the backend is unavailable.
 */
export function waitInLine<C = ScopeContext>(
  room: WaitingRoomHandle,
  options: WaitInLineOptions<C>,
): Middleware {
  return async (c, next) => {
    const replacement = await waitingResponse(room, options, c as C);
    return replacement === undefined ? await next() : refuse(c, replacement);
  };
}

/**
 * Returns middleware that refuses a request if its `Fencing-Token` is stale (412), is missing (428)
 * or cannot be checked (503). Install it after authentication.
 *
 * A running handler is not stopped when its token becomes stale. Pass `c.get("fence")` to the guard
 * of each resource that the handler writes.
 */
export function fenced<C = ScopeContext>({ guard }: FencedOptions<C>): Middleware {
  return async (c, next) => {
    const fence = await checkFence(await guard(c as C), c.req.raw.headers.get(FENCING_TOKEN));
    if ("status" in fence) return refuse(c, fence);
    c.set("fence" as never, fence as never);
    return await next();
  };
}

/**
 * Adds `Idempotent-Outcome` to each response that `c` gets from now on, if the outcome is unknown. The
 * response of an outer timeout never passes through `idempotent`. Returns a function that removes the
 * header from the current response, because later middleware can still make the outcome known.
 */
function markResponses(c: HonoContext, run: HandlerRun): () => void {
  const original = Object.getPrototypeOf(c) as object;
  let hasMarked = false;
  Object.defineProperty(c, "res", {
    configurable: true,
    get: (): unknown => Reflect.get(original, "res", c),
    set: (given: Response | undefined) => {
      const response = given && withOutcome(run, given);
      hasMarked ||= response !== given;
      Reflect.set(original, "res", response, c);
    },
  });
  return () => {
    if (hasMarked && !isUnknown(run, c.res.status))
      c.header(UNKNOWN_HEADER[0], undefined as never, { append: true });
  };
}

function refuse(c: HonoContext, refusal: HttpResponse): Response {
  forgetRequest(c.req.raw);
  // Middleware such as `bodyLimit` replaces `c.req.raw`, so use the context too.
  (c as ScopeContext).get<OnceAttempt | undefined>("once")?.forget();
  return withPresetHeaders(c, fetchResponse(refusal));
}

/** Returns `response` with the headers that other middleware has set, for example for CORS. */
function withPresetHeaders(c: HonoContext, response: Response): Response {
  // Hono would replace the preset list with that of `response`.
  const preset = c.newResponse(null as never, new Response()).headers.get(EXPOSE);
  if (preset !== null && response.headers.has(EXPOSE)) response.headers.append(EXPOSE, preset);
  return c.newResponse(response.body as never, response);
}
