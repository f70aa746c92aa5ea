/** BullMQ's side of the loads with jobs, on Redis and on PostgreSQL. It removes completed jobs. */
import { createPostgresBackend, Queue, Worker } from "bullmq";
import { type Client, CONCURRENCY, type Context, type Job } from "./product.ts";

const defaultJobOptions = { removeOnComplete: true };
/** The queue and the worker each have a pool of this size. */
const POOL_SIZE = 8;

function onRedis({ url, name, handle }: Context) {
  const connection = { url };
  const processor = async ({ data }: { data: Job }): Promise<void> => handle(data);
  return {
    queue: new Queue(name, { connection, defaultJobOptions }),
    worker: new Worker(name, processor, { connection, concurrency: CONCURRENCY }),
  };
}

function onPostgres({ url, name, handle }: Context) {
  const connection = { connectionString: url, migrate: true, max: POOL_SIZE };
  const processor = async ({ data }: { data: Job }): Promise<void> => handle(data);
  const working = { connection, concurrency: CONCURRENCY };
  return {
    queue: new Queue(name, { connection, defaultJobOptions }, createPostgresBackend),
    worker: new Worker(name, processor, working, createPostgresBackend),
  };
}

export async function open(context: Context): Promise<Client> {
  const { url, load, newJob, newJobs, fail } = context;
  const { queue, worker } = url.startsWith("redis:") ? onRedis(context) : onPostgres(context);
  worker.on("error", fail);
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const add = (jobId: string): Promise<unknown> =>
    queue.add("job", newJob(), jobId === "" ? {} : { jobId });
  const addMany = (): Promise<unknown> =>
    queue.addBulk(newJobs().map((data) => ({ name: "job", data })));
  return {
    call: load === "bulk" ? addMany : add,
    unfinished: () => queue.getJobCountByTypes("waiting", "active", "delayed", "failed"),
    close: () => Promise.all([worker.close(), queue.close()]),
  };
}
