/**
 * Runs many simulations in worker threads, one simulation per seed. An idle thread takes the next
 * batch of seeds. A result depends only on its seed.
 */
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { runSeed, type SeedResult, type SwarmOptions } from "./swarm.ts";

/** Seeds per batch. */
const BATCH = 4;

interface Work {
  readonly kind: "seeds of a swarm";
  readonly options: SwarmOptions;
}

export interface JobsOptions extends SwarmOptions {
  readonly jobs: number;
  /** The path of the worker script, which must call `runWorker`. */
  readonly program: string;
  /** Stops the test early. The results so far are still returned. */
  readonly signal: AbortSignal;
  /** Called after each seed. */
  readonly done: (result: SeedResult) => void;
}

/** Runs all seeds. */
export async function runSeeds(options: JobsOptions): Promise<readonly SeedResult[]> {
  const { first, seeds, jobs, signal, done } = options;
  const results: SeedResult[] = [];
  let next = first;
  const take = (count: number): readonly number[] => {
    if (signal.aborted) return [];
    const taken = Math.min(count, first + seeds - next);
    next += taken;
    return Array.from({ length: taken }, (_, at) => next - taken + at);
  };
  const onResult = (result: SeedResult): void => {
    results.push(result);
    done(result);
  };
  if (jobs <= 1) {
    for (let [seed] = take(1); seed !== undefined; [seed] = take(1))
      onResult(await runSeed(seed, options));
  } else {
    const count = Math.min(jobs, Math.ceil(seeds / BATCH));
    await Promise.all(Array.from({ length: count }, () => startWorker(options, take, onResult)));
  }
  return results.sort((a, b) => a.seed - b.seed);
}

function startWorker(
  { program, ...all }: JobsOptions,
  take: (count: number) => readonly number[],
  onResult: (result: SeedResult) => void,
): Promise<void> {
  const { first, seeds, servers, history } = all;
  const work: Work = { kind: "seeds of a swarm", options: { first, seeds, servers, history } };
  const worker = new Worker(program, { argv: ["sim"], workerData: work });
  return new Promise((resolve, reject) => {
    let left = 0;
    const sendBatch = (): void => {
      const batch = take(BATCH);
      left = batch.length;
      if (left > 0) worker.postMessage(batch);
      else void worker.terminate().then(() => resolve());
    };
    worker.on("message", (result: SeedResult) => {
      onResult(result);
      if (--left === 0) sendBatch();
    });
    worker.on("error", reject);
    worker.once("online", sendBatch);
  });
}

/** Reports whether the current thread is a worker started by `runSeeds`. */
export function isWorker(): boolean {
  return !isMainThread && (workerData as Partial<Work> | null)?.kind === "seeds of a swarm";
}

/** Runs the batches that the main thread sends, until the worker is terminated. */
export function runWorker(): Promise<never> {
  const { options } = workerData as Work;
  const port = parentPort;
  const run = async (batch: readonly number[]): Promise<void> => {
    for (const seed of batch) port?.postMessage(await runSeed(seed, options));
  };
  port?.on("message", (batch: readonly number[]) => void run(batch));
  return new Promise(() => {});
}
