/** The public view of a schedule, as returned by `explain` and `watch`. */
import { type AttemptInfo, attemptInfoOf } from "../../kit/attempt-history.ts";
import { dateOf } from "../../kit/date-of.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import type { ScheduleTimes } from "./plan.ts";
import type { ScheduleReply } from "./procedures.ts";
import type { ScheduleState } from "./state.ts";
import { jobId, loadPlannedTimes, oneShotTime } from "./times.ts";

/** A run that has begun. */
export interface ScheduleRun {
  readonly plannedAt: Date;
  readonly startedAt: Date;
  readonly attempt: number;
  /** The worker, as `service@host`. */
  readonly by: string;
  /** The error of the last attempt. */
  readonly error?: string | undefined;
  /** The number of attempts whose process stopped responding. They do not count against `retry`. */
  readonly lostClaims: number;
  /** The attempts that have ended: the first, and up to nine of the latest. */
  readonly history: readonly AttemptInfo[];
}

export interface ScheduleStatus {
  readonly paused: boolean;
  readonly running?: ScheduleRun | undefined;
  readonly last?: (ScheduleRun & { readonly endedAt: Date; readonly ok: boolean }) | undefined;
  /** The most recently skipped range of planned times, and the reason. */
  readonly skipped?:
    | {
        readonly firstAt: Date;
        readonly lastAt: Date;
        readonly why: "missed" | "overlap" | "paused";
      }
    | undefined;
  /** The most recently added job. `queue.get(id)` returns its state. */
  readonly added?: { readonly plannedAt: Date; readonly id: string } | undefined;
  /** The backfill in progress. `reachedAt` is the planned time that it started most recently. */
  readonly backfill?:
    | { readonly firstAt: Date; readonly lastAt: Date; readonly reachedAt?: Date | undefined }
    | undefined;
}

export interface ScheduleExplanation extends ScheduleStatus {
  readonly object: string;
  /** When the schedule runs, as stored in the backend. Undefined if the schedule does not exist. */
  readonly times?: ScheduleTimes | undefined;
  readonly overlap?: "skip" | "wait" | "allow" | undefined;
  readonly misfire?: "latest" | "all" | "skip" | undefined;
  /** The queue that the schedule adds jobs to. */
  readonly queue?: string | undefined;
  /** The next five planned times. Empty while the schedule is paused. */
  readonly next: readonly { readonly plannedAt: Date }[];
}

export async function explanationOf(
  on: PrimitiveObject,
  { state, now }: ScheduleReply,
): Promise<ScheduleExplanation> {
  const times: Date[] = [];
  if (state !== undefined && state.paused !== true) {
    const next = await loadPlannedTimes(state.plan.times, state.since);
    for (let at = next(now); at !== undefined && times.length < 5; at = next(at))
      times.push(dateOf(at));
  }
  const plan = state?.plan;
  return {
    object: on.object,
    times: state && timesOf(state),
    overlap: plan?.overlap,
    misfire: plan?.misfire,
    queue: plan?.target?.queue,
    next: times.map((plannedAt) => ({ plannedAt })),
    ...statusOf(state),
  };
}

export function statusOf(state: ScheduleState | undefined): ScheduleStatus {
  const { run, ended, skipped, added, backfill, plan, paused = false } = state ?? {};
  const runOf = (stored: NonNullable<typeof run | typeof ended>): ScheduleRun => {
    const { at, startedAt, attempt, by, error, lost = 0, history = [] } = stored;
    const attempts = { attempt, lostClaims: lost, history: history.map(attemptInfoOf) };
    return { plannedAt: dateOf(at), startedAt: dateOf(startedAt), by, error, ...attempts };
  };
  return {
    paused,
    running: run && runOf(run),
    last: ended && { ...runOf(ended), endedAt: dateOf(ended.endedAt), ok: ended.ok },
    skipped: skipped && {
      firstAt: dateOf(skipped.from),
      lastAt: dateOf(skipped.to),
      why: skipped.why,
    },
    added: added &&
      plan?.target && { plannedAt: dateOf(added.at), id: jobId(plan.target, added.at) },
    backfill: backfill && {
      firstAt: dateOf(backfill.from),
      lastAt: dateOf(backfill.to),
      reachedAt: backfill.last < backfill.from ? undefined : dateOf(backfill.last),
    },
  };
}

function timesOf({ plan, since }: ScheduleState): ScheduleTimes {
  const { cron, timeZone = "UTC", everyMs } = plan.times;
  const at = oneShotTime(plan.times, since) ?? 0;
  if (cron !== undefined) return { cron, timeZone };
  return everyMs === undefined ? { at: dateOf(at) } : { everyMs };
}
