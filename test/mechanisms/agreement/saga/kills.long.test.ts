/**
 * Runs a long list with one item that fails for good. Workers are killed between an effect and its
 * report, in both directions. `--effort 10` runs 1,000 items, and `--effort 100` runs 10,000.
 */
import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect } from "../../../../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../../../backends/postgres/postgres-process.ts";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { upTo } from "../../../support/shorthands.ts";
import { ProcessCluster } from "../../../system/cluster/processes.ts";
import { eventually } from "../../assignment/queue/fixture.ts";
import type { Call } from "./kills-worker.ts";

const ITEMS = Math.min(10_000, Math.max(500, 100 * EFFORT_FACTOR));
const FAILING = Math.round(0.7 * ITEMS);
const WORKERS = 3;
/** The kills grow with the list, so that the times of two sizes can be compared. */
const CALLS_PER_KILL = 300;

/** Deduplicates by key, and refuses a key that it has compensated. */
class Receiver {
  readonly effects = new Map<string, number>();
  readonly compensated = new Set<string>();
  repeats = 0;

  receive({ action, key, index }: Call): boolean {
    if ((action === "run" ? this.effects : this.compensated).has(key)) this.repeats++;
    if (action === "compensate") this.compensated.add(key);
    else if (index === FAILING || this.compensated.has(key)) return false;
    else this.effects.set(key, index);
    return true;
  }
}

async function check(t: TestContext, url: string): Promise<void> {
  await using q = await connect(url);
  const [runs, receiver] = [q.saga("invite"), new Receiver()];
  const [workers, kills] = [new Array<ChildProcess>(), new Array<string>()];
  let calls = 0;
  const startWorker = (): void => {
    const env = { ...process.env, QUORATE_URL: url };
    const worker = fork(join(import.meta.dirname, "kills-worker.js"), { env, execArgv: [] });
    workers.push(worker);
    worker.on("message", (call: Call) => {
      const isAccepted = receiver.receive(call);
      if (worker.killed) return;
      if (++calls % CALLS_PER_KILL !== 0) return void worker.send(isAccepted, () => {});
      worker.kill("SIGKILL");
      kills.push(call.action);
      startWorker();
    });
  };
  try {
    upTo(WORKERS).forEach(startWorker);
    await eventually("the workers", async () => (await runs.explain()).workers === WORKERS);
    const startedAt = performance.now();
    const end = await (await runs.start(ITEMS)).result({ waitMs: 600_000 });
    const [{ effects, compensated, repeats }, ms] = [
      receiver,
      Math.round(performance.now() - startedAt),
    ];
    t.diagnostic(
      `${ITEMS} items in ${ms} ms: ${effects.size} effects, ${kills.length} kills, ${repeats} repeated calls`,
    );
    assert.ok(!end.ok && end.reason === "compensated", end.ok ? "the run is done" : end.why);
    assert.match(end.error, new RegExp(`^item ${FAILING}: .*declined`));
    assert.deepEqual(
      [...effects].filter(([key]) => !compensated.has(key)),
      [],
    );
    assert.equal(new Set(effects.values()).size, effects.size, "an item has one key");
    assert.ok(effects.size > FAILING - 64 && repeats > 0);
    assert.deepEqual(new Set(kills), new Set(["run", "compensate"]));
  } finally {
    for (const worker of workers) worker.kill("SIGKILL");
  }
}

const TITLE = `[SAG-52] item ${FAILING} of ${ITEMS} fails while workers are killed, and each effect is undone`;

test(`${TITLE}: on PostgreSQL`, { skip: postgresMissing }, async (t) => {
  const server = await startPostgres();
  await check(t, server.url).finally(() => server.stop());
});

test(`${TITLE}: on a cluster`, async (t) => {
  const cluster = await ProcessCluster.start(3);
  t.after(() => cluster.close());
  await cluster.leader();
  await check(t, cluster.url);
});
