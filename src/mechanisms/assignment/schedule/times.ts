/**
 * Computes the planned times of a schedule, and decides which past times to run or skip.
 *
 * The computations are pure and only look up the next planned time after a given time. A binary
 * search handles any number of missed times in about 20 lookups.
 */
import { must } from "../../../base/assert.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import {
  type Busy,
  FORMER_MAX,
  idOfPlan,
  type Plan,
  type ScheduleState,
  type Skipped,
  type Target,
} from "./state.ts";

/** Returns the first planned time after `after`, in Unix ms, or undefined if there is none. */
export type NextTime = (after: number) => number | undefined;

type ReadCron = (cron: string, timeZone: string) => NextTime;

/** A planned time is overdue after this long. With `misfire: "skip"`, it is then skipped. */
export const LATE_MS = 60_000;
/** A schedule with `at` is kept this long after its run. */
export const SINGLE_RUN_KEEP_MS: number = 7 * 86_400_000;
/**
 * The maximum number of binary search steps, which is enough for all dates. It ends the search even
 * if the planned times do not increase.
 */
const HALVINGS_MAX = 64;
/** Two busy periods with a gap of at most this length are stored as one. */
const GAP_MS = 1_000;
/** The number of busy periods that are stored. The times of older ones count as missed. */
const BUSY_MAX = 32;

let cronTimes: ReadCron | undefined;

/** Loads the cron parser. With a virtual clock, call this before time advances. */
export async function loadCron(): Promise<ReadCron> {
  return (cronTimes ??= (await import("./cron.ts")).cronTimes);
}

/**
 * Returns the planned times of a schedule that was stored at `since`. Throws croner's error for an
 * invalid expression.
 */
export async function loadPlannedTimes(times: Plan["times"], since: number): Promise<NextTime> {
  if (times.cron === undefined) return plainTimes(times, since);
  return plannedTimes(times, since, cronTimes ?? (await loadCron()));
}

function plannedTimes(times: Plan["times"], since: number, readCron?: ReadCron): NextTime {
  const { cron, timeZone = "UTC" } = times;
  return cron === undefined
    ? plainTimes(times, since)
    : must(readCron, "the cron parser")(cron, timeZone);
}

/** The times that a schedule has to run or skip, including those from before a change. */
export interface OwedTimes {
  readonly regular: NextTime;
  readonly backfill: NextTime;
}

export async function loadOwedTimes(state: ScheduleState): Promise<OwedTimes> {
  const { plan, backfill, former = [] } = state;
  const hasCron = [plan, backfill, ...former].some((each) => each?.times.cron !== undefined);
  return owedTimes(state, hasCron ? (cronTimes ?? (await loadCron())) : undefined);
}

/** The synchronous version of `loadOwedTimes`, for procedures, which cannot await an import. */
export function owedTimes(state: ScheduleState, readCron: ReadCron | undefined): OwedTimes {
  const { plan, since, backfill, former = [] } = state;
  const current = wasMoved(state) ? undefined : plannedTimes(plan.times, since, readCron);
  const nextOf = (
    old: { times: Plan["times"]; since: number },
    after: number,
  ): number | undefined => {
    try {
      return plannedTimes(old.times, old.since, readCron)(after);
    } catch {
      // Ignore old times that cannot be parsed, so that a user can repair the schedule by storing
      // valid times.
      return undefined;
    }
  };
  const regular: NextTime = (after) => {
    const next = current?.(Math.max(after, startOf(plan.times, since)));
    for (const old of former) {
      const at = after < old.to ? nextOf(old, Math.max(after, old.from)) : undefined;
      if (at !== undefined && at <= old.to) return Math.min(at, next ?? at);
    }
    return next;
  };
  return { regular, backfill: (after) => backfill && nextOf(backfill, after) };
}

/** Returns the instant after which the times apply. Only a single run can be planned in the past. */
function startOf(times: Plan["times"], since: number): number {
  return Math.min(since, (oneShotTime(times, since) ?? Infinity) - 1);
}

export type FormerTimes = NonNullable<ScheduleState["former"]>[number];

/** Returns the former times once the current ones end at `since`, and those that no longer fit. */
export function endTimes(
  state: ScheduleState,
  since: number,
): { readonly former: readonly FormerTimes[]; readonly dropped: FormerTimes | undefined } {
  const ended = { times: state.plan.times, since: state.since, from: state.since, to: since };
  const former = [...(state.former ?? []), ended]
    .map((old) => ({ ...old, from: Math.max(old.from, state.last) }))
    .filter((old) => oneShotTime(old.times, old.since) === undefined)
    // Without the parser, any period of a cron expression may contain a planned time.
    .filter((old) => (plainTimes(old.times, old.since)(old.from) ?? old.from + 1) <= old.to);
  // If there are too many periods, drop the shortest. It is least likely to contain a planned time.
  const lengths = former.map(({ from, to }) => to - from);
  const [dropped] = former.splice(
    lengths.indexOf(Math.min(...lengths)),
    former.length - FORMER_MAX,
  );
  return { former, dropped };
}

