/** What `explain` and `watch` show of a schedule. */
import { dateOf } from "../../kit/date-of.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import type { ScheduleTimes } from "./plan.ts";
import type { ScheduleAnswer } from "./procedures.ts";
import type { ScheduleState } from "./state.ts";
import { jobId, nextOf, onlyTime } from "./times.ts";

/** A run that has begun. */
export interface ScheduleRun {
  readonly plannedAt: Date;
  readonly startedAt: Date;
  readonly attempt: number;
  /** Service and host. */
  readonly by: string;
  /** What the last attempt has thrown. */
  readonly error?: string | undefined;
}

export interface ScheduleStatus {
  readonly paused: boolean;
  readonly running?: ScheduleRun | undefined;
  readonly last?: (ScheduleRun & { readonly endedAt: Date; readonly ok: boolean }) | undefined;
  /** The planned times that were skipped last: the first one, the last one, and why. */
  readonly skipped?:
    | {
        readonly firstAt: Date;
        readonly lastAt: Date;
        readonly why: "missed" | "overlap" | "paused";
      }
    | undefined;
  /** The job that it has added last. `queue.get(id)` shows its state. */
  readonly added?: { readonly plannedAt: Date; readonly id: string } | undefined;
  /** The backfill that is under way: its first and last planned time, and the one that was begun last. */
  readonly backfill?:
    | { readonly firstAt: Date; readonly lastAt: Date; readonly reachedAt?: Date | undefined }
    | undefined;
}

export interface ScheduleExplanation extends ScheduleStatus {
  readonly object: string;
  /** What is stored. Absent: there is no such schedule. */
  readonly times?: ScheduleTimes | undefined;
  readonly overlap?: "skip" | "wait" | "allow" | undefined;
  readonly misfire?: "latest" | "all" | "skip" | undefined;
  /** The queue that it adds jobs to. */
  readonly queue?: string | undefined;
  /** The next five planned times. Empty while it is paused. */
  readonly next: readonly { readonly plannedAt: Date }[];
}

export async function explained(
  on: PrimitiveObject,
  { state, now }: ScheduleAnswer,
): Promise<ScheduleExplanation> {
  const times: Date[] = [];
  if (state !== undefined && state.paused !== true) {
    const next = await nextOf(state.plan.times, state.since);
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
    ...shown(state),
  };
}

export function shown(state: ScheduleState | undefined): ScheduleStatus {
  const { run, ended, skipped, added, backfill, plan, paused = false } = state ?? {};
  const runOf = ({ at, startedAt, attempt, by, error }: NonNullable<typeof run | typeof ended>) => {
    return { plannedAt: dateOf(at), startedAt: dateOf(startedAt), attempt, by, error };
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
  const at = onlyTime(plan.times, since) ?? 0;
  if (cron !== undefined) return { cron, timeZone };
  return everyMs === undefined ? { at: dateOf(at) } : { everyMs };
}
