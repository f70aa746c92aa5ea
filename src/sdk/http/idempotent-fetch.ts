/**
 * A client for servers that honour `Idempotency-Key`. It retries a request until the outcome is
 * known.
 */
import { fail } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { sleep } from "../../base/ports/clock.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { parseRetry, type RetryOptions } from "../../contract/retry-options.ts";
import { hostClock } from "../../host/clock.ts";
import { hostEntropy } from "../../host/entropy.ts";
import { UNKNOWN_HEADER } from "./idempotency.ts";

export interface IdempotentFetchOptions {
  /**
   * The idempotency key. Default: a new key for each call. Pass your own key if another process may
   * retry the request.
   */
  readonly key?: string | undefined;
  /**
   * Sends the key in quotes, as the IETF draft requires. Default: false, because servers such as
   * Stripe's take the bare key. Quorate's middleware accepts both.
   */
  readonly quoteKey?: boolean | undefined;
  /** Default: 10 attempts, with a backoff from 250 to 10,000 ms. */
  readonly retry?: RetryOptions | undefined;
}

const RETRY = { attempts: 10, minMs: 250, maxMs: 10_000 };
/** A response with a longer `Retry-After` is returned to the caller instead of being retried. */
const RETRY_AFTER_MS_MAX = 300_000;
/** Keeps requests alive while a body is read. In Node, a collected request's signal never aborts. */
const signalOwners = new WeakMap<object, readonly unknown[]>();

/**
 * Like `fetch`, but retries with the same `Idempotency-Key` on every attempt.
 *
 * Retries after a network error, 502, 503 or 504. Also retries after a 409 with `Retry-After`,
 * which means that the first attempt is still running. Returns the response instead if no attempts
 * are left or `Retry-After` exceeds 5 minutes.
 *
 * A returned 429 or 503 says that the request had no effect. If one has `Idempotent-Outcome: unknown`,
 * or follows a redirect or an attempt whose outcome is unknown, it is retried, and ends in an
 * indefinite UNAVAILABLE.
 *
 * Also throws the error of the last attempt, or the abort reason of the request's signal.
 */
export async function idempotentFetch(
  input: string | URL | Request,
  init?: RequestInit,
  options: IdempotentFetchOptions = {},
): Promise<Response> {
  requireKnownOptions("idempotentFetch", options, { key: true, quoteKey: true, retry: true });
  const { key, quoteKey = false, retry } = options;
  const { attempts, minMs, maxMs } = parseRetry("idempotentFetch", RETRY, retry);
  // Build the request once, so that every attempt sends the same body bytes.
  const request = new Request(input, init);
  if (key !== undefined || !request.headers.has("idempotency-key")) {
    const chosen = key ?? crypto.randomUUID();
    request.headers.set("idempotency-key", quoteKey ? JSON.stringify(chosen) : chosen);
  }
  const { signal, headers, referrer, referrerPolicy } = request;
  // `request.clone()` would lose options such as `dispatcher`, and Node can collect a clone's signal.
  const body = await readBody(request);
  const each = { ...init, signal, headers, referrer, referrerPolicy, body };
  const backoff = new Backoff({ clock: hostClock, entropy: hostEntropy }, { minMs, maxMs });
  let mayHaveRun = false;
  for (let attempt = 1; ; attempt++) {
    const isLast = attempt >= attempts;
    const response = await fetch(request, each).catch((error: unknown) => {
      if (isLast || signal.aborted) throw error;
    });
    let pauseMs = backoff.nextMs();
    if (response === undefined) mayHaveRun = true;
    else {
      if (response.body) signalOwners.set(response.body, [input, request]);
      const { status } = response;
      const after = response.headers.get("retry-after");
      // After a redirect, the status belongs to a later request.
      mayHaveRun ||= response.redirected;
      mayHaveRun ||= response.headers.get(UNKNOWN_HEADER[0]) === UNKNOWN_HEADER[1];
      const isUnknown = status === 502 || status === 504 || (status === 409 && after !== null);
      if (!isUnknown && status !== 503 && !(status === 429 && mayHaveRun)) return response;
      const retryAfterMs = parseRetryAfter(after);
      const givesUp = isLast || retryAfterMs > RETRY_AFTER_MS_MAX;
      if (givesUp && (isUnknown || !mayHaveRun)) return response;
      await response.body?.cancel().catch(() => {});
      if (givesUp) throw unknownOutcome(request, status);
      mayHaveRun ||= isUnknown;
      pauseMs = Math.max(pauseMs, retryAfterMs);
    }
    await sleep(hostClock, pauseMs, signal);
    signal.throwIfAborted();
  }
}

async function readBody(request: Request): Promise<Blob | null> {
  const { method, body, signal } = request;
  if (body === null || method === "GET" || method === "HEAD") return null;
  // Firefox has no `Request.body`.
  if (body === undefined) return await request.blob();
  return await new Response(body.pipeThrough(new TransformStream(), { signal })).blob();
}

function unknownOutcome({ headers }: Request, status: number): Error {
  return fail("UNAVAILABLE", {
    object: "idempotentFetch",
    what: `an attempt may have taken effect, and the last response had status ${status}`,
    remedy: `Send the request again later, with the key ${headers.get("idempotency-key")}.`,
    outcome: "indefinite",
  });
}

/** Converts a `Retry-After` header, which holds seconds or a date, to a delay in ms. */
function parseRetryAfter(field: string | null): number {
  if (field === null) return 0;
  const seconds = Number(field);
  const ms = Number.isFinite(seconds) ? seconds * 1_000 : Date.parse(field) - Date.now();
  return ms > 0 ? ms : 0;
}
