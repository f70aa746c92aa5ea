/** BullMQ's side of the queue rows, with the settings that its documentation gives for throughput. */
import { Queue, Worker } from "bullmq";
import type { Job, Load, LoadContext } from "../postgres/load.ts";
import { BULK_JOBS } from "../postgres/plan.ts";
import { CONCURRENCY, QUEUE_NAME } from "../queue-products.ts";

export async function open({ row, url, newJob, handle, fail }: LoadContext): Promise<Load> {
  const connection = { url };
  const defaultJobOptions = { removeOnComplete: true };
  const queue = new Queue<Job>(QUEUE_NAME, { connection, defaultJobOptions });
  const working = { connection, concurrency: CONCURRENCY };
  const worker = new Worker<Job>(QUEUE_NAME, async (job) => handle(job.data), working);
  await worker.on("error", fail).waitUntilReady();
  const bulk = (): { name: string; data: Job }[] =>
    Array.from({ length: BULK_JOBS }, () => ({ name: "job", data: newJob() }));
  return {
    call: () => (row === "queue" ? queue.add("job", newJob()) : queue.addBulk(bulk())),
    unfinished: () => queue.getJobCountByTypes("waiting", "active", "delayed", "failed"),
    close: async () => void (await Promise.all([worker.close(), queue.close()])),
  };
}
