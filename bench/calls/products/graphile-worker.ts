/** graphile-worker's side of the loads with jobs. */
import { Logger, makeWorkerUtils, run } from "graphile-worker";
import pg from "pg";
import { type Client, type Context, type Job, poolSizeOf } from "./product.ts";

const WORKER = { concurrentJobs: 24, pollInterval: 500 };
/**
 * Batching raises the rate and delays single jobs, so it is on only at full load. Without `refetchDelay`,
 * every add makes every process fetch.
 */
const BATCHING = {
  localQueue: { size: 500, refetchDelay: { durationMs: 100, threshold: 250 } },
  completeJobBatchDelay: 50,
  failJobBatchDelay: 50,
};

export async function open(context: Context): Promise<Client> {
  const { url, name, load, pace, newJob, newJobs, handle, fail } = context;
  const pgPool = new pg.Pool({ connectionString: url, max: poolSizeOf(context) });
  pgPool.on("error", fail).on("connect", (client) => client.on("error", fail));
  const logger = new Logger(() => (level, message) => {
    if (level === "error") fail(message);
  });
  const utils = await makeWorkerUtils({ pgPool, logger });
  const runner = await run({
    pgPool,
    logger,
    taskList: { [name]: (job: unknown) => handle(job as Job) },
    noHandleSignals: true,
    preset: { worker: pace === "full" ? { ...WORKER, ...BATCHING } : WORKER },
  });
  const add = (): Promise<unknown> => utils.addJob(name, newJob());
  const addMany = (): Promise<unknown> =>
    utils.addJobs(newJobs().map((payload) => ({ identifier: name, payload })));
  return {
    call: load === "bulk" ? addMany : add,
    unfinished: async () =>
      Number((await pgPool.query("select count(*) from graphile_worker.jobs")).rows[0].count),
    close: async () => {
      await runner.stop();
      await utils.release();
      await pgPool.end();
    },
  };
}
