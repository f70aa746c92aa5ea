/** The public types of `workBatches`. Each job keeps its own claim, retries and result. */
import type { WorkOptions } from "../../kit/worker/worker.ts";
import type { RunningJob } from "./running-job.ts";

/**
 * Handles a batch of jobs. It may return an array with one result per job, in the order of `jobs`.
 * A result may be a promise, as in `jobs.map(send)`. If it is an Error or rejects, only that job's
 * attempt fails. If the array has another length, or the handler has changed `jobs`, no job gets a
 * result, and an Error fails the attempts of all. The results of `Promise.allSettled` are unwrapped.
 */
export type BatchHandler<T, Result = unknown> = (
  jobs: readonly RunningJob<T>[],
) => BatchResults<Result> | Promise<BatchResults<Result>>;

/** True for data that could be taken for a rejection from `Promise.allSettled`. */
type LooksRejected<Result> = unknown extends Result
  ? false
  : Result extends { readonly status: infer Status }
    ? ["rejected", "reason"] extends [Status, keyof Result]
      ? true
      : false
    : false;

/**
 * A handler may return nothing only if that is a valid result. If `{ status: "rejected", reason }`
 * is a valid result, each result must be in a promise.
 */
export type BatchResults<Result> =
  | readonly (
      | Error
      | PromiseLike<Result | Error>
      | (true extends LooksRejected<Result> ? never : Result | PromiseSettledResult<Result>)
    )[]
  | (Result & void);

export interface BatchOptions<T = unknown> extends WorkOptions<RunningJob<T>> {
  /** The maximum number of batches that run at once in this worker. Default: 1. */
  readonly concurrency?: number | undefined;
  /** The maximum number of jobs in a batch. */
  readonly size: number;
  /**
   * How long to wait for a batch to fill after its first job arrives. Default: 50. With a rate or
   * `perKey.concurrency`, a batch starts at once. If that batch was not full, the worker then waits
   * this long, but at most 1 s. On a full link, a batch of large jobs can start later.
   */
  readonly waitMs?: number | undefined;
}
