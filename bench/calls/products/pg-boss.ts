/**
 * pg-boss's side of the loads with jobs, in two variants. Both fetch large batches. Polling carries more
 * jobs, because no add wakes a process. With notifications, a job starts sooner.
 */
import { PgBoss } from "pg-boss";
import { type Client, type Context, type Job, poolSizeOf } from "./product.ts";

/** 0.5 s is the shortest interval that pg-boss allows. */
const WORKING = {
  batchSize: 1_000,
  burstWhenBatchFull: true,
  pollingIntervalSeconds: 0.5,
  notifyPollingIntervalSeconds: 0.5,
};

export async function open(context: Context): Promise<Client> {
  const { product, url, name, load, pace, newJob, newJobs, handle, fail } = context;
  const notify = product === "pg-boss-notify";
  const boss = new PgBoss({
    connectionString: url,
    max: poolSizeOf(context),
    useListenNotify: notify,
  });
  await boss.on("error", fail).start();
  await boss.createQueue(name, { notify });
  const worker = await boss.work<Job>(name, WORKING, async (jobs) => {
    for (const job of jobs) handle(job.data);
  });
  const add = (id: string): Promise<unknown> => boss.send(name, newJob(), id === "" ? {} : { id });
  const addMany = (): Promise<unknown> => {
    const jobs = newJobs().map((data) => ({ data }));
    return boss.insert(name, jobs);
  };
  return {
    call: load === "bulk" ? addMany : add,
    afterCalls: () => {
      // Otherwise the wait for the last poll would count against the rate.
      if (pace !== "steady") boss.notifyWorker(worker);
    },
    unfinished: async (operations) => {
      const count = "select count(*) from pgboss.job where name = $1 and state = 'completed'";
      const { rows } = await boss.getDb().executeSql(count, [name]);
      return operations - Number(rows[0].count);
    },
    close: () => boss.stop(),
  };
}
