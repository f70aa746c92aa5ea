/** The options `retry` and `timeoutMs`, which have the same form wherever a handler runs. */
import { invalidValue, requireKnownOptions } from "./call-options.ts";

export interface RetryOptions {
  /** The maximum number of attempts, including the first. `Infinity` means no limit. */
  readonly attempts?: number | undefined;
  /** The backoff after the first attempt, in ms. It doubles each time. Jitter may shorten it. */
  readonly minMs?: number | undefined;
  /** The longest backoff, in ms. If you omit it, it is at least `minMs`. */
  readonly maxMs?: number | undefined;
}

type RetryPolicy = Readonly<Record<keyof RetryOptions, number>>;

const DAY_MS = 86_400_000;
/** The longest delay or retention period: 100 years. */
export const DURATION_MS_MAX: number = 36_525 * DAY_MS;
/** The longest time limit of a handler. A timer cannot measure more. */
export const HANDLER_MS_MAX: number = 24 * DAY_MS;

/** Fills in the defaults. Throws INVALID for an unknown option or an invalid value. */
export function parseRetry(
  object: string,
  defaults: RetryPolicy,
  given: RetryOptions = {},
): RetryPolicy {
  requireKnownOptions(`${object}, retry`, given, defaults);
  const { minMs = defaults.minMs, maxMs = defaults.maxMs } = given;
  const { attempts = defaults.attempts } = storableRetry(given);
  if (!(Number.isSafeInteger(attempts) && attempts >= 1))
    throw invalidValue(object, "attempts", attempts, "Give a positive whole number, or Infinity.");
  for (const [name, ms] of Object.entries({ minMs, maxMs }))
    if (!isDuration(ms))
      throw invalidValue(object, name, ms, "Give milliseconds, up to 100 years.");
  return { attempts, minMs, maxMs: given.maxMs ?? Math.max(maxMs, minMs) };
}

/** Returns a copy that JSON can hold. The largest safe integer stands for `Infinity`. */
export function storableRetry(given: RetryOptions): RetryOptions {
  return { ...given, ...(given.attempts === Infinity && { attempts: Number.MAX_SAFE_INTEGER }) };
}

/** Throws INVALID unless `timeoutMs` is undefined, or a time limit that a timer can measure. */
export function requireHandlerTimeout(object: string, timeoutMs: unknown): void {
  if (timeoutMs === undefined) return;
  if (isDuration(timeoutMs) && timeoutMs > 0 && timeoutMs <= HANDLER_MS_MAX) return;
  const remedy = "Give a positive duration in milliseconds, at most 24 days.";
  throw invalidValue(object, "timeoutMs", timeoutMs, remedy);
}

/** Reports whether `given` is a duration in ms between 0 and 100 years. */
export function isDuration(given: unknown): given is number {
  return typeof given === "number" && given >= 0 && given <= DURATION_MS_MAX;
}
