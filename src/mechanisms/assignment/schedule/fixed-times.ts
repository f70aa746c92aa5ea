/**
 * Finds the instants of fixed times of day in a time zone, by the rule of cron(8). A *local time* is what
 * the zone's clock shows, in ms since 1970 as if it were UTC.
 *
 * Invariants:
 * - I1 A local time that a clock change skips runs at the moment of the change.
 * - I2 A local time that a clock change repeats runs only the first time.
 *
 * This uses `Intl`, because clients on edge runtimes may lack `Temporal`.
 */
import type { NextTime } from "./times.ts";

/** No offset is larger, and no zone changes its offset twice within this time. */
const DAY_MS = 86_400_000;

type OffsetAt = (instant: number) => number;

/** Converts a function that finds the next local time into one that finds the next instant. */
export function onceInZone(nextLocal: NextTime, timeZone: string): NextTime {
  const offsetAt = offsetsOf(timeZone);
  return (after) => {
    // Begin early enough for either offset, if the clock has just changed.
    const earliest = after + Math.min(offsetAt(after - DAY_MS), offsetAt(after));
    for (let local = nextLocal(earliest); local !== undefined; local = nextLocal(local)) {
      const instant = firstInstantOf(local, offsetAt);
      if (instant > after) return instant;
    }
    return undefined;
  };
}

/** Returns the first instant at which the clock shows `local` or a later time. */
function firstInstantOf(local: number, offsetAt: OffsetAt): number {
  const before = offsetAt(local - DAY_MS);
  const later = offsetAt(local + DAY_MS);
  if (before === later || offsetAt(local - before) === before) return local - before;
  if (offsetAt(local - later) === later) return local - later;
  // The clock has skipped this time. The change is between these two instants.
  let low = local - later;
  let high = local - before;
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (offsetAt(middle) === before) low = middle;
    else high = middle;
  }
  return high;
}

function offsetsOf(timeZone: string): OffsetAt {
  const format = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
  return (instant) => {
    const [, sign = "+", hours = 0, minutes = 0] =
      /GMT([+-])(\d+):(\d+)/.exec(format.format(instant)) ?? [];
    return Number(`${sign}1`) * (Number(hours) * 60 + Number(minutes)) * 60_000;
  };
}
