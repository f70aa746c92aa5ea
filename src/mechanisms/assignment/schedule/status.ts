/** The public view of a schedule's runs. `watch` yields it, and `explain` includes it. */
import { type AttemptInfo, attemptInfoOf } from "../../kit/worker/attempt-history.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import type { ScheduleState } from "./state.ts";
import { jobId } from "./times.ts";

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
  /**
   * The backfill in progress, or the run that `runNow` has requested. `reachedAt` is the planned time
   * that it started most recently.
   */
  readonly backfill?:
    | { readonly firstAt: Date; readonly lastAt: Date; readonly reachedAt?: Date | undefined }
    | undefined;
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
