/** The options `at` and `delayMs`, which say when something starts. */
import { fail } from "../../../base/errors.ts";
import { invalidValue } from "../../../contract/call-options.ts";
import { classOf } from "../../../contract/json-data.ts";
import { isDuration } from "../../../contract/retry-options.ts";

/** The limit for `at`. A queue's keys cannot encode a time after the year 5188. */
const YEAR_5000_MS = 95_617_584_000_000;

/**
 * A start time. Set at most one of `at` and `delayMs`. Both are measured by the backend's clock.
 */
export interface When {
  /** Do not start before this instant, which must precede the year 5000. The past means now. */
  readonly at?: Date | undefined;
  /** Do not start before this many milliseconds have passed. Not with `at`. Default: no delay. */
  readonly delayMs?: number | undefined;
}

/**
 * A start time as a procedure argument. The delay stays relative, because only the procedure knows
 * the backend's time.
 */
export interface Start {
  readonly atMs?: number | undefined;
  readonly delayMs: number;
}

/** Throws INVALID for an invalid value, or if both options are given. */
export function parseWhen(object: string, { at, delayMs }: When): Start {
  if (at !== undefined && delayMs !== undefined)
    throw fail("INVALID", {
      object,
      what: "was given both at and delayMs",
      remedy: "Give one of them.",
    });
  if (at !== undefined) {
    const atMs = instantMs(object, "at", at);
    if (atMs < YEAR_5000_MS) return { atMs, delayMs: 0 };
    const remedy = "Give a Date before the year 5000.";
    throw fail("INVALID", { object, what: `at is ${at.toISOString()}`, remedy });
  }
  if (delayMs === undefined || isDuration(delayMs)) return { delayMs: delayMs ?? 0 };
  throw invalidValue(object, "delayMs", delayMs, "Give milliseconds, up to 100 years.");
}

/** Converts a Date to ms since 1970. Throws INVALID unless `given` is a valid Date. */
export function instantMs(object: string, name: string, given: unknown): number {
  if (classOf(given) === "Date" && !Number.isNaN(Number(given))) return Number(given);
  throw invalidValue(object, name, given, "Give a valid Date.");
}
