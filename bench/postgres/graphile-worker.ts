/** graphile-worker's side of the queue rows. */
import { Logger, makeWorkerUtils, run } from "graphile-worker";
import pg from "pg";
import type { Job, Load, LoadContext } from "./load.ts";
import { BULK_JOBS } from "./plan.ts";

const TASK = "bench";
/** All batching is on. Without `refetchDelay`, every add makes every process fetch. */
const WORKER = {
  concurrentJobs: 24,
  pollInterval: 500,
  localQueue: { size: 500, refetchDelay: { durationMs: 100, threshold: 250 } },
  completeJobBatchDelay: 50,
  failJobBatchDelay: 50,
};

export async function open(context: LoadContext): Promise<Load> {
  const { row, url, callers, newJob, handle, fail } = context;
  // Beside the callers, one connection each listens, fetches and completes.
  const pgPool = new pg.Pool({ connectionString: url, max: callers + 3 });
  pgPool.on("error", fail).on("connect", (client) => client.on("error", fail));
  const logger = new Logger(() => (level, message) => {
    if (level === "error") fail(message);
  });
  const taskList = { [TASK]: (job: unknown) => handle(job as Job) };
  const utils = await makeWorkerUtils({ pgPool, logger });
  const runner = await run({
    pgPool,
    logger,
    taskList,
    noHandleSignals: true,
    preset: { worker: WORKER },
  });
  const bulk = (): { identifier: string; payload: Job }[] =>
    Array.from({ length: BULK_JOBS }, () => ({ identifier: TASK, payload: newJob() }));
  return {
    call: () => (row === "queue" ? utils.addJob(TASK, newJob()) : utils.addJobs(bulk())),
    unfinished: async () =>
      Number((await pgPool.query("select count(*) from graphile_worker.jobs")).rows[0].count),
    close: async () => {
      await runner.stop();
      await utils.release();
      await pgPool.end();
    },
  };
}
