/**
 * Runs many small tenants and a large one on eight worker processes, and kills those. With
 * `--effort 100`, there are 10,000 tenants, and the large one has 200,000 jobs.
 */
import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { formatJobNumber } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import { connect, define, type Quorate } from "../../../../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../../backends/redis/redis-process.ts";
import { EFFORT_FACTOR, SIZE_FACTOR } from "../../../support/effort.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { until } from "../../../support/until.ts";
import { HOUR_MS } from "./fixture.ts";
import { checkQueue } from "./invariants.ts";

const [TENANTS, LARGE_JOBS] = [100 * SIZE_FACTOR, 2_000 * SIZE_FACTOR];
const [CAP, SMALL_JOBS, WORKERS, PROBES] = [2, 3, 8, 10];
const [WORK_MS, KILL_EVERY_MS, PATIENCE_MS] = [50, 2_000, 60_000 + 6_000 * EFFORT_FACTOR];

const Imports = define.queue<string>("imports", {
  tenant: (name) => name,
  perTenant: { concurrency: CAP },
  retry: { attempts: 100, minMs: 2 * HOUR_MS, maxMs: 2 * HOUR_MS },
  claimMs: 2_000,
});

/** The worker processes, and what they have reported. */
class Fleet {
  readonly startedAt = new Map<string, number>();
  /** The jobs of small tenants that have started. */
  readonly small = new Set<string>();
  readonly failing = new Set<string>();
  readonly all: ChildProcess[] = [];
  killsAt = 0;
  /** The processes that have yet to connect. Kills wait for them, or starts would use up a busy CPU. */
  #starting = 0;

  /** The worker of the first job is always killed. */
  get #isKillDue(): boolean {
    return (
      this.all.length === WORKERS || (this.#starting === 0 && performance.now() >= this.killsAt)
    );
  }

