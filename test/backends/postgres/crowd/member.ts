/**
 * One process of a crowd. It adds and works jobs, increments a counter, takes a lock and asks a
 * limit. It writes each step to its journal before it goes on, so a kill loses no record.
 *
 * Arguments: the URL, and the directory for the journal.
 */
import { openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, QuorateError } from "../../../../src/sdk/index.ts";

export type Order = "stop" | { readonly blockMs: number };

const ADDERS = 8;
/** This share of the calls gives up within `HASTY_MS`, at any point of its way. */
const HASTY_SHARE = 0.03;
const HASTY_MS = 40;

const [url = "", directory = ""] = process.argv.slice(2);
const journal = openSync(`${directory}/${process.pid}`, "a");
const note = (...words: readonly unknown[]): void =>
  void writeSync(journal, `${Date.now()} ${words.join(" ")}\n`);

const q = await connect(url);
const queue = q.queue<string>("crowd", { claimMs: 10_000 });
const limit = q.limit("crowd", { rate: "1000000/s", onOutage: "open" });
let [isStopped, calls] = [false, 0];

function callOptions(): { readonly timeoutMs?: number; readonly signal?: AbortSignal } {
  if (Math.random() >= HASTY_SHARE) return {};
  const ms = 1 + Math.floor(Math.random() * HASTY_MS);
  return Math.random() < 0.5 ? { timeoutMs: ms } : { signal: AbortSignal.timeout(ms) };
}

/** Notes that a call begins, and then its result or the outcome of its error. */
async function attempt(kind: string, call: (id: string) => Promise<unknown>): Promise<void> {
  const id = `${process.pid}.${++calls}`;
  note(kind, id, "begun");
  try {
    note(kind, id, "ok", await call(id));
  } catch (error) {
    if (!QuorateError.is(error)) throw error;
    note(kind, id, error.outcome, error.code);
  }
}

async function repeat(step: () => Promise<void>, pauseMs: number): Promise<void> {
  while (!isStopped) await Promise.all([step(), pauseMs > 0 && sleep(pauseMs)]);
}

const add = async (id: string): Promise<string> => (await queue.add(id, callOptions())).id;
const count = async (): Promise<unknown> => (await q.counter("crowd").add(1, callOptions())).value;
const ask = async (): Promise<boolean> => {
  const result = await limit.allow("all");
  return result.ok && result.outage;
};
const hold = (id: string): Promise<number> =>
  q.lock("crowd").run(async ({ token }) => {
    note("held", id, "from", token);
    await sleep(1);
    note("held", id, "until", token);
    return token;
  });

process.on("message", (order: Order) => {
  if (order === "stop") isStopped = true;
  else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, order.blockMs);
});
process.once("disconnect", () => process.exit());

queue.work(({ id, payload }) => note("ran", payload, "as", id), { concurrency: 32 });
await Promise.all([
  ...Array.from({ length: ADDERS }, () => repeat(() => attempt("add", add), 0)),
  repeat(() => attempt("count", count), 20),
  repeat(() => attempt("limit", ask), 20),
  repeat(() => attempt("lock", hold), 20),
]);
process.send?.("stopped");
