/**
 * The entry point `quorate/fastify`: hooks for idempotency keys, rate limits, waiting rooms and
 * fencing tokens.
 */
import type { WaitingRoomHandle } from "../../mechanisms/selection/waiting-room/waiting-room.ts";
import type { OnceHandle, OnceAttempt } from "../../mechanisms/suppression/once/once.ts";
import {
  forgetRequest,
  isAppended,
  isSafe,
  slotOf,
  type HandlerRun,
  attemptWithoutKey,
  type HttpResponse,
  type IdempotentOptions,
} from "./idempotency.ts";
import {
  handleNode,
  nodeRequest,
  sendNode,
  type NodeRequest,
  type NodeResponse,
} from "./node-response.ts";
import { followHandlers, type Tracing } from "./handler-tracing.ts";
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
export type { NodeRequest, NodeResponse } from "./node-response.ts";
export type { Name } from "../../mechanisms/kit/values/name.ts";
export type {
  PlaceInLine,
  WaitingRoomHandle,
} from "../../mechanisms/selection/waiting-room/waiting-room.ts";
export type { Guarded } from "../../mechanisms/selection/guard/guard.ts";

/**
 * A subset of Fastify's request. To use other properties, annotate your callback's parameter with
 * Fastify's own type.
 */
export interface FastifyRequest {
  readonly raw: NodeRequest;
  readonly method: string;
  readonly url: string;
  readonly ip: string;
  readonly headers: NodeRequest["headers"];
  readonly body: unknown;
}

/** The parts of a Fastify reply that the hooks use. */
export interface FastifyReply {
  readonly raw: NodeResponse;
  code(status: number): unknown;
  getHeader(name: string): number | string | string[] | undefined;
  getHeaders(): Readonly<Record<string, unknown>>;
  header(name: string, value: string): unknown;
  hijack(): unknown;
  send(body?: Uint8Array): unknown;
}

export type Done = (error?: Error) => void;
export type Hook = (request: FastifyRequest, reply: FastifyReply, done: Done) => void;

const TRACING: Tracing<{ request: FastifyRequest; reply: FastifyReply; async: boolean }> = {
  channel: "fastify.request.handler",
  exchangeOf: ({ request, reply }) => ({ req: request.raw, res: reply.raw }),
  isAsync: (event) => event.async,
};

/**
 * Returns a `preHandler` hook that runs the handler once per `Idempotency-Key`. A repeated request
 * gets the stored response. Pass `request.once.effectKey` to downstream services. GET, HEAD, QUERY and
 * OPTIONS need no key.
 */
export function idempotent<R = FastifyRequest>(
  once: OnceHandle,
  { scope, replayHeaders }: IdempotentOptions<R>,
): Hook {
  followHandlers(TRACING);
  return (request, reply, done) => {
    const begin = (work: OnceAttempt): void => {
      Object.assign(request, { once: work });
      done();
    };
    const { raw, method, url, body } = request;
    if (isSafe(method)) return begin(attemptWithoutKey());
    const start = (run: HandlerRun): void => {
      // Fastify skips the handler if a response was already sent, so free the key.
      if (reply.raw.writableEnded) return run.once.forget();
      // Fastify passes a thrown error and its own timeout to `send`, which makes a response of them.
      const original = reply.send.bind(reply);
      reply.send = (payload) => {
        run.hasThrown ||= payload instanceof Error && !reply.raw.writableEnded;
        return original(payload);
      };
      begin(run.once);
    };
    const respond = async (): Promise<void> => {
      const storage = { scope: await scope(request as R), replayHeaders };
      const slot = slotOf(raw, once, storage.scope);
      if (slot.attempt !== undefined) return begin(slot.attempt);
      const read = nodeRequest(raw, method, url, body, reply.getHeaders());
      const replacement = await handleNode(once, storage, read, { raw, res: reply.raw }, (run) => {
        slot.attempt = run.once;
        start(run);
      });
      if (replacement === undefined) return;
      if (replacement.isReplay !== true) return send(reply, replacement);
      // A replay has been through the `onSend` hooks, which must not change it a second time.
      reply.hijack();
      sendNode(reply.raw, replacement);
    };
    respond().catch(done);
  };
}

/**
 * Returns a hook that responds with 429 when `key` exceeds its limit. It responds with 503 if the
 * backend is unavailable and `onOutage` is "closed".
 */
export function rateLimit<R = FastifyRequest>(limit: Limit, options: RateLimitOptions<R>): Hook {
  requireLimitOptions(options);
  return (request, reply, done) => {
    const check = async (): Promise<void> => {
      const { headers, refusal } = await checkLimit(limit, options, request as R);
      if (refusal !== undefined) return refuse(request, reply, refusal);
      addHeaders(reply, headers);
      done();
    };
    check().catch(done);
  };
}

/**
 * Returns a hook that passes only visitors whom `room` has admitted. Other visitors get 429 with
 * their position, or 503 while the backend is unavailable.
 */
export function waitInLine<R = FastifyRequest>(
  room: WaitingRoomHandle,
  options: WaitInLineOptions<R>,
): Hook {
  return (request, reply, done) => {
    waitingResponse(room, options, request as R)
      .then((replacement) =>
        replacement === undefined ? done() : refuse(request, reply, replacement),
      )
      .catch(done);
  };
}

/**
 * Returns a hook that refuses a request if its `Fencing-Token` is stale (412), is missing (428) or
 * cannot be checked (503). Install it after authentication.
 *
 * A running handler is not stopped when its token becomes stale. Pass `request.fence` to the guard
 * of each resource that the handler writes.
 */
export function fenced<R = FastifyRequest>({ guard }: FencedOptions<R>): Hook {
  return (request, reply, done) => {
    const check = async (): Promise<void> => {
      const fence = await checkFence(await guard(request as R), request.headers[FENCING_TOKEN]);
      if ("status" in fence) return refuse(request, reply, fence);
      Object.assign(request, { fence });
      done();
    };
    check().catch(done);
  };
}

function refuse({ raw }: FastifyRequest, reply: FastifyReply, refusal: HttpResponse): void {
  forgetRequest(raw);
  send(reply, refusal);
}

/**
 * Sends the response through Fastify, so that other hooks can add their headers, for example for
 * CORS.
 */
function send(reply: FastifyReply, { status, headers, body }: HttpResponse): void {
  reply.code(status);
  addHeaders(reply, headers);
  reply.send(body?.length === 0 ? undefined : body);
}

/**
 * Sets headers, but appends to existing lists. Fastify already does the same for
 * cookies.
 */
function addHeaders(reply: FastifyReply, headers: HttpResponse["headers"]): void {
  for (const [name, value] of headers) {
    const before = isAppended(name) ? reply.getHeader(name) : undefined;
    reply.header(name, before === undefined ? value : [before, value].flat().join(", "));
  }
}
