/** The record of a schedule. */
import type { StoredRecord } from "../../kit/record.ts";
import { record } from "../../kit/record.ts";
import type { Schema } from "../../kit/schema.ts";
import { flag, integer, json, number, oneOf, optional, shape, text } from "../../kit/schema.ts";
import type { NewJob } from "../queue/jobs.ts";

/** The defaults of the option `retry`. */
export const RETRY = { attempts: 3, minMs: 1_000, maxMs: 60_000 } as const;

/** What the user has asked for. */
export interface Plan {
  /** One of `cron`, `everyMs`, `at` and `delayMs`. */
  readonly times: {
    readonly cron?: string | undefined;
    readonly timeZone?: string | undefined;
    readonly everyMs?: number | undefined;
    readonly at?: number | undefined;
    readonly delayMs?: number | undefined;
  };
  readonly overlap: "skip" | "wait" | "allow";
  readonly misfire: "latest" | "all" | "skip";
  readonly attempts: number;
  readonly minMs?: number | undefined;
  readonly maxMs?: number | undefined;
  /** Absent: workers of the schedule run it. */
  readonly target?: Target | undefined;
}

/** The job that each planned time adds. */
export interface Target {
  readonly queue: string;
  /** The name of the schedule, for the ids of its jobs. */
  readonly schedule: string;
  readonly job: NewJob;
}

/** Past planned times that are to be run: the first and the last one. Those up to `last` were begun. */
export interface Backfill {
  readonly from: number;
  readonly to: number;
  readonly last: number;
}

interface AddedJob {
  /** The planned time. */
  readonly at: number;
  readonly queue: string;
  /** Its name in the keys of the queue. */
  readonly job: string;
  readonly addedAt: number;
  readonly backfill: boolean;
}

interface Run {
  /** The planned time. */
  readonly at: number;
  readonly attempt: number;
  readonly by: string;
  /** When its first attempt began. */
  readonly startedAt: number;
  readonly error?: string | undefined;
  readonly backfill?: boolean | undefined;
}

/** Planned times that were not run: the first one, the last one, and why. */
export interface Skipped {
  readonly from: number;
  readonly to: number;
  readonly why: "missed" | "overlap" | "paused";
}

/** All instants are ms since 1970, by the clock of the backend. */
export interface ScheduleState {
  readonly plan: Plan;
  /** When the times of the plan were stored. */
  readonly since: number;
  /** Every planned time up to here was claimed or skipped. */
  readonly last: number;
  /** `claim` may end it until `until`, and later if nobody else has claimed it; "": it waits for another attempt. */
  readonly run?: (Run & { readonly claim: string; readonly until: number }) | undefined;
  /** The run that has ended last. */
  readonly ended?: (Run & { readonly endedAt: number; readonly ok: boolean }) | undefined;
  readonly skipped?: Skipped | undefined;
  readonly paused?: boolean | undefined;
  readonly resumedAt?: number | undefined;
  readonly backfill?: Backfill | undefined;
  /** The job that it has added last. */
  readonly added?: AddedJob | undefined;
  /** The time of its due record, if it has one. */
  readonly dueAt?: number | undefined;
}

export const planSchema: Schema<Plan> = shape({
  times: shape({
    cron: optional(text),
    timeZone: optional(text),
    everyMs: optional(integer),
    at: optional(number),
    delayMs: optional(integer),
  }),
  overlap: oneOf("skip", "wait", "allow"),
  misfire: oneOf("latest", "all", "skip"),
  attempts: integer,
  minMs: optional(number),
  maxMs: optional(number),
  target: optional(shape({ queue: text, schedule: text, job: json as Schema<NewJob> })),
});

const run = {
  at: number,
  attempt: integer,
  by: text,
  startedAt: number,
  error: optional(text),
  backfill: optional(flag),
};

export const scheduleState: StoredRecord<ScheduleState> = record(
  "schedule",
  shape({
    plan: planSchema,
    since: number,
    last: number,
    run: optional(shape({ ...run, claim: text, until: number })),
    ended: optional(shape({ ...run, endedAt: number, ok: flag })),
    skipped: optional(
      shape({ from: number, to: number, why: oneOf("missed", "overlap", "paused") }),
    ),
    paused: optional(flag),
    resumedAt: optional(number),
    backfill: optional(shape({ from: number, to: number, last: number })),
    added: optional(shape({ at: number, queue: text, job: text, addedAt: number, backfill: flag })),
    dueAt: optional(number),
  }),
);
