/** Tests what a change of the stored policy does to the work and the callers that exist. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { ranges } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import { prefixEnd } from "../../../../src/mechanisms/kit/name.ts";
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
