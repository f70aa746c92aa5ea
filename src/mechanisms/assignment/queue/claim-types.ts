/** The public types of claims with an id and a deadline. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { WaitOptions } from "../../kit/object/follow.ts";
import type { Refused } from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";
import type { When } from "../../kit/values/when.ts";
import type { SnoozeOptions } from "../../kit/worker/snooze.ts";
import type { JobFacts, RunningJob } from "./running-job.ts";

export interface QueueExtendOptions extends CallOptions {
  /**
   * How long the claim lasts from now, in ms. At least 100. Default: that of the policy if it sets
   * one, otherwise 10,000. A claim that began with a greater length keeps it.
   */
  readonly claimMs?: number | undefined;
  /** The job's progress, as JSON data of up to 64 KiB. Default: the last progress stays. */
  readonly progress?: unknown;
  /**
   * Lines to append to the job's log, as by `job.log`. They are skipped if the claim's previous
   * report had the same lines and progress, so the call is safe to repeat.
   */
  readonly logs?: readonly string[] | undefined;
}

export interface ClaimOptions extends Pick<QueueExtendOptions, "claimMs">, WaitOptions {
  /** The maximum number of jobs, from 1 to 100. Default: 1. */
  readonly limit?: number | undefined;
}

/** A job that is held until `expiresAt`. */
export interface JobClaim<T>
  extends JobFacts, Pick<RunningJob<T>, "effectKey" | "payload" | "plannedAt"> {
  /** Names this claim in `extend`, `complete`, `fail`, `snooze` and `release`, in any process. It is opaque. */
  readonly claimId: string;
  /** When another worker may get the job, by the backend's clock. */
  readonly expiresAt: Date;
  /**
   * How many earlier claims have expired. From 2 on, the job may be what kills its workers. Until
   * it reports a failed attempt, it is the only job of its call, and should run alone.
   */
  readonly lostClaims: number;
  /** The time limit of the attempt, if the job has one. The claim ends then at the latest. */
  readonly attemptTimeoutMs?: number | undefined;
  /** The W3C trace context of the producer, if it has one. */
  readonly traceparent?: string | undefined;
}

/** `jobs` is empty if `waitMs` has passed. */
export interface Claimed<T> {
  readonly ok: true;
  readonly jobs: readonly JobClaim<T>[];
}

export interface CompleteOptions<Result = unknown> extends CallOptions {
  /** JSON data. It is stored if the job has `keepResultMs` or a parent. */
  readonly result?: Result;
}

/** `at` or `delayMs` says when the next attempt starts, if any is left. Default: the retry policy. */
export interface FailOptions extends CallOptions, When {
  /** Where the error occurred. Up to 1,000 characters are kept. Default: the stack of the error. */
  readonly stack?: string | undefined;
  /** Fails the job for good, even if it has attempts left. */
  readonly final?: boolean | undefined;
}

/**
 * - "lost": the job was claimed again or has failed for good, the attempt has exceeded its time limit,
 *   or this claim has already reported another outcome.
 * - "cancelled": the job was cancelled while it ran, and has now ended as cancelled.
 * - "not-found": the job has ended and was deleted. A repeated `complete` gets this too, unless the
 *   job has `keepResultMs`.
 */
export type Settled = Accepted | Refused<"lost" | "cancelled" | "not-found">;

/**
 * - "lost": the claim has expired or ended. An outcome may still count.
 * - "cancelled": stop the work and call `fail`. The claim was not extended.
 * - "timeout": the attempt has exceeded its time limit, and has failed.
 */
export type QueueExtended =
  | { readonly ok: true; readonly expiresAt: Date }
  | Refused<"lost" | "cancelled" | "timeout" | "not-found">;

/**
 * Runs jobs without a worker loop, as in a serverless function. Such callers and `work` can share a
 * queue. All methods that take a `claimId` are safe to repeat after an indefinite error. They throw
 * INVALID for a malformed id, and cost one round trip and flush.
 */
export interface ClaimMethods<T, Result = unknown> {
  /**
   * Claims ready jobs. Waits at most `waitMs` (default: no limit) for the first one. A job whose
   * claim expires goes to another worker, and that does not count as a failed attempt.
   *
   * If `signal` aborts, the call releases what it has claimed and throws ABORTED. After an
   * indefinite error, jobs may stay claimed for `claimMs`.
   *
   * Cost: one round trip and flush. Waiting adds two round trips, one flush and one watch.
   */
  claim(options?: ClaimOptions): Promise<Claimed<T>>;
  /**
   * Moves the deadline of a claim to `claimMs` from now. It never shortens the claim, and the
   * claim never outlasts the job's time limit. It also stores `progress` and `logs`, unless the
   * store is full. A later `complete`, `fail` or `release` on this connection waits up to 500 ms
   * for them, which counts towards the job's time limit. After that, `extend` may be refused.
   */
  extend(claimId: string, options?: QueueExtendOptions): Promise<QueueExtended>;
  /**
   * Ends the job successfully. This counts after the deadline too, unless the job was claimed again,
   * was cancelled or has failed for good. The same holds for `fail` and `release`.
   *
   * If the schema refuses the result, or a result to be kept is too large or not JSON data, the job
   * fails without a retry, and the call throws INVALID (indefinite).
   */
  complete(
    this: undefined extends Result ? unknown : "complete needs a result",
    claimId: string,
    options?: CompleteOptions<Result>,
  ): Promise<Settled>;
  complete(
    claimId: string,
    options: CompleteOptions<Result> & { readonly result: Result },
  ): Promise<Settled>;
  /**
   * Records a failed attempt. `error` is an `Error` or a text, and 1,000 characters are kept.
   * The `retry` of a `JobError` applies, and a `Snooze` snoozes the job, unless you give `final`, `at` or `delayMs`.
   */
  fail(claimId: string, error: unknown, options?: FailOptions): Promise<Settled>;
  /** Runs the job again later, as a handler's `Snooze` does. The attempt does not count. */
  snooze(claimId: string, options: SnoozeOptions & CallOptions): Promise<Settled>;
  /** Makes the job ready again at once. The attempt does not count. */
  release(claimId: string, options?: CallOptions): Promise<Settled>;
}
