/** Tests what a change of the stored policy does to the work and the callers that exist. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { utf8 } from "../../../../src/base/bytes.ts";
import { ranges } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import { prefixEnd } from "../../../../src/mechanisms/kit/values/name.ts";
import { define, type Quorate, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/virtual.ts";
import { upTo } from "../../../support/shorthands.ts";

const run = (): void => {};

/** Each starts a worker whose definition has one option, or none. */
const PODS = {
  queue: (q: Quorate, hasOption: boolean, signal?: AbortSignal) => {
    const handle = q.queue(define.queue("x", hasOption ? { key: String } : undefined));
    handle.work(run, { signal });
    return { handle, add: () => handle.add(0) };
  },
  outbox: (q: Quorate, hasOption: boolean, signal?: AbortSignal) => {
    const handle = q.outbox(define.outbox("x", hasOption ? { key: String } : undefined));
    handle.relay(run, { signal });
    return { handle, add: () => handle.publish(0) };
  },
  saga: (q: Quorate, hasOption: boolean, signal?: AbortSignal) => {
    const Saga = define.saga("x", hasOption ? { tenant: String } : undefined);
    const handle = q.saga(Saga);
    handle.work(steps(Saga).step("a", { run }), { signal });
    return { handle, add: () => handle.start(0) };
  },
};

for (const [kind, pod] of Object.entries(PODS))
  for (const adds of [true, false])
    test(`[POL-3] a release ${adds ? "adds the first" : "removes the last"} option, and is rolled back (${kind})`, async () => {
      await using world = await virtual();
      const [{ q, clock }, stop] = [world, new AbortController()];
      const old = pod(q, !adds);
      const assertOption = async (isStored: boolean): Promise<void> => {
        await clock.advance(100);
        await old.add();
        assert.equal(Object.keys((await old.handle.explain()).policy ?? {}).length > 0, isStored);
      };
      await assertOption(!adds);
      const next = pod(q, adds, stop.signal);
      await next.add();
      await assertOption(adds);
      stop.abort();
      await assertOption(!adds);
    });

test("[POL-1] a producer without options leaves the policy to one that has some", async () => {
  await using world = await virtual();
  for (const options of [{}, { concurrency: 2 }, {}])
    await world.q.queue(define.queue("x", options)).add(0);
  assert.deepEqual((await world.q.queue("x").explain()).policy, { concurrency: 2 });
  assert.throws(() => define.queue("x", { retry: [] as never }), { code: "INVALID" });
});

for (const of of ["queue", "perTenant", "perKey"])
  test(`[POL-9] a rate with another period stops no job, and the earlier count stays (${of})`, async () => {
    await using world = await virtual();
    const [{ clock }, jobs] = [world, world.q.queue("x")];
    let started = 0;
    jobs.work(() => void started++);
    const set = (rate: "20/4min" | "1/10s") =>
      jobs.setPolicy(of === "queue" ? { rate } : { key: true, tenant: true, [of]: { rate } });
    const addAndWait = async (): Promise<number> => {
      await jobs.add(0, { key: "a", tenant: "a" });
      await clock.advance(11_000);
      return started;
    };
    await set("20/4min");
    for (const _ of upTo(20)) await addAndWait();
    await set("1/10s");
    assert.equal(await addAndWait(), 21);
    await set("20/4min");
    const { id } = await jobs.add(0, { key: "a", tenant: "a" });
    await clock.advance(1_000);
    assert.equal(started, 21);
    await jobs.cancel(id);
    await set("1/10s");
    for (const at of upTo(6)) assert.equal(await addAndWait(), 22 + at);
  });

