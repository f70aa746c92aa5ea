/**
 * The entry point `quorate/express`: middleware for idempotency keys, rate limits, waiting rooms
 * and fencing tokens. It also works with other frameworks that use `(req, res, next)`.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { fail } from "../../base/errors.ts";
import type { WaitingRoomHandle } from "../../mechanisms/selection/waiting-room/waiting-room.ts";
import type { OnceHandle, OnceAttempt } from "../../mechanisms/suppression/once/once.ts";
import {
  forgetRequest,
  isSafe,
  slotOf,
  type HttpResponse,
  attemptWithoutKey,
  type IdempotentOptions,
} from "./idempotency.ts";
import { followHandlers, type Tracing } from "./handler-tracing.ts";
import { checkFence, FENCING_TOKEN, type FencedOptions } from "./fencing.ts";
import {
  checkLimit,
  type Limit,
  type RateLimitOptions,
  requireLimitOptions,
} from "./rate-limit.ts";
import {
  addHeaders,
  handleNode,
  nodeRequest,
  sendNode,
  type NodeRequest,
  type NodeResponse,
} from "./node-response.ts";
import { waitingResponse, type WaitInLineOptions } from "./wait-in-line.ts";
export type { WaitInLineOptions } from "./wait-in-line.ts";
export type { OnceAttempt, OnceHandle } from "../../mechanisms/suppression/once/once.ts";
export type { IdempotentOptions } from "./idempotency.ts";
export type { FencedOptions, Guard } from "./fencing.ts";
export type { Limit, RateLimitOptions } from "./rate-limit.ts";
export type { Name } from "../../mechanisms/kit/values/name.ts";
export type { NodeResponse } from "./node-response.ts";
export type {
  PlaceInLine,
  WaitingRoomHandle,
} from "../../mechanisms/selection/waiting-room/waiting-room.ts";
export type { Guarded } from "../../mechanisms/selection/guard/guard.ts";

/** The parts of an Express request that the middleware uses, apart from `body`. */
export interface ExpressRequest extends NodeRequest {
  readonly method: string;
  readonly originalUrl: string;
  /** For callbacks such as `key` and `skip`. */
  readonly ip?: string | undefined;
  readonly path?: string;
  get(field: string): string | undefined;
}

export type Next = (error?: unknown) => void;
export type Middleware = (req: ExpressRequest, res: NodeResponse, next: Next) => void;

/** Express has this channel from version 5.3 on. */
const TRACING: Tracing<{ req: object; res: NodeResponse }> = {
  channel: "express.router.request",
  exchangeOf: (event) => event,
  isAsync: (event) => !("result" in event || "error" in event),
};

/**
 * Returns middleware that runs the following handlers once per `Idempotency-Key`. A repeated
 * request gets the stored response. Pass `res.locals.once.effectKey` to downstream services.
 * Install the middleware after the body parser. GET, HEAD, OPTIONS and QUERY need no key.
 */
export function idempotent<R = ExpressRequest>(
  once: OnceHandle,
  { scope, replayHeaders }: IdempotentOptions<R>,
): Middleware {
  followHandlers(TRACING);
  return (req, res, next) => {
    // Expose the idempotency context as `res.locals.once`, because `req.once` is already an
    // EventEmitter method.
    const begin = (work: OnceAttempt): void => {
      addLocals(res, { once: work });
      next();
    };
    if (isSafe(req.method)) return begin(attemptWithoutKey());
    const respond = async (): Promise<void> => {
      const body = await bodyOf(req as ExpressRequest & ParsedRequest);
      const request = nodeRequest(req, req.method, req.originalUrl, body, res.getHeaders());
      const storage = { scope: await scope(req as R), replayHeaders };
      const slot = slotOf(req, once, storage.scope);
      if (slot.attempt !== undefined) return begin(slot.attempt);
      const replacement = await handleNode(once, storage, request, { raw: req, res }, (run) =>
        begin((slot.attempt = run.once)),
      );
      if (replacement !== undefined) sendNode(res, replacement);
    };
    respond().catch(next);
  };
}

/** An uploaded file as multer describes it. */
interface UploadedFile {
  readonly fieldname: string;
  readonly originalname: string;
  readonly buffer?: Uint8Array;
  readonly path?: string;
}

interface ParsedRequest {
  readonly body?: unknown;
  readonly file?: UploadedFile;
  readonly files?: Readonly<Record<string, UploadedFile | readonly UploadedFile[]>>;
}

/** Returns the parsed body, plus the digests of any files that multer has extracted. */
async function bodyOf({ body, file, files = {} }: ParsedRequest): Promise<unknown> {
  const uploaded = [file ?? [], ...Object.values(files)].flat();
  if (uploaded.length === 0) return body;
  const digests = uploaded.map(async ({ fieldname, originalname, buffer, path }) => {
    if (buffer === undefined && path === undefined) {
      const what = `cannot read the uploaded file ${originalname}`;
      const remedy = "Use multer with memoryStorage or diskStorage.";
      throw fail("INVALID", { object: "idempotent", what, remedy });
    }
    const digest = createHash("sha256");
    for await (const part of buffer === undefined ? createReadStream(path ?? "") : [buffer])
      digest.update(part as Uint8Array);
    return [fieldname, originalname, digest.digest("hex")];
  });
  return { body, files: await Promise.all(digests) };
}

/**
 * Returns middleware that responds with 429 when `key` exceeds its limit. It responds with 503 if
 * the backend is unavailable and `onOutage` is "closed".
 */
export function rateLimit<R = ExpressRequest>(
  limit: Limit,
  options: RateLimitOptions<R>,
): Middleware {
  requireLimitOptions(options);
  return (req, res, next) => {
    const check = async (): Promise<void> => {
      const { headers, refusal } = await checkLimit(limit, options, req as R);
      if (refusal !== undefined) return refuse(req, res, refusal);
      addHeaders(res, headers);
      next();
    };
    check().catch(next);
  };
}

/**
 * Returns middleware that passes only visitors whom `room` has admitted. Other visitors get 429
 * with their position, or 503 while the backend is unavailable.
 */
export function waitInLine<R = ExpressRequest>(
  room: WaitingRoomHandle,
  options: WaitInLineOptions<R>,
): Middleware {
  return (req, res, next) => {
    waitingResponse(room, options, req as R)
      .then((replacement) => (replacement === undefined ? next() : refuse(req, res, replacement)))
      .catch(next);
  };
}

/**
 * Returns middleware that refuses a request if its `Fencing-Token` is stale (412), is missing (428)
 * or cannot be checked (503). Install it after authentication.
 *
 * A running handler is not stopped when its token becomes stale. Pass `res.locals.fence` to the
 * guard of each resource that the handler writes.
 */
export function fenced<R = ExpressRequest>({ guard }: FencedOptions<R>): Middleware {
  return (req, res, next) => {
    const check = async (): Promise<void> => {
      const fence = await checkFence(await guard(req as R), req.headers[FENCING_TOKEN]);
      if ("status" in fence) return refuse(req, res, fence);
      addLocals(res, { fence });
      next();
    };
    check().catch(next);
  };
}

function refuse(req: ExpressRequest, res: NodeResponse, refusal: HttpResponse): void {
  forgetRequest(req);
  sendNode(res, refusal);
}

function addLocals(res: NodeResponse, values: object): void {
  const { locals } = res as { locals?: object };
  Object.assign(res, { locals: Object.assign(locals ?? {}, values) });
}
