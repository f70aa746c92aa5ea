/** A client for servers that honour `Idempotency-Key`: it repeats a request until its outcome is known. */
import { requireKnownOptions } from "../../contract/call-options.ts";
import { parseRetry, type RetryOptions } from "../../contract/retry-options.ts";

export interface IdempotentFetchOptions {
  /** The key; default: a new one for each call. Give your own if the request may be repeated by another process. */
  readonly key?: string | undefined;
  /** Default: 10 attempts, with a backoff from 250 to 10,000 ms. */
  readonly retry?: RetryOptions | undefined;
}

const RETRY = { attempts: 10, minMs: 250, maxMs: 10_000 };
// Captured, so that fake timers of a test do not stop it.
const { setTimeout, clearTimeout } = globalThis;
/** A response that asks for a longer pause is returned. */
const ASKED_MS_MAX = 300_000;

/**
 * `fetch` with an `Idempotency-Key` that stays the same over all attempts. Repeats after network errors, 502, 503, 504, and 409
 * with `Retry-After` (the first attempt is still running). Returns every other response, the last one, and one whose `Retry-After`
 * is longer than 5 minutes. Throws what the last attempt throws, and the reason of the request's signal.
 */
export async function idempotentFetch(
  input: string | URL | Request,
  init?: RequestInit,
  options: IdempotentFetchOptions = {},
): Promise<Response> {
  requireKnownOptions("idempotentFetch", options, { key: true, retry: true });
  const { key, retry } = options;
  const { attempts, minMs, maxMs } = parseRetry("idempotentFetch", RETRY, retry);
  // One request for all attempts: its body is made once, so that it has the same bytes each time.
  const request = new Request(input, init);
  if (key !== undefined) request.headers.set("idempotency-key", key);
  else if (!request.headers.has("idempotency-key"))
    request.headers.set("idempotency-key", crypto.randomUUID());
  const { signal } = request;
  for (let attempt = 1; ; attempt++) {
    const isLast = attempt >= attempts;
    let pauseMs = Math.min(minMs * 2 ** (attempt - 1), maxMs) * (0.5 + Math.random() / 2);
    try {
      const response = await fetch(isLast ? request : request.clone());
      const after = response.headers.get("retry-after");
      const isEarly = response.status === 409 && after !== null;
      if (isLast || !(isEarly || [502, 503, 504].includes(response.status))) return response;
      const askedMs = afterMs(after);
      if (askedMs > ASKED_MS_MAX) return response;
      pauseMs = Math.max(pauseMs, askedMs);
      await response.body?.cancel();
    } catch (error) {
      if (isLast || signal.aborted) throw error;
    }
    await pause(pauseMs, signal);
  }
}

/** The time in a `Retry-After` field: seconds or a date. */
function afterMs(field: string | null): number {
  if (field === null) return 0;
  const seconds = Number(field);
  const ms = Number.isFinite(seconds) ? seconds * 1_000 : Date.parse(field) - Date.now();
  return ms > 0 ? ms : 0;
}

function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => {
      clearTimeout(timer);
      reject(signal.reason as Error);
    };
    const timer = setTimeout(() => {
      signal.removeEventListener("abort", onAbort);
      resolve();
    }, ms);
    if (signal.aborted) onAbort();
    else signal.addEventListener("abort", onAbort, { once: true });
  });
}
