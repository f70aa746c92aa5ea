/** Tests the order, shares and limits of jobs where two options meet, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";
import { reasonOf, upTo } from "../../../support/shorthands.ts";
import { checkQueue } from "./invariants.ts";

const NOW = { waitMs: 0, limit: 10 };

test("[QUE-8] jobs of a key that run together start in order, whatever their priority", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", { key: () => "k", perKey: { concurrency: 3 } });
  for (const priority of upTo(4)) await jobs.add(priority, { priority });
  const started = (await jobs.claim(NOW)).jobs.map(({ payload }) => payload);
  assert.deepEqual(started, [0, 1, 2]);
  await checkQueue(world.q, "jobs");
});

test("[QUE-20] a tenant whose jobs share a key gets its share by weight", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("jobs");
  const add = (tenant: string, weight: number) => jobs.add(tenant, { tenant, key: tenant, weight });
  await Promise.all(upTo(30).flatMap(() => [add("gold", 9), add("free", 1)]));
  const ran: string[] = [];
  jobs.work(({ payload }) => void ran.push(payload));
  await world.clock.advance(100);
  const { length } = ran.slice(0, 30).filter((tenant) => tenant === "gold");
  assert.ok(Math.abs(length - 27) <= 1, `gold got ${length} of 30 starts`);
});

test("[QUE-15] a claim by id fails at the job's time limit, although its holder makes no call", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", { timeoutMs: 200, retry: { attempts: 1 } });
  for (const claimMs of [60_000, 100]) {
    const { id } = await jobs.add(1);
    const [{ claimId } = assert.fail()] = (await jobs.claim({ ...NOW, claimMs })).jobs;
    await world.clock.advance(2_000);
    assert.equal((await jobs.get(id))?.state, claimMs > 200 ? "failed" : "ready");
    // A claim that has expired earlier is a lost claim, whose late outcome counts.
    assert.equal(reasonOf(await jobs.complete(claimId)), claimMs > 200 ? "lost" : "ok");
    if (claimMs < 200) continue;
    assert.equal(reasonOf(await jobs.extend(claimId)), "timeout");
    assert.match((await jobs.get(id))?.error ?? "", /^TIMEOUT/);
  }
  await checkQueue(world.q, "jobs");
});

test("[QUE-61] complete fails a job whose result is too large, so that its work is not repeated", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", { keepResultMs: 60_000 });
  await jobs.add(1);
  const [{ claimId } = assert.fail()] = (await jobs.claim(NOW)).jobs;
  await assert.rejects(jobs.complete(claimId, { result: "x".repeat(5e6) }), { code: "INVALID" });
  assert.equal((await jobs.get("#1"))?.state, "failed");
});

test("[UTX-9] a job of onSuccess does not overtake one that a transaction has committed", async () => {
  await using world = await virtual();
  const [first, next] = [world.q.queue("first"), world.q.queue("next")];
  first.work(async ({ onSuccess }) => {
    await world.transaction((tx) => next.add("committed", { tx }));
    await onSuccess.add("next", "later");
  });
  await first.add(1);
  await world.clock.advance(1_000);
  const started = (await next.claim(NOW)).jobs.map(({ payload }) => payload);
  assert.deepEqual(started, ["committed", "later"]);
});

test("[QUE-72] a worker gets the largest job although large failures wait for it", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("jobs");
  for (const _ of upTo(3)) {
    await jobs.add("x".repeat(290_000));
    const [{ claimId } = assert.fail()] = (await jobs.claim(NOW)).jobs;
    await jobs.fail(claimId, "no", { final: true });
  }
  await jobs.add("x".repeat(3_600_000));
  let runs = 0;
  jobs.work(() => void runs++, { onError: () => {} });
  await world.clock.advance(1_000);
  assert.equal(runs, 1);
});

for (const [rule, scope] of [
  ["QUE-21", "perKey"],
  ["QUE-121", "perTenant"],
] as const)
  test(`[${rule}] a backlog starts at most 6% slower than ${scope}.rate`, async () => {
    for (const [rate, periodMs] of [
      ["2/s", 1_000],
      ["2/3s", 3_000],
    ] as const) {
      await using world = await virtual();
      const jobs = world.q.queue("jobs", { key: () => "k", tenant: () => "t", [scope]: { rate } });
      await jobs.addMany(upTo(41).map((payload) => ({ payload })));
      const starts: number[] = [];
      jobs.work(() => void starts.push(world.clock.elapsedMs));
      await world.clock.advance((20 * periodMs) / 0.94);
      assert.equal(starts.length, 41, rate);
      assert.ok(starts.every((atMs, at) => atMs - (starts[at - 2] ?? -Infinity) >= periodMs));
    }
  });