  start(url: string): void {
    const options = { env: { ...process.env, QUORATE_URL: url }, execArgv: [] };
    const worker = fork(join(import.meta.dirname, "many-tenants-worker.js"), options);
    this.all.push(worker);
    this.#starting++;
    worker.on("message", (message: "connected" | [string, string]) => {
      if (message === "connected") {
        this.#starting--;
        this.killsAt = Math.max(this.killsAt, performance.now() + KILL_EVERY_MS);
        return;
      }
      const [id, tenant] = message;
      if (!this.startedAt.has(id)) this.startedAt.set(id, performance.now());
      if (tenant.startsWith("small")) this.small.add(id);
      setTimeout(() => worker.send([id, this.failing.has(id)], () => {}), WORK_MS);
      if (worker.killed || !this.#isKillDue) return;
      worker.kill("SIGKILL");
      this.start(url);
    });
  }
}

/** Follows every commit of a claim. It relies on none of the queue's counts. */
async function watchClaims(q: Quorate, tenants: ReadonlyMap<string, string>, signal: AbortSignal) {
  const watch = q.commitment.keyspace.watch(
    { key: utf8("q/imports/c"), end: utf8("q/imports/d") },
    { signal },
  );
  await watch.ready;
  const seen = { most: 0, claims: new Map<string, string>(), error: undefined as unknown };
  const follow = async (): Promise<void> => {
    for await (const { events } of watch)
      for (const [at, { kind, kv }] of events.entries()) {
        const id = formatJobNumber(kv.key.slice(kv.key.lastIndexOf("/") + 1));
        if (kind === "put") seen.claims.set(kv.key, tenants.get(id) ?? id);
        else seen.claims.delete(kv.key);
        if (events[at + 1]?.kv.modRevision === kv.modRevision) continue;
        const counts = new Map<string, number>();
        for (const name of seen.claims.values()) counts.set(name, (counts.get(name) ?? 0) + 1);
        seen.most = Math.max(seen.most, ...counts.values());
      }
  };
  follow().catch((error: unknown) => (seen.error = error));
  return seen;
}

function summary(times: readonly number[]): string {
  const sorted = times.toSorted((a, b) => a - b).map(Math.round);
  return `median ${sorted[sorted.length >> 1]} ms, longest ${sorted.at(-1)} ms`;
}

async function run(t: TestContext, url: string, q: Quorate, fleet: Fleet): Promise<void> {
  const [jobs, tenants] = [q.queue(Imports), new Map<string, string>()];
  const waitFor = (what: string, holds: () => boolean | Promise<boolean>) =>
    until(holds, () => what, PATIENCE_MS);
  const small = upTo(TENANTS - 1).flatMap((at) => upTo(SMALL_JOBS).map(() => `small-${at}`));
  const names = [...upTo(LARGE_JOBS).map(() => "large"), ...small];
  for (const [at, { id }] of (
    await jobs.addMany(names.map((payload) => ({ payload })))
  ).entries()) {
    tenants.set(id, names[at] ?? "");
    // Every tenth small tenant has as many jobs in backoff as its cap.
    if (at >= LARGE_JOBS && (at - LARGE_JOBS) % (10 * SMALL_JOBS) < CAP) fleet.failing.add(id);
  }
  const seen = await watchClaims(q, tenants, t.signal);
  const probe = async (tenant: string): Promise<number> => {
    const [began, { id }] = [performance.now(), await jobs.add(tenant)];
    await waitFor(`the job of ${tenant}`, () => fleet.startedAt.has(id));
    return (fleet.startedAt.get(id) ?? NaN) - began;
  };
  for (const _ of upTo(WORKERS)) fleet.start(url);
  await waitFor("a first job", () => fleet.small.size > 0);
  t.diagnostic(
    `a new tenant's job, while all tenants have work: ${Math.round(await probe("early"))} ms`,
  );
  await waitFor("the jobs of the small tenants", () => fleet.small.size === small.length);

  const [starts, lists]: [number[], number[]] = [[], []];
  for (const at of upTo(PROBES)) {
    starts.push(await probe(`late-${at}`));
    const began = performance.now();
    assert.ok((await take(jobs.list({ tenant: `small-${10 * at}` }))).length >= CAP);
    lists.push(performance.now() - began);
  }
  t.diagnostic(`a small tenant's job starts beside the large tenant: ${summary(starts)}`);
  t.diagnostic(`listing a small tenant: ${summary(lists)}`);
  assert.equal((await jobs.explain()).tenants?.[0]?.tenant, "large");
  await waitFor("the third kill", () => fleet.all.length >= WORKERS + 3);

  // This tenant's keys are the neighbours of the large one's.
  await jobs.pause({ tenant: "large2" });
  const { id: neighbour } = await jobs.add("large2");
  const began = performance.now();
  await jobs.pause({ tenant: "large" });
  let cancelled = 0;
  for (const state of ["running", "delayed", "ready"] as const)
    cancelled += await jobs.cancelAll(state, { tenant: "large" });
  t.diagnostic(`cancelling ${cancelled} jobs: ${Math.round(performance.now() - began)} ms`);
  fleet.killsAt = Infinity;
  await waitFor("the end of the other jobs", async () => {
    const { running, ready, delayed } = await jobs.explain();
    return running + seen.claims.size === 0 && ready <= 1 && delayed <= fleet.failing.size;
  });
  const left = (await take(jobs.list())).map(({ id }) => id);
  assert.deepEqual(left, [...fleet.failing, neighbour]);
  assert.deepEqual([seen.error, seen.most], [undefined, CAP]);
  await checkQueue(q, "imports");
  t.diagnostic(`${fleet.all.length - WORKERS} kills`);
}

for (const [name, skip, start] of [
  ["PostgreSQL", postgresMissing, startPostgres],
  ["Redis", redisMissing, startRedis],
] as const)
  test(
    `[QUE-127] ${TENANTS} tenants keep their caps on ${name} while workers are killed`,
    { skip },
    async (t) => {
      const [server, fleet] = [await start(), new Fleet()];
      try {
        await using q = await connect(server.url, { accept: "best-effort" });
        await run(t, server.url, q, fleet);
      } finally {
        for (const worker of fleet.all) worker.kill("SIGKILL");
        await server.stop();
      }
    },
  );
