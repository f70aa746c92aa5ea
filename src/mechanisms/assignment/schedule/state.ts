/** The stored record of a schedule. */
import { historySchema } from "../../kit/worker/attempt-history.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import {
  appearedFields,
  type Appeared,
  definitionId,
  DEFINITIONS_MAX,
} from "../../kit/records/stored-policy.ts";
import { newJobSchema } from "../queue/layout.ts";

/** The defaults of the option `retry`. */
export const RETRY = { attempts: 3, minMs: 1_000, maxMs: 60_000 } as const;

/** The maximum number of final failures that wait for `onError`. Several wait only if workers keep dying. */
export const UNTOLD_MAX = 16;

/** The maximum length of `former`. It is small because each lookup of a planned time scans it. */
export const FORMER_MAX = 8;

/** Exactly one of `cron`, `everyMs`, `at` and `delayMs` is set. */
const timesSchema = is.shape({
  // The length is limited because parsed expressions are cached. Even an expression that lists
  // every value has under 600 characters.
  cron: is.optional(is.shortText),
  timeZone: is.optional(is.shortText),
  everyMs: is.optional(is.positive),
  at: is.optional(is.instantMs),
  delayMs: is.optional(is.count),
});

/** The user's configuration of a schedule. */
export const planSchema = is.shape({
  times: timesSchema,
  overlap: is.oneOf("skip", "wait", "allow"),
  misfire: is.oneOf("latest", "all", "skip"),
  attempts: is.positive,
  minMs: is.optional(is.durationMs),
  maxMs: is.optional(is.durationMs),
  /** Set by `addTo`. If absent, the schedule's own workers run the work. */
  target: is.optional(
    is.shape({
      queue: is.text,
      /** The name of the schedule, for the ids of its jobs. */
      schedule: is.text,
      job: newJobSchema,
    }),
  ),
});
export type Plan = is.Read<typeof planSchema>;

/** A change of the queue's own policy does not make a new definition of the schedule. */
export function idOfPlan({ target, ...plan }: Plan): string {
  return definitionId([plan, target?.queue, { ...target?.job, policy: undefined }]);
}

/** The job that the schedule adds to a queue at each planned time. */
export type Target = NonNullable<Plan["target"]>;

export type Added = NonNullable<ScheduleState["added"]>;
export type CurrentRun = NonNullable<ScheduleState["run"]>;

/** An inclusive range of planned times that were skipped, and the reason. */
export const skippedSchema = is.shape({
  from: is.instantMs,
  to: is.instantMs,
  why: is.oneOf("missed", "overlap", "paused"),
});
export type Skipped = is.Read<typeof skippedSchema>;

/** A period that begins after `from`, and includes `to`. */
const busySchema = is.shape({
  from: is.number,
  to: is.number,
  backfill: is.flag,
  /** The length of a regular run that an extra run has delayed, until the next regular run starts. */
  delayedRunMs: is.optional(is.number),
});
export type Busy = is.Read<typeof busySchema>;

const run = {
  /** The planned time. */
  at: is.instantMs,
  /** The number of attempts started. `lost` counts those whose claim was lost. */
  attempt: is.count,
  lost: is.optional(is.count),
  history: is.optional(historySchema),
  by: is.shortText,
  /** When the first attempt started. */
  startedAt: is.instantMs,
  error: is.optional(is.text),
  backfill: is.optional(is.flag),
};

/** All times are Unix milliseconds on the backend's clock. */
export const scheduleState = record(
  "schedule",
  is.shape({
    plan: planSchema,
    /**
     * The known definitions of workers, oldest first. Absent until the first change. Each keeps its `since`, so a
     * rollback continues its delay or interval.
     */
    definitions: is.optional(
      is.list(
        is.struct<
          Appeared & {
            since?: number | undefined;
            at?: number | undefined;
          }
        >({
          ...appearedFields,
          since: is.optional(is.count),
          /** The time of its single run when another definition replaced it. */
          at: is.optional(is.number),
        }),
        DEFINITIONS_MAX,
      ),
    ),
    /** The original times of a single run that was moved, and has begun. A rollback does not run them. */
    movedFrom: is.optional(is.list(is.number, DEFINITIONS_MAX)),
    /** Distinguishes this schedule from a deleted one of the same name. */
    createdAt: is.optional(is.number),
    /** When `plan.times` was first stored or last changed. */
    since: is.count,
    /** The times from before a change, oldest first. They applied after `from`, and up to `to`. */
    former: is.optional(
      is.list(
        is.shape({ times: timesSchema, since: is.count, from: is.number, to: is.number }),
        FORMER_MAX,
      ),
    ),
    /** Every planned time up to and including this time was claimed or skipped. */
    last: is.number,
    /** The latest planned time that has begun. No change moves `last` before it. */
    begun: is.optional(is.number),
    /**
     * The current run. The worker's claim expires at `until`. After that, the worker can still
     * report its outcome unless another worker has taken over. `claim` is "" between attempts.
     */
    run: is.optional(
      is.shape({ ...run, claim: is.text, claimedAt: is.instantMs, until: is.number }),
    ),
    /** The most recently ended run. */
    ended: is.optional(is.shape({ ...run, endedAt: is.instantMs, ok: is.flag })),
    /** How many runs have ended in each way. */
    done: is.optional(is.count),
    failed: is.optional(is.count),
    /** Final failures that `onError` has not received yet. The worker with `claim` has stored the failure. */
    untold: is.optional(
      is.list(
        is.shape({
          at: is.instantMs,
          attempt: is.count,
          error: is.text,
          endedAt: is.instantMs,
          claim: is.text,
        }),
        UNTOLD_MAX,
      ),
    ),
    /**
     * The periods in which runs or jobs were in progress, oldest first. They explain why the planned
     * times after `last` have not started. A time in none of them was missed.
     */
    busy: is.optional(is.list(busySchema)),
    skipped: is.optional(skippedSchema),
    paused: is.optional(is.flag),
    /** The pauses that may contain planned times after `last`, oldest first. */
    pauses: is.optional(is.list(is.shape({ from: is.number, to: is.number }))),
    resumedAt: is.optional(is.instantMs),
    /**
     * A range of past planned times to run, inclusive. The times up to `last` have been started.
     * `to` runs even if it is not a planned time. So `runNow` sets `from` and `to` to `requestedAt`.
     */
    backfill: is.optional(
      is.shape({
        from: is.instantMs,
        to: is.instantMs,
        last: is.number,
        requestedAt: is.instantMs,
        /** The times of the schedule when the request was accepted. */
        times: timesSchema,
        since: is.count,
      }),
    ),
    /** The most recently added job. */
    added: is.optional(
      is.shape({
        /** The planned time. */
        at: is.instantMs,
        queue: is.text,
        /** The job's name in the queue's keys. */
        job: is.text,
        addedAt: is.instantMs,
        /** When the job of an extra run was last seen waiting during a pause, or in a queue without workers. */
        queuedUntil: is.optional(is.number),
        backfill: is.flag,
      }),
    ),
    /** When the deadline last postponed a job because the job in `added` had not ended. */
    waitedAt: is.optional(is.number),
    /** When the schedule's deadline fires next. Undefined if no deadline is set. */
    dueAt: is.optional(is.instantMs),
    /** When a schedule with `at` is deleted. It is set once nothing is left to run. */
    expiresAt: is.optional(is.instantMs),
  }),
);
export type ScheduleState = RecordOf<typeof scheduleState>;
