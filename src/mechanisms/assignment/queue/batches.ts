/** Passes many jobs to one handler call. Each job keeps its own claim, retries and result. */
import type { Clock } from "../../../base/ports/clock.ts";
import type { WorkOptions } from "../../kit/worker.ts";
import type { Handler, RunningJob } from "./running-job.ts";

/**
 * Handles a batch of jobs. It may return an array with one result per job. If a result is an Error,
 * only that job's attempt fails.
 */
export type BatchHandler<T, Result = unknown> = (
  jobs: readonly RunningJob<T>[],
) => BatchResults<Result> | Promise<BatchResults<Result>>;

/** A handler may return nothing only if that is a valid result. */
export type BatchResults<Result> = readonly (Result | Error)[] | (Result & void);

export interface BatchOptions<T = unknown> extends Omit<WorkOptions<RunningJob<T>>, "concurrency"> {
  /** The maximum number of jobs in a batch. */
  readonly size: number;
  /** How long to wait for a batch to fill after its first job arrives. Default: 50. */
  readonly waitMs?: number | undefined;
}

interface Batch<T> {
  readonly jobs: RunningJob<T>[];
  readonly begin: () => void;
  readonly results: Promise<void | readonly unknown[]>;
}

/** Returns a single-job handler that collects jobs into batches and passes them to `handler`. */
export function inBatches<T>(
  clock: Clock,
  handler: BatchHandler<T>,
  size: number,
  waitMs = 50,
): Handler<T> {
  let open: Batch<T> | undefined;
  const start = (): Batch<T> => {
    const jobs: RunningJob<T>[] = [];
    let begin = (): void => {};
    const full = new Promise<void>((resolve) => (begin = resolve));
    const cancel = clock.after(waitMs, begin);
    const results = full.then(() => {
      cancel();
      if (open?.jobs === jobs) open = undefined;
      return handler(jobs);
    });
    return { jobs, begin, results };
  };
  return async (job) => {
    const { jobs, begin, results } = (open ??= start());
    const at = jobs.push(job) - 1;
    if (jobs.length === size) {
      open = undefined;
      begin();
    }
    const result = (await results)?.[at];
    if (result instanceof Error) throw result;
    return result;
  };
}
