/**
 * A worker process for the test to kill. Each job sends a message to the test as its effect, and
 * waits for the reply.
 */
import { connect } from "quorate";

export interface Entry {
  readonly key: string;
  /** The job's position among the jobs with its key, starting at 0. */
  readonly place: number;
}

export interface Effect extends Entry {
  readonly id: string;
  readonly token: number;
}

const waiting: (() => void)[] = [];
process.on("message", () => waiting.shift()?.());
process.once("disconnect", () => process.exit());

const q = await connect();
await q.queue<Entry>("entries").work(
  ({ id, token, payload }) =>
    new Promise<void>((resolve) => {
      waiting.push(resolve);
      process.send?.({ ...payload, id, token } satisfies Effect);
    }),
  { concurrency: 64 },
).done;
