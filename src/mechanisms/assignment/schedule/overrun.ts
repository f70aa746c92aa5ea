/**
 * Finds a run that has outlasted its next planned time. No later run can start, and the store records
 * the skipped times only when the run ends. So a run that hangs would end its schedule unnoticed.
 */
import { plural } from "../../../base/plural.ts";
import { formatDuration } from "../../kit/methods/explanation.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import type { ScheduleState } from "./state.ts";
import { LATE_MS, latestTime, type NextTime } from "./times.ts";

const COUNTED_MAX = 1_000;

export interface Overrun {
  /** The first and the last planned time that has passed during the run. */
  readonly from: number;
  readonly to: number;
  /** Describes it in one line. */
  readonly what: string;
}

/** Returns undefined unless an attempt runs, and a later time is over a minute overdue. */
export function findOverrun(
  { run, plan, paused }: ScheduleState,
  next: NextTime,
  now: number,
): Overrun | undefined {
  if (run === undefined || run.claim === "" || run.until < now || paused === true) return undefined;
  const from = next(Math.max(run.at, run.startedAt));
  if (from === undefined || now - from <= LATE_MS) return undefined;
  let count = 0;
  for (let at = from; at <= now && count < COUNTED_MAX; at = next(at) ?? Infinity) count++;
  const times = (count < COUNTED_MAX ? "" : "at least ") + plural(count, "later time");
  const effect = plan.overlap === "skip" ? "skipped" : "held up";
  const name = `the run for ${dateOf(run.at).toISOString()}`;
  const what = `${name} has not ended after ${formatDuration(now - run.startedAt)}, and has ${effect} ${times}`;
  return { from, to: latestTime(next, from, now), what };
}