for (const [before, after, expected] of [
  ["1/10s", "100/10s", 10],
  ["1/10s", undefined, 10],
  [undefined, "1/10s", 3],
] as const)
  test(`[POL-9] waiting jobs get the new rate of their key (${before} to ${after})`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("x");
    await jobs.setPolicy({ key: true, perKey: { rate: before } });
    await jobs.addMany(upTo(10).map((payload) => ({ payload, key: "a" })));
    let started = 0;
    jobs.work(() => (started++, world.clock.sleep(200)));
    await world.clock.advance(100);
    await jobs.setPolicy({ key: true, perKey: { rate: after } });
    await world.clock.advance(15_000);
    assert.equal(started, expected);
  });

test("[POL-10] the jobs of a producer that is deployed before its workers get its rate for each key", async () => {
  await using world = await virtual();
  let started = 0;
  world.q.queue("x", { key: String }).work(() => void started++);
  await world.clock.advance(100);
  for (const _ of upTo(3))
    await world.q.queue("x", { key: String, perKey: { rate: "1/h" } }).add(0);
  await world.clock.advance(1_000);
  assert.equal(started, 1);
});

test("[POL-8] a claim by id keeps its length when the policy gets a shorter one", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("x", { claimMs: 60_000 });
  await jobs.add(0);
  const claimId = (await jobs.claim()).jobs[0]?.claimId ?? "";
  await jobs.setPolicy({ claimMs: 10_000 });
  for (const _ of upTo(5)) {
    await world.clock.advance(20_000);
    assert.equal((await jobs.extend(claimId)).ok, true);
  }
});

test("[POL-2] a full queue does not refuse a new schedule", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("x", { maxWaiting: 1 });
  await jobs.add(0);
  await world.q.schedule("soon", { delayMs: 100 }).addTo("x", 1);
  await world.clock.advance(1_000);
  assert.equal((await jobs.explain()).ready, 2);
});

for (const part of ["key", "tenant"])
  test(`[POL-2] addMany adds nothing if a job of a later page has no ${part}`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("x");
    await jobs.setPolicy({ [part]: true });
    const list = [...upTo(200).map((payload) => ({ payload, [part]: "a" })), { payload: 0 }];
    await assert.rejects(jobs.addMany(list), { code: "INVALID", outcome: "definite" });
    assert.equal((await jobs.explain()).added, 0);
  });

for (const how of ["work", "claim"])
  test(`[POL-4] a damaged record of a worker does not block a rollback (${how})`, async () => {
    await using world = await virtual();
    const [{ q, clock }, next] = [world, await world.another("next")];
    const [old, jobs] = [q.queue("x", { concurrency: 1 }), next.q.queue("x", { concurrency: 2 })];
    old.work(run);
    await clock.advance(100);
    if (how === "work") jobs.work(run);
    else await jobs.claim({ waitMs: 0 });
    await clock.advance(100);
    const [{ keyspace }, key] = [q.commitment, utf8(`q/x/${ranges.workers}`)];
    for (const kv of (await keyspace.call({ kind: "range", key, end: prefixEnd(key) })).kvs)
      await keyspace.call({ kind: "put", key: kv.key, value: utf8("damaged") });
    if (how === "claim") await jobs.claim({ waitMs: 0 });
    next.kill();
    await clock.advance(180_000);
    assert.deepEqual((await old.explain()).policy, { concurrency: 1 });
  });

test("[POL-2] a name with a schema is a definition, so a later key does not refuse it", async () => {
  await using world = await virtual();
  await world.q.queue("x", { key: String }).add(0);
  assert.equal((await world.q.queue("x", { payload: z.number() }).add(1)).ok, true);
});

test("[POL-10] a producer that is deployed before its workers gives its jobs its own options", async () => {
  await using world = await virtual();
  const [{ q, clock }, attempts] = [world, [] as number[]];
  const old = q.queue("x", { retry: { attempts: 7 } });
  const next = q.queue("x", { retry: { attempts: 1 }, keepResultMs: 60_000 });
  old.work((job) => attempts.push(job.maxAttempts));
  await clock.advance(100);
  for (const jobs of [next, old, q.queue("x", { retry: { minMs: 1 } })]) await jobs.add(0);
  await old.setPolicy({ retry: { attempts: 3 } });
  await next.add(0);
  await clock.advance(100);
  assert.deepEqual([attempts, await next.result("#1")], [[1, 7, 7, 3], { ok: true, value: 1 }]);
});

