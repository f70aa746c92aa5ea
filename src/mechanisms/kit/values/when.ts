/** The options `at` and `delayMs`, which say when something starts. */
import { fail } from "../../../base/errors.ts";
import { invalidValue } from "../../../contract/call-options.ts";
import { classOf } from "../../../contract/json-data.ts";
import { isDuration } from "../../../contract/retry-options.ts";
import { dateOf } from "./date-of.ts";

/** The library of ES2026 does not declare it yet. */
declare const Temporal: { Instant: { from(text: string): { epochMilliseconds: number } } };

/** The limit for `at`. A queue's keys cannot encode a time after the year 5188. */
const YEAR_5000_MS = 95_617_584_000_000;

/** A `Date`, a `Temporal.Instant`, a `Temporal.ZonedDateTime`, or ISO 8601 text with an offset or `Z`. */
export type Instant = Date | string | { readonly epochMilliseconds: number };

/** Milliseconds, or a `Temporal.Duration` without weeks, months and years. A day has 24 hours. */
export type Delay = number | { total(unit: "milliseconds"): number };

/**
 * A start time. Set at most one of `at` and `delayMs`. Both are measured by the backend's clock.
 */
export interface When {
  /** Do not start before this instant, which must precede the year 5000. The past means now. */
  readonly at?: Instant | undefined;
  /** Do not start before this many milliseconds have passed. Not with `at`. Default: no delay. */
  readonly delayMs?: Delay | undefined;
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
    throw fail("INVALID", { object, what: `at is ${dateOf(atMs).toISOString()}`, remedy });
  }
  if (delayMs === undefined) return { delayMs: 0 };
  const ms = classOf(delayMs) === "Temporal.Duration" ? durationMs(object, delayMs) : delayMs;
  if (isDuration(ms)) return { delayMs: ms };
  throw invalidValue(object, "delayMs", ms, "Give milliseconds, up to 100 years.");
}

function durationMs(object: string, duration: Delay): number {
  try {
    return (duration as Exclude<Delay, number>).total("milliseconds");
  } catch (error) {
    const what = `delayMs is ${JSON.stringify(duration)}, and weeks, months and years have no fixed length`;
    throw fail("INVALID", { object, what, remedy: "Give days, or use at." }, error);
  }
}

/** Converts an `Instant` to ms since 1970. Throws INVALID for any other value. */
export function instantMs(object: string, name: string, given: unknown): number {
  const type = classOf(given);
  if (type === "Date" && !Number.isNaN(Number(given))) return Number(given);
  if (type === "Temporal.Instant" || type === "Temporal.ZonedDateTime")
    return (given as Exclude<Instant, Date | string>).epochMilliseconds;
  if (typeof given === "string") return parseInstant(object, name, given);
  const remedy = type.startsWith("Temporal.Plain")
    ? "It has no time zone. Give it one with toZonedDateTime."
    : "Give a valid Date or a Temporal.Instant.";
  throw invalidValue(object, name, given, remedy);
}

function parseInstant(object: string, name: string, text: string): number {
  try {
    return Temporal.Instant.from(text).epochMilliseconds;
  } catch {
    const remedy = "Give a Date, or text with a time and an offset, such as 2026-03-01T09:00Z.";
    throw invalidValue(object, name, text, remedy);
  }
}