/** Returns the state with new times. The old times that are due stay, but a single run is replaced. */
export function changeTimes(
  state: ScheduleState | undefined,
  plan: Plan,
  now: number,
  since: number = now,
): ScheduleState {
  const at = plan.times.at ?? Infinity;
  const missed = { from: at, to: at, why: "missed" } as const;
  // This time may have run under a schedule that has expired since.
  const isTooOld = at < now - SINGLE_RUN_KEEP_MS;
  const start = isTooOld ? at : startOf(plan.times, since);
  if (state === undefined)
    return { plan, createdAt: now, since, last: start, ...(isTooOld && { skipped: missed }) };
  const { former } = endTimes(state, now);
  const last = Math.max(Math.min(former[0]?.from ?? start, start), state.begun ?? -Infinity);
  const skipped = at < last || isTooOld ? missed : state.skipped;
  return {
    ...state,
    plan,
    since,
    last,
    former,
    skipped,
    busy: start < since ? undefined : state.busy,
  };
}

/** Returns when the delay or the current interval began. Other times do not depend on their start. */
export function intervalStart(
  { everyMs, delayMs }: Plan["times"],
  since: number,
  now: number,
): number | undefined {
  if (everyMs !== undefined)
    return since + everyMs * Math.floor(Math.max(0, now - since) / everyMs);
  return delayMs === undefined ? undefined : since;
}

/**
 * Returns the start of the interval or delay of a definition that a rollback restores. If no run
 * has begun since it was replaced, the start is one interval earlier, so the latest time is due.
 */
export function resumedSince(
  { begun = 0 }: ScheduleState,
  times: Plan["times"],
  since: number | undefined,
  now: number,
): number | undefined {
  if (since === undefined) return undefined;
  return intervalStart(times, since, begun > since ? now : now - (times.everyMs ?? 0));
}

/** Returns true if `own` is a single run that has begun, at its own time or at one to which it was moved. */
export function hasHadItsRun(state: ScheduleState, own: Plan): boolean {
  const { plan, since, begun = -Infinity, definitions, movedFrom = [] } = state;
  const hasBegun = (at = Infinity): boolean => at <= begun || movedFrom.includes(at);
  if (!hasBegun(oneShotTime(plan.times, since)) || oneShotTime(own.times, 0) === undefined)
    return false;
  const ownId = idOfPlan(own);
  const known = definitions?.find(({ id }) => id === ownId);
  // An unknown definition counts as the oldest.
  return known === undefined || hasBegun(known.at);
}

/** Returns true if a rollback has restored a single run that has begun at another time. */
export function wasMoved({ plan, since, movedFrom = [] }: ScheduleState): boolean {
  return movedFrom.includes(oneShotTime(plan.times, since) ?? Infinity);
}

/** Returns the planned time of a one-shot schedule, or undefined if the schedule repeats. */
export function oneShotTime({ at, delayMs }: Plan["times"], since: number): number | undefined {
  return delayMs === undefined ? at : since + delayMs;
}

function plainTimes(times: Plan["times"], since: number): NextTime {
  const { everyMs } = times;
  const at = oneShotTime(times, since);
  if (everyMs !== undefined)
    return (after) => since + everyMs * (Math.floor((after - since) / everyMs) + 1);
  return (after) => (at !== undefined && at > after ? at : undefined);
}

/** Returns the last planned time in `[first, until]`. `first` must be a planned time. */
export function latestTime(next: NextTime, first: number, until: number): number {
  if ((next(first) ?? Infinity) > until) return first;
  let [low, high] = [first, until];
  // Planned times are whole milliseconds, but the backend's time may be fractional.
  for (let left = HALVINGS_MAX; left > 0 && high - low >= 1; left--) {
    const middle = (low + high) / 2;
    const found = next(middle);
    if (found !== undefined && found <= until) low = found;
    else high = middle;
  }
  return low;
}

export type Decision =
  /** Nothing is due before `until`. If `until` is undefined, no planned time is left. */
  | { readonly do: "wait"; readonly until: number | undefined }
  | { readonly do: "skip"; readonly skipped: Skipped }
  | { readonly do: "run"; readonly at: number; readonly backfill: boolean };

/**
 * Returns the next action for a schedule that is neither running nor paused. The run that `runNow`
 * has requested comes first, then the regular runs that are due, then a backfill.
 */
export function decide(times: OwedTimes, state: ScheduleState, now: number): Decision {
  const { last, busy = [], plan, backfill } = state;
  const next = times.regular;
  const first = next(last);
  if (first === undefined || first > now || isRunRequested(state)) {
    if (backfill === undefined) return { do: "wait", until: first };
    return {
      do: "run",
      at: Math.min(times.backfill(backfill.last) ?? Infinity, backfill.to),
      backfill: true,
    };
  }
  const run = { do: "run", at: first, backfill: false } as const;
  const skip = (until: number, why: Skipped["why"]): Decision => {
    return { do: "skip", skipped: { from: first, to: latestTime(next, first, until), why } };
  };
  if (first <= pausedUntil(state, first)) return skip(pausedUntil(state, first), "paused");
  const isExtra = (each: Busy): boolean => countsAsExtra(each, first - last);
  const period = busy.find(
    (each) => first <= each.to && (isExtra(each) || plan.overlap === "skip"),
  );
  if (period !== undefined && first > period.from)
    return isExtra(period) ? run : skip(Math.min(period.to, now), "overlap");
  if (plan.misfire === "all") return run;
  const newest = latestTime(next, first, Math.min(period?.from ?? now, now));
  // The wait for an extra run does not make a time late.
  const lateMs = now - newest - (period && isExtra(period) ? period.to - period.from : 0);
  if (plan.misfire === "skip" && lateMs > LATE_MS) return skip(newest, "missed");
  return newest > first ? skip(newest - 1, "missed") : run;
}

