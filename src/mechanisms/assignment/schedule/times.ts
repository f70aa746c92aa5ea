/**
 * When a schedule runs: the planned times of its rule, and what becomes of those that have passed.
 *
 * All functions are pure. They ask for the next time after an instant and for nothing else, so any number of missed times costs
 * some 20 questions.
 */
import { dateOf } from "../../kit/date-of.ts";
import type { Plan, ScheduleState, Skipped, Target } from "./state.ts";

/** The first planned time after an instant, ms since 1970; undefined: there is none. */
export type Next = (after: number) => number | undefined;

type ReadCron = (cron: string, timeZone: string) => Next;

/** With `misfire: "skip"`, a time that is later than this was missed, ms. */
const LATE_MS = 60_000;

let cronTimes: ReadCron | undefined;

/** Loads the cron parser. Under virtual time it has to be there before time passes. */
export async function loadCron(): Promise<ReadCron> {
  return (cronTimes ??= (await import("./cron.ts")).cronTimes);
}

/** The planned times of `times`, stored at `since`. Throws what croner says about a wrong expression. */
export async function nextOf(times: Plan["times"], since: number): Promise<Next> {
  if (times.cron === undefined) return plainTimes(times, since);
  return plannedTimes(times, since, cronTimes ?? (await loadCron()));
}

/** As `nextOf`, for a procedure, which cannot wait for a module. */
export function plannedTimes(times: Plan["times"], since: number, readCron: ReadCron): Next {
  const { cron, timeZone = "UTC" } = times;
  return cron === undefined ? plainTimes(times, since) : readCron(cron, timeZone);
}

/** The planned time of a schedule that runs once; undefined if it repeats. */
export function onlyTime({ at, delayMs }: Plan["times"], since: number): number | undefined {
  return delayMs === undefined ? at : since + delayMs;
}

function plainTimes(times: Plan["times"], since: number): Next {
  const { everyMs } = times;
  const at = onlyTime(times, since);
  if (everyMs !== undefined)
    return (after) => since + everyMs * (Math.floor((after - since) / everyMs) + 1);
  return (after) => (at !== undefined && at > after ? at : undefined);
}

/** The last planned time up to `until`; `first` is one of them. */
export function latest(next: Next, first: number, until: number): number {
  if ((next(first) ?? Infinity) > until) return first;
  let [low, high] = [first, until];
  // Planned times are whole milliseconds; the time of a backend may have fractions.
  while (high - low >= 1) {
    const middle = (low + high) / 2;
    const found = next(middle);
    if (found !== undefined && found <= until) low = found;
    else high = middle;
  }
  return low;
}

export type Decision =
  /** Nothing is due before `until`; undefined: never again. */
  | { readonly do: "wait"; readonly until: number | undefined }
  | { readonly do: "skip"; readonly skipped: Skipped }
  | { readonly do: "run"; readonly at: number; readonly backfill: boolean };

/** What is to be done next, if nothing runs and the schedule is not paused. A backfill gives way to times that are due. */
export function decide(next: Next, state: ScheduleState, now: number): Decision {
  const { last, ended, resumedAt = -Infinity, plan, backfill } = state;
  const first = next(last);
  if (first === undefined || first > now) {
    if (backfill === undefined) return { do: "wait", until: first };
    return {
      do: "run",
      at: Math.min(next(backfill.last) ?? Infinity, backfill.to),
      backfill: true,
    };
  }
  const skip = (until: number, why: Skipped["why"]): Decision => {
    return { do: "skip", skipped: { from: first, to: latest(next, first, until), why } };
  };
  if (first <= resumedAt) return skip(resumedAt, "paused");
  if (plan.overlap === "skip" && ended !== undefined && ended.backfill !== true)
    if (first > ended.startedAt && first <= ended.endedAt) return skip(ended.endedAt, "overlap");
  if (plan.misfire === "all") return { do: "run", at: first, backfill: false };
  const newest = latest(next, first, now);
  if (plan.misfire === "skip" && now - newest > LATE_MS) return skip(newest, "missed");
  return newest > first ? skip(newest - 1, "missed") : { do: "run", at: first, backfill: false };
}

/** The state after the planned time `at` was begun. */
export function passed(state: ScheduleState, at: number, isBackfill: boolean): ScheduleState {
  if (!isBackfill) return { ...state, last: at };
  const { backfill } = state;
  const isOver = backfill === undefined || at >= backfill.to;
  return { ...state, backfill: isOver ? undefined : { ...backfill, last: at } };
}

/** The id of the job of a planned time: `report@2026-03-01T02:00:00.000Z`. */
export function jobId({ schedule }: Target, at: number): string {
  return `${schedule}@${dateOf(at).toISOString()}`;
}
