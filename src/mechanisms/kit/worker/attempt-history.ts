/**
 * How procedures count and record the attempts of a piece of work, such as a job or a scheduled run.
 *
 * Invariants:
 * - I1 A lost claim is not a failed attempt. Each has its own count and its own limit.
 * - I2 The history keeps the first attempt, which often shows the real cause, and the latest ones.
 */
import { dateOf } from "../values/date-of.ts";
import type { PrimitiveObject } from "../object/object.ts";
import * as is from "../records/schema.ts";

/** Work that has lost this many claims runs alone in its worker. */
export const LOST_BEFORE_ALONE = 2;
export const LOST_ERROR =
  "the worker stopped reporting: its process died, was cut off, or blocked its event loop";
/** If workers refuse a payload, the work waits this long for another worker, and then fails. */
export const REFUSED_MS = 3_600_000;
export const REFUSED_RETRY_MS = 5_000;
const HISTORY_MAX = 10;
/** A deadline or a reply that is late by more than this indicates an outage of the backend. */
export const OUTAGE_MS = 1_000;
const OUTAGE_GRACE_MS_MAX = 5_000;

/** An attempt that has ended. Times are in ms on the backend's clock. */
export const attemptFields = {
  attempt: is.count,
  by: is.shortText,
  startedAt: is.instantMs,
  endedAt: is.instantMs,
  error: is.optional(is.shortText),
  stack: is.optional(is.shortText),
};
export type AttemptRecord = is.Shape<typeof attemptFields>;

export const historySchema: is.Schema<readonly AttemptRecord[]> = is.list(
  is.shape(attemptFields),
  HISTORY_MAX,
);

/** How a handler failed. */
export const failureFields = {
  error: is.optional(is.shortText),
  stack: is.optional(is.shortText),
  /** Fails the work for good, even if it has attempts left. */
  final: is.optional(is.flag),
  /** Set if the handler succeeded, and only its result could not be stored. */
  hasSucceeded: is.optional(is.flag),
  retryAfterMs: is.optional(is.durationMs),
  retryAtMs: is.optional(is.number),
};
export type Failure = is.Shape<typeof failureFields>;

export function withAttempt(
  history: readonly AttemptRecord[] = [],
  ended: AttemptRecord,
): readonly AttemptRecord[] {
  return [...(history.length < HISTORY_MAX ? history : history.toSpliced(1, 1)), ended];
}

/** Work fails once it has lost `attempts` claims, but only after it has run alone once. */
export function hasLostTooMany(lost: number, attempts: number): boolean {
  return lost > LOST_BEFORE_ALONE && lost >= attempts;
}

/**
 * How long claims that expired during an outage are left alone afterwards. Their workers reconnect
 * within this time, and report the work that they finished meanwhile.
 */
export function outageGraceMs(claimMs: number): number {
  return Math.min(claimMs, OUTAGE_GRACE_MS_MAX);
}

/** Names this process in the history, such as `billing@pod-7`. */
export function processName({ layer: { identity } }: PrimitiveObject): string {
  return `${identity.service}@${identity.host}`.slice(0, 200);
}

/** An attempt that has ended. */
export interface AttemptInfo {
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** The process that ran it, such as `billing@pod-7`. */
  readonly by: string;
  readonly startedAt: Date;
  readonly endedAt: Date;
  /** Absent if the attempt succeeded. */
  readonly error?: string | undefined;
  /** The first frames of the error's stack. */
  readonly stack?: string | undefined;
}

export function attemptInfoOf(ended: AttemptRecord): AttemptInfo {
  return { ...ended, startedAt: dateOf(ended.startedAt), endedAt: dateOf(ended.endedAt) };
}

/** Returns the `lastAttempt` of a task. Work that must finish reports its final failure only once. */
export function lastAttemptOf(attempt: number, last: number, mustFinish: boolean): number {
  return mustFinish && attempt > last ? Number.MAX_SAFE_INTEGER : last;
}
