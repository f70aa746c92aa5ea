/**
 * The queues that are compared, behind one interface. Each has the settings that its documentation
 * recommends for throughput.
 */
export type ProductName = "quorate" | "bullmq";

export interface Payload {
  /** When the job was added, in ms of the machine's monotonic clock. */
  readonly addedAt: number;
  readonly text: string;
}

export interface Product {
  add(payload: Payload): Promise<unknown>;
  addMany(payloads: readonly Payload[]): Promise<unknown>;
  work(handler: (payload: Payload) => Promise<void>): Promise<unknown>;
}

export const QUEUE_NAME = "bench";
export const CLAIM_MS = 2_000;
/** BullMQ recommends 100 to 300 for I/O-bound handlers. */
export const CONCURRENCY = 200;

/** A process imports only the library that it measures. */
export const PRODUCTS: Readonly<Record<ProductName, (url: string) => Promise<Product>>> = {
  quorate: async (url) => {
    const { connect, define } = await import("../src/sdk/index.ts");
    const q = await connect(url);
    const queue = q.queue(define.queue<Payload>(QUEUE_NAME, { claimMs: CLAIM_MS }));
    return {
      add: (payload) => queue.add(payload),
      addMany: (payloads) => queue.addMany(payloads.map((payload) => ({ payload }))),
      work: (handler) =>
        Promise.resolve(queue.work((job) => handler(job.payload), { concurrency: CONCURRENCY })),
    };
  },

  bullmq: async (url) => {
    const { Queue, Worker } = await import("bullmq");
    const connection = { url };
    const defaultJobOptions = { removeOnComplete: true };
    const queue = new Queue<Payload>(QUEUE_NAME, { connection, defaultJobOptions });
    const working = { connection, concurrency: CONCURRENCY };
    return {
      add: (payload) => queue.add("job", payload),
      addMany: (payloads) => queue.addBulk(payloads.map((data) => ({ name: "job", data }))),
      work: (handler) =>
        new Worker<Payload>(QUEUE_NAME, (job) => handler(job.data), working).waitUntilReady(),
    };
  },
};
