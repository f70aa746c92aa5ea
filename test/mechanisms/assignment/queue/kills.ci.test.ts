/**
 * Runs many jobs, and kills workers after they have done a job's work but before they report it as
 * done.
 */
import assert from "node:assert/strict";
import { fork, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { EFFORT_FACTOR, isLong } from "../../../support/effort.ts";
import { connect, define } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { until } from "../../../support/until.ts";
import type { Effect, Entry } from "./kills-worker.ts";
import { totalOf } from "../../swarm/counts.ts";
import { postgresMissing, startPostgres } from "../../../backends/postgres/postgres-process.ts";
import { eventually } from "./fixture.ts";

const JOBS = 3_000 * EFFORT_FACTOR;
const KEYS = 500;
const KILL_EVERY_MS = 2_000;

const Entries = define.queue<Entry>("entries", {
  key: ({ key }) => key,
  retry: { attempts: 100 },
  claimMs: 1_000,
});

/**
 * Records the side effects of jobs. Ignores a repeated job id, and a fencing token that is stale
 * for the job's key.
 */
class Receiver {
  readonly places = new Map<string, number[]>();
  readonly ids = new Set<string>();
  readonly #tokens = new Map<string, number>();
  repeats = 0;

  receive({ id, token, key, place }: Effect): void {
    if (token < (this.#tokens.get(key) ?? 0)) return;
    this.#tokens.set(key, token);
    if (this.ids.has(id)) return void this.repeats++;
    this.ids.add(id);
    if (!this.places.has(key)) this.places.set(key, []);
    this.places.get(key)?.push(place);
  }
}

async function check(t: TestContext, url: string, jobs: number): Promise<void> {
  await using q = await connect(url);
  const receiver = new Receiver();
  const workers: ChildProcess[] = [];
  using _workers = { [Symbol.dispose]: () => workers.forEach((each) => each.kill("SIGKILL")) };
  let [kills, killsAt] = [0, 0];
  const startWorker = (): void => {
    const env = { ...process.env, QUORATE_URL: url };
    const worker = fork(join(import.meta.dirname, "kills-worker.js"), { env, execArgv: [] });
    workers.push(worker);
    worker.on("message", (effect: Effect) => {
      receiver.receive(effect);
      if (worker.killed) return;
      if (performance.now() < killsAt) return void worker.send("stored", () => {});
      worker.kill("SIGKILL");
      [kills, killsAt] = [kills + 1, performance.now() + KILL_EVERY_MS];
      startWorker();
    });
  };
  for (let each = 0; each < 3; each++) startWorker();

  const queue = q.queue(Entries);
  const keys = Array.from({ length: KEYS }, (_, at) => `key-${at}`);
  const places = Array.from({ length: jobs / KEYS }, (_, place) => place);
  for (const place of places) await Promise.all(keys.map((key) => queue.add({ key, place })));
  await until(
    () => receiver.ids.size >= jobs,
    () => `${receiver.ids.size} of ${jobs} jobs had their effect`,
    isLong ? 900_000 : undefined,
  );

  for (const key of keys) assert.deepEqual(receiver.places.get(key), places, key);
  assert.ok(receiver.repeats > 0, "a job whose worker was killed after the effect runs again");
  t.diagnostic(`${kills} kills, ${receiver.repeats} repeated jobs`);

  killsAt = Infinity;
  await eventually("the last reports", async () =>
    (await queue.explain()).summary.startsWith("empty"),
  );
  const { added, done, failed, cancelled, started, attempts } = totalOf(await queue.stats());
  assert.deepEqual([added, done, failed, cancelled, attempts], [jobs, jobs, 0, 0, started]);
  assert.ok(started >= jobs + receiver.repeats, `${started} attempts`);
}

const TITLE =
  "[QUE-23] [HIS-2] each job takes effect once, in order per key, and counts once, while workers are killed";

test(`${TITLE}: on a server`, async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  await check(t, server.url, JOBS).finally(() => server.close());
});

test(`${TITLE}: on PostgreSQL`, { skip: postgresMissing }, async (t) => {
  const server = await startPostgres();
  await check(t, server.url, JOBS / 3).finally(() => server.stop());
});
