/** One process of a service with recurring tasks. The runner restarts it after each kill. */
import { connect, define } from "quorate";
import { TASKS } from "./tasks.ts";

const { PROCESS = "", RECEIVER = "", UNSAFE } = process.env;
const Runs = define.queue<{ readonly task: string }>("runs", {
  claimMs: 2_000,
  retry: { attempts: 20, minMs: 100, maxMs: 500 },
});

const q = await connect();
const worker = q.queue(Runs).work(
  async ({ payload: { task }, plannedAt, attempt, signal }) => {
    const body = JSON.stringify({ task, plannedAt, attempt });
    await fetch(`${RECEIVER}/run`, { method: "POST", body, signal });
  },
  { concurrency: 32 },
);

await Promise.all(
  TASKS.map(({ name, cron }) => {
    // Sharing the schedule's name prevents duplicates. With per-process names, every process fires
    // every task, as local timers would.
    const schedule = UNSAFE === undefined ? name : [PROCESS, name];
    return q
      .schedule(schedule, { cron, misfire: "all" })
      .addTo(Runs, { task: name }, { timeoutMs: 60_000 });
  }),
);
await fetch(`${RECEIVER}/stored`, { method: "POST" });
console.log("ready");
await worker.done;
