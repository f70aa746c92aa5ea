/** Tests that `virtual()` skips the time in which nothing is due. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, steps } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { Trace } from "../../../src/testing/simulator/trace.ts";

const DAY_MS = 86_400_000;

test("[VIR-11] three days of a nightly schedule take fewer than 10,000 events", async (t) => {
  await using world = await virtual();
  const stop = new AbortController();
  const runs: string[] = [];
  const nightly = world.q.schedule("report", { cron: "0 2 * * *", timeZone: "UTC" });
  nightly.work(() => void runs.push(world.clock.now().toISOString().slice(8, 21)), {
    signal: stop.signal,
  });
  const events = t.mock.method(Trace.prototype, "event");
  await world.clock.advance(3 * DAY_MS);
  const count = events.mock.callCount();
  stop.abort();
  assert.deepEqual(runs, ["01T02:00:00.0", "02T02:00:00.0", "03T02:00:00.0"]);
  assert.ok(count > 0 && count < 10_000, `${count} events`);
});

test("[VIR-11] idle workers cost few events, start work at once, and expire on time", async (t) => {
  await using world = await virtual();
  const { clock } = world;
  const other = await world.another("workers");
  const Order = define.saga("orders");
  const startedAt: number[] = [];
  other.q.queue("jobs").work(() => void startedAt.push(clock.elapsedMs));
  other.q.outbox("hooks").relay(() => {});
  other.q.saga(Order).work(steps(Order).step("pay", { run: () => {} }));
  other.q.topic("events").work(() => {}, { group: "billing" });
  const jobs = world.q.queue("jobs");
  const workers = async (): Promise<number> => (await jobs.explain()).workers;
  const meanwhile = clock.sleep(DAY_MS / 2).then(async () => [await workers(), await jobs.add(1)]);
  const events = t.mock.method(Trace.prototype, "event");
  await clock.advance(3 * DAY_MS);
  assert.ok(events.mock.callCount() < 2_000, `${events.mock.callCount()} events`);
  assert.equal((await meanwhile)[0], 1);
  assert.deepEqual(startedAt, [DAY_MS / 2]);
  other.kill();
  await clock.advance(120_000);
  assert.equal(await workers(), 0);
});

test("[VIR-11] a session that was opened in an idle store ends on time", async () => {
  await using world = await virtual();
  const other = await world.another("holder");
  await world.clock.advance(70_000);
  await other.q.lock("a").acquire();
  other.kill();
  const holders = async (): Promise<number> => (await world.q.lock("a").explain()).holders.length;
  await world.clock.advance(9_900);
  assert.equal(await holders(), 1);
  await world.clock.advance(200);
  assert.equal(await holders(), 0);
});

test("[VIR-7] [VIR-11] a jump of the wall clock in an idle store does not shorten a lease at once", async () => {
  await using world = await virtual();
  const lock = world.q.lock("a");
  await lock.lease({ ttlMs: 1_000_000 });
  await world.clock.advance(59_000);
  world.clock.jump(DAY_MS);
  const lease = await world.q.lock("b").lease({ ttlMs: 1_000 });
  assert.equal(lease.ok && lease.expiresAt.toISOString(), "2026-01-01T00:01:00.000Z");
});

test("[VIR-11] a worker that waits for a daily rate costs few events", async (t) => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", { rate: "1/d" });
  const days: number[] = [];
  jobs.work(() => void days.push(Math.floor(world.clock.elapsedMs / DAY_MS)));
  await Promise.all([jobs.add(1), jobs.add(2)]);
  const events = t.mock.method(Trace.prototype, "event");
  await world.clock.advance(1.25 * DAY_MS);
  assert.deepEqual(days, [0, 1]);
  assert.ok(events.mock.callCount() < 2_000, `${events.mock.callCount()} events`);
});
