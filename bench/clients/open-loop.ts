/** A load process of `bench -- overload`. It makes calls at a given rate, whatever the replies do. */
import { connect, QuorateError } from "../../src/sdk/index.ts";

export type Call = "put" | "count" | "job";
/** What has happened since the last command. A job counts when it is added, and when it runs. */
export interface Counts {
  offered: number;
  succeeded: number;
  handled: number;
}

const TICK_MS = 20;
/** A process that is further behind skips calls. Otherwise it would never read a reply again. */
const CATCH_UP_MS = 250;
const KEYS = 1_000;

const zero = (): Counts => ({ offered: 0, succeeded: 0, handled: 0 });
let counts = zero();
let perSecond = 0;

async function open(url: string, call: Call): Promise<void> {
  const q = await connect(url, { accept: "best-effort", logger: { warn: () => {} } });
  const queue = q.queue<number>("bench");
  if (call === "job") queue.work(() => void counts.handled++, { concurrency: 64 });
  const counter = q.counter("bench");
  const send: (at: number) => Promise<unknown> = {
    put: (at: number) => q.kv.put(`key-${at % KEYS}`, "value"),
    count: () => counter.add(1),
    job: (at: number) => queue.add(at),
  }[call];
  let [due, lastMs] = [0, performance.now()];
  setInterval(() => {
    const nowMs = performance.now();
    due += (Math.min(nowMs - lastMs, CATCH_UP_MS) * perSecond) / 1_000;
    lastMs = nowMs;
    for (; due >= 1; due--) send(counts.offered++).then(() => counts.succeeded++, requireOverload);
  }, TICK_MS);
}

function requireOverload(error: unknown): void {
  if (!QuorateError.is(error) || error.retry === "never") throw error;
}

process.on("message", (message: [url: string, call: Call] | [perSecond: number]) => {
  if (message.length === 2) return void open(...message).then(() => process.send?.({}));
  process.send?.({ reply: counts });
  [counts, perSecond] = [zero(), message[0]];
});
process.once("disconnect", () => process.exit());
process.send?.({});