test("[POL-11] a caller of claim does not replace the policy of a running worker", async () => {
  await using world = await virtual();
  const [{ q, clock }, jobs] = [world, world.q.queue("x", { rate: "2/min" })];
  jobs.work(() => clock.sleep(1_000));
  await jobs.addMany(upTo(5).map((payload) => ({ payload })));
  await clock.advance(100);
  const claimed = (await q.queue("x", { claimMs: 60_000 }).claim({ limit: 5 })).jobs;
  const seconds = claimed.map((job) => Math.round((+job.expiresAt - +clock.now()) / 1_000));
  await clock.advance(1_000);
  assert.deepEqual([seconds, (await jobs.explain()).policy], [[60], { rate: "2/min" }]);
});

test("[POL-6] many calls of setPolicy do not make a known definition new", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("x", { concurrency: 100 });
  await jobs.add(0);
  for (const n of upTo(9)) await jobs.setPolicy({ concurrency: n + 1 });
  await jobs.claim();
  assert.deepEqual((await jobs.explain()).policy, { concurrency: 9 });
});

for (const of of ["queue", "perTenant"])
  test(`[POL-9] the starts under an override count against the rate of the policy (${of})`, async () => {
    await using world = await virtual();
    const limits = (rate: "10/h" | "1/s") => (of === "queue" ? { rate } : { perTenant: { rate } });
    const jobs = world.q.queue("x", { tenant: () => "a", ...limits("10/h") });
    await jobs.addMany(upTo(20).map((payload) => ({ payload })));
    await jobs.override(limits("1/s"));
    jobs.work(run);
    await world.clock.advance(3_000);
    assert.equal((await jobs.explain()).ready, 17);
    await jobs.clearOverride();
    await world.clock.advance(3_000);
    assert.equal((await jobs.explain()).ready, 10);
  });

test("[POL-7] an override of perTenant frees held tenants, and keeps the limits that it does not name", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("x", { tenant: String, perTenant: { concurrency: 2, maxWaiting: 5 } });
  const runningAfter = async (change: Promise<unknown>): Promise<number> => {
    await change;
    await world.clock.advance(100);
    await jobs.claim({ limit: 10, waitMs: 0 });
    return (await jobs.explain()).running;
  };
  await jobs.addMany(upTo(10).map((n) => ({ payload: n % 2 })));
  await jobs.override({ perTenant: { concurrency: 1 } });
  await assert.rejects(jobs.add(0), { code: "OVERLOADED" });
  assert.equal(await runningAfter(jobs.override({ perTenant: { rate: "50/s" } })), 2);
  assert.equal(await runningAfter(jobs.clearOverride()), 4);
  assert.equal(await runningAfter(jobs.override({ perTenant: { concurrency: 3 } })), 6);
  for (const perTenant of [{}, { concurrency: 0 }, { concurrency: 1, maxWaiting: 1 }])
    await assert.rejects(jobs.override({ perTenant }), { code: "INVALID" });
  await assert.rejects(world.q.outbox("x").override({ perTenant: { concurrency: 1 } }), {
    code: "INVALID",
  });
});

test("[POL-1] a job that was added before any policy gets that of its first worker", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  const { id } = await q.queue("x").add(0);
  let runs = 0;
  const fail = (): never => assert.fail(`run ${++runs}`);
  q.queue(define.queue("x", { retry: { attempts: 1 } })).work(fail, { onError: () => {} });
  await clock.advance(60_000);
  assert.deepEqual([runs, (await q.queue("x").get(id))?.state], [1, "failed"]);
});