/** Returns the instant up to which a pause skips the planned times from `first` on. */
export function pausedUntil(state: ScheduleState, first: number): number {
  const { pauses = [], resumedAt = -Infinity, plan, since } = state;
  const pause = pauses.find(({ from, to }) => first > from && first <= to);
  const until = plan.misfire === "all" ? (pause?.to ?? -Infinity) : resumedAt;
  const single = oneShotTime(plan.times, since) ?? Infinity;
  // A pause does not apply to a single run that was stored after its end.
  return since >= Math.floor(until) && single >= first ? Math.min(until, single - 1) : until;
}

/** Returns true if the schedule's backfill is a request of `runNow`. */
export function isRunRequested({ backfill }: ScheduleState): boolean {
  return backfill !== undefined && backfill.from === backfill.requestedAt;
}

/** Returns the state with a period in which a run or job was in progress. It began at `startedAt`. */
export function markBusy(
  state: ScheduleState,
  given: Busy,
  startedAt: number = given.from,
): ScheduleState {
  // Keep an extra run that ended exactly at `last`: it may have delayed the run planned for `last`.
  const busy = (state.busy ?? []).filter(
    ({ to, backfill }) => to > state.last || (backfill && to === state.last),
  );
  // A skip can remove the extra run from `busy`. So `delayedRunMs` also marks a job as delayed.
  const isDelayed =
    !given.backfill && busy.some((each) => each.backfill || each.delayedRunMs !== undefined);
  // With `wait`, the times that become due during a regular run count as missed.
  if (!given.backfill && !isDelayed && state.plan.overlap !== "skip") return state;
  const period = isDelayed ? { ...given, delayedRunMs: given.to - startedAt } : given;
  return { ...state, busy: joinPeriods([...busy, period]) };
}

/**
 * Reports whether a period must cause no skips. That holds for an extra run, and for a delayed run
 * that is shorter than the interval.
 */
function countsAsExtra({ backfill, delayedRunMs = Infinity }: Busy, intervalMs: number): boolean {
  return backfill || delayedRunMs < intervalMs;
}

/** Joins adjacent periods of the same kind. A delayed run stays apart from the runs before it. */
function joinPeriods(periods: readonly Busy[]): readonly Busy[] {
  const joined: Busy[] = [];
  for (const period of periods) {
    const before = joined.at(-1);
    const isApart = period.delayedRunMs !== undefined && before?.delayedRunMs === undefined;
    if (before?.backfill === period.backfill && !isApart && period.from <= before.to + GAP_MS)
      joined[joined.length - 1] = { ...period, from: before.from };
    else joined.push(period);
  }
  return joined.slice(-BUSY_MAX);
}

/** Returns the state after a pause has begun or ended. */
export function togglePause(state: ScheduleState, now: number): ScheduleState {
  const pauses = [...(state.pauses ?? [])];
  const { from = now } = (state.paused === true ? pauses.pop() : undefined) ?? {};
  const kept = [...pauses.filter(({ to }) => to > state.last), { from, to: now }].slice(-BUSY_MAX);
  if (state.paused !== true) return { ...state, paused: true, pauses: kept };
  return { ...state, paused: undefined, pauses: kept, resumedAt: now };
}

/** Returns the state after the planned time `at` has been started. */
export function markStarted(state: ScheduleState, at: number, isBackfill: boolean): ScheduleState {
  if (!isBackfill) {
    const busy = state.busy?.map((each) => ({
      from: each.from,
      to: each.to,
      backfill: countsAsExtra(each, at - state.last),
    }));
    const former = state.former?.some(({ to }) => at < to) ? state.former : undefined;
    const movedFrom =
      at === oneShotTime(state.plan.times, state.since)
        ? state.definitions?.flatMap((each) => each.at ?? []).filter((other) => other > at)
        : state.movedFrom;
    return { ...state, last: at, begun: at, former, movedFrom, busy: busy && joinPeriods(busy) };
  }
  const { backfill } = state;
  const isOver = backfill === undefined || at >= backfill.to;
  return { ...state, backfill: isOver ? undefined : { ...backfill, last: at } };
}

/** Returns the job id for a planned time, such as `report@2026-03-01T02:00:00.000Z`. */
export function jobId({ schedule }: Pick<Target, "schedule">, at: number): string {
  return `${schedule}@${dateOf(at).toISOString()}`;
}
