/** Jobs in batches: one call of the handler for many jobs. Each of them keeps its own claim, retries and result. */
import type { Clock } from "../../../base/ports/clock.ts";
import type { Handler, RunningJob } from "./worker.ts";

/** Returns nothing, or a list with the result of each job. An Error in it is a failed attempt of that job alone. */
export type BatchHandler<T> = (
  jobs: readonly RunningJob<T>[],
) => void | readonly unknown[] | Promise<void | readonly unknown[]>;

export interface BatchOptions {
  /** How many jobs the handler gets at most. */
  readonly size: number;
  /** How long the first job waits for others, ms; default 50. */
  readonly waitMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

interface Batch<T> {
  readonly jobs: RunningJob<T>[];
  readonly begin: () => void;
  readonly results: Promise<void | readonly unknown[]>;
}

/** A handler of single jobs that collects them. */
export function inBatches<T>(
  clock: Clock,
  handler: BatchHandler<T>,
  { size, waitMs = 50 }: BatchOptions,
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
