/** The options `at` and `delayMs`, which say when something starts. */
import { fail } from "../../base/errors.ts";
import { shownValue } from "../../contract/call-options.ts";
import { isDuration } from "../../contract/retry-options.ts";

/** Give at most one of the two. The backend's clock measures both. */
export interface When {
  /** Do not start before this instant. An instant in the past means now. */
  readonly at?: Date | undefined;
  /** Do not start before this time has passed, ms. */
  readonly delayMs?: number | undefined;
}

/** `When` as procedures take it. Only they know the backend's time, so both forms reach them. */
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
  if (at !== undefined) return { atMs: instantMs(object, "at", at), delayMs: 0 };
  if (delayMs === undefined || isDuration(delayMs)) return { delayMs: delayMs ?? 0 };
  const remedy = "Give milliseconds, up to 100 years.";
  throw fail("INVALID", { object, what: `delayMs is ${shownValue(delayMs)}`, remedy });
}

/** A Date in ms since 1970. Throws INVALID unless it is a valid Date. */
export function instantMs(object: string, name: string, given: unknown): number {
  const isDate = Object.prototype.toString.call(given) === "[object Date]";
  if (isDate && !Number.isNaN(Number(given))) return Number(given);
  throw fail("INVALID", {
    object,
    what: `${name} is ${shownValue(given)}`,
    remedy: "Give a valid Date.",
  });
}
