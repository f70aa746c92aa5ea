/**
 * pg-boss's side of the queue rows. Its workers poll for large batches. With notifications it is
 * slower, because every add wakes every process.
 */
import { PgBoss } from "pg-boss";
import type { Job, Load, LoadContext } from "./load.ts";
import { BULK_JOBS } from "./plan.ts";

const QUEUE = "bench";
/** 0.5 s is the shortest interval that pg-boss allows. */
const WORKING = { batchSize: 1_000, burstWhenBatchFull: true, pollingIntervalSeconds: 0.5 };

export async function open(context: LoadContext): Promise<Load> {
  const { row, url, callers, newJob, handle, fail } = context;
  const boss = new PgBoss({ connectionString: url, max: callers + 2 });
  await boss.on("error", fail).start();
  await boss.createQueue(QUEUE);
  const worker = await boss.work<Job>(QUEUE, WORKING, async (jobs) => {
    for (const job of jobs) handle(job.data);
  });
  const bulk = (): { data: Job }[] => Array.from({ length: BULK_JOBS }, () => ({ data: newJob() }));
  return {
    call: () => (row === "queue" ? boss.send(QUEUE, newJob()) : boss.insert(QUEUE, bulk())),
    // Otherwise the wait for the last poll would be a large part of a short round.
    afterCalls: () => boss.notifyWorker(worker),
    unfinished: async (operations) => {
      const count = "select count(*) from pgboss.job where name = $1 and state = 'completed'";
      const { rows } = await boss.getDb().executeSql(count, [QUEUE]);
      return operations - Number(rows[0].count);
    },
    close: () => boss.stop(),
  };
}
