/** Tests the deletion of a queue under traffic, with faults, and in flows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { queue } from "../../../../src/mechanisms/assignment/queue/queue.ts";
import type { Quorate } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { observed } from "../../handlers/observed.ts";
import { gate, HOUR_MS } from "./fixture.ts";
import { checkQueue } from "./invariants.ts";

const TOMBSTONE = "q/a/nb";
const allKeysOf = async (q: Quorate): Promise<string[]> =>
  (await q.kv.range({ prefix: "q/a/" })).entries.map(({ key }) => key);
const keysOf = async (q: Quorate): Promise<string[]> =>
  (await allKeysOf(q)).filter((key) => key !== TOMBSTONE);
const payloadsOf = async (q: Quorate, name: string): Promise<unknown[]> =>
  (await take(q.queue(name).list())).map(({ payload }) => payload);

/** Gives the queue `a` a job in each state, a parent in `above`, and children in `below`. */
async function fill(q: Quorate): Promise<void> {
  const jobs = q.queue("a", { maxWaiting: 20, keepResultMs: HOUR_MS });
  for (const at of upTo(6))
    await jobs.add(at, {
      id: `${at}`,
      key: `${at % 4}`,
      tenant: `${at % 2}`,
    });
  const [done, failed] = (await jobs.claim({ limit: 3 })).jobs;
  await jobs.complete(done?.claimId ?? "");
  await jobs.fail(failed?.claimId ?? "", "no", { final: true });
  await jobs.cancel("5");
  await jobs.pause({ tenant: "0" });
  await jobs.override({ concurrency: 9 });
  await jobs.add("later", { delayMs: HOUR_MS });
  const children = upTo(10).map((payload) => ({ queue: "below", payload }));
  await q.queue("above").add("root", { children: [{ queue: "a", payload: 0, children }] });
}

test("[QUE-114] a deletion that stops after any request leaves a valid queue, and the next call ends it", async () => {
  for (let [stopAt, isDone] = [1, false]; !isDone; stopAt++) {
    await using world = await virtual();
    const [{ q }, { on, state }] = [world, observed(world.q)];
    await fill(q);
    let left = stopAt;
    state.around = (_args, call) => ((state.isAway = --left <= 0), call());
    isDone = await queue(on, "a")
      .delete()
      .then(
        () => true,
        ({ outcome }) => (assert.equal(outcome, "indefinite"), false),
      );
    for (const name of ["a", "above", "below"]) await checkQueue(q, name);
    if (!isDone) {
      assert.match((await q.queue("a").explain()).trouble ?? "", /partly deleted/);
      assert.deepEqual(await q.queue("a").delete(), { ok: true });
    }
    assert.deepEqual([await keysOf(q), await payloadsOf(q, "below")], [[], []]);
    await world.clock.advance(2 * HOUR_MS);
    assert.deepEqual(await keysOf(q), []);
    assert.match((await q.queue("above").get("#1"))?.error ?? "", /of a was cancelled/);
  }
});

test("[QUE-113] a job that is added after any request of a deletion stays, and can start", async () => {
  for (let [addAt, left] = [1, 0]; left <= 0; addAt++) {
    await using world = await virtual();
    const [{ q }, { on, state }] = [world, observed(world.q)];
    await fill(q);
    left = addAt;
    const add = () => q.queue("a").add("new", { key: "2", tenant: "0" });
    state.around = (_args, call) => call().finally(() => --left === 0 && add());
    await queue(on, "a").delete();
    if (left > 0) await add();
    await checkQueue(q, "a");
    assert.deepEqual(await payloadsOf(q, "a"), ["new"]);
    assert.equal((await q.queue("a").explain()).override, undefined);
    assert.equal((await q.queue("a").claim({ waitMs: 0 })).jobs.length, 1);
  }
});

test("[QUE-112] two callers delete a large queue with damaged records", async () => {
  await using world = await virtual();
  const [{ q }, size] = [world, 300 * Number(process.env["QUORATE_EFFORT"] ?? 1)];
  await q.queue("a").addMany(upTo(size).map((payload) => ({ payload, tenant: `${payload % 7}` })));
  for (const key of ["ja1", "jzzzz", "m?", "c?", "n", "?"]) await q.kv.put(`q/a/${key}`, "{");
  await Promise.all([q.queue("a").delete(), q.queue("a").delete()]);
  assert.deepEqual(await keysOf(q), []);
});

test("[QUE-113] a hung handler's late success does not end the new job with its number", async () => {
  await using world = await virtual();
  const [jobs, { opened, open }] = [world.q.queue("a", { keepResultMs: HOUR_MS }), gate()];
  const effectKeys = new Set<string>();
  jobs.work(({ payload, effectKey }) => (effectKeys.add(effectKey), opened.then(() => payload)), {
    concurrency: 2,
  });
  await jobs.add("old");
  await world.clock.advance(0);
  const following = assert.rejects(take(jobs.follow("#1")), { code: "CANCELLED" });
  await world.clock.advance(0);
  await jobs.delete();
  await world.q.kv.delete(TOMBSTONE);
  assert.equal((await jobs.add("new")).id, "#1");
  await world.clock.advance(5_000);
  open();
  await world.clock.advance(1_000);
  assert.deepEqual([await jobs.result("#1"), effectKeys.size], [{ ok: true, value: "new" }, 2]);
  await following;
});

test("[QUE-113] a rollback of the policy still works after a deletion under traffic", async () => {
  await using world = await virtual();
  const [{ q, clock }, { on, state }, stop] = [world, observed(world.q), new AbortController()];
  await q.queue("a", { concurrency: 1 }).add(1);
  q.queue("a", { concurrency: 2 }).work(() => clock.sleep(2_000), { signal: stop.signal });
  await clock.advance(100);
  state.around = (_args, call) => call().finally(() => q.queue("a").add(2));
  await queue(on, "a").delete();
  q.queue("a", { concurrency: 1 }).work(() => {});
  await clock.advance(60_000);
  assert.equal((await q.queue("a").explain()).policy?.concurrency, 2);
  stop.abort();
  await clock.advance(60_000);
  assert.equal((await q.queue("a").explain()).policy?.concurrency, 1);
});

test("[QUE-129] a deleted queue is not listed, and its last key expires an hour after its last deletion", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  for (const number of ["#1", "#2"]) {
    assert.equal((await q.queue("a").add(0)).id, number);
    await q.queue("a").delete();
    await clock.advance(0.9 * HOUR_MS);
    assert.deepEqual(await allKeysOf(q), [TOMBSTONE]);
    assert.deepEqual([await take(q.list()), await q.explain("a")], [[], []]);
  }
  await clock.advance(0.2 * HOUR_MS);
  assert.deepEqual(await allKeysOf(q), []);
});

test("[QUE-129] deleted queues do not keep a search from reaching a queue", async () => {
  await using world = await virtual();
  const { q } = world;
  await Promise.all(
    upTo(1_001).map((at) =>
      q
        .queue(["a", at])
        .add(0)
        .then(() => q.queue(["a", at]).delete()),
    ),
  );
  await q.queue("mail").add(0, { id: "order" });
  assert.equal((await q.find("order")).items.length, 1);
});

test("[QUE-130] each attempt, each release and the end of a backoff give a job a new etag", async () => {
  await using world = await virtual();
  const [jobs, seen] = [world.q.queue("a"), new Set<string | undefined>()];
  const claim = async (): Promise<string> => (await jobs.claim()).jobs[0]?.claimId ?? "";
  const changes = async <T>(change: Promise<T>): Promise<T> => {
    const result = await change;
    for (const ifMatch of seen) {
      const reply = await jobs.cancel("x", { ifMatch });
      assert.equal(reply.ok || reply.reason, "changed");
    }
    seen.add((await jobs.get("x"))?.etag);
    await world.clock.advance(5);
    return result;
  };
  await changes(jobs.add(1, { id: "x" }));
  await changes(jobs.release(await changes(claim())));
  await changes(jobs.fail(await changes(claim()), "no"));
  await changes(jobs.retry("x"));
  await changes(claim());
  assert.equal((await jobs.cancel("x", { ifMatch: [...seen].at(-1) })).ok, true);
});

test("[QUE-115] delete refuses a job's id, also one that is undefined", async () => {
  await using world = await virtual();
  await world.q.queue("a").add(1);
  await world.q.outbox("a").publish(1);
  for (const handle of [world.q.queue("a"), world.q.outbox("a")]) {
    for (const id of [undefined, null, "", "#1", 1, [], { id: undefined }])
      await assert.rejects(handle.delete(id as never), { code: "INVALID" });
    assert.equal((await handle.explain()).ready, 1);
  }
});

test("[QUE-113] a cancelled parent does not stop the child of a deleted job with its number", async () => {
  await using world = await virtual();
  const [jobs, below] = [world.q.queue("a"), world.q.queue("below")];
  const child = { queue: "below", onFailure: "start-parent" } as const;
  await jobs.add("old", { children: [child, child] });
  await below.cancel("#1");
  await jobs.complete((await jobs.claim()).jobs[0]?.claimId ?? "");
  await jobs.delete();
  await world.clock.advance(2 * HOUR_MS);
  await jobs.add("new", { children: upTo(100).map((payload) => ({ payload })) });
  await jobs.cancel("#1");
  assert.equal((await below.claim({ waitMs: 0 })).jobs.length, 1);
});

/** Deletes the queue `a`, and calls `meanwhile` after the first step. */
function deleteWith(q: Quorate, meanwhile: () => Promise<unknown>): Promise<unknown> {
  const { on, state } = observed(q);
  let once: Promise<unknown> | undefined;
  state.around = (_args, call) => call().finally(() => (once ??= meanwhile()));
  return queue(on, "a").delete();
}

test("[QUE-113] the slower of two deletions spares the jobs that follow the faster one", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("a");
  await jobs.add("old");
  await deleteWith(world.q, () => jobs.delete().then(() => jobs.add("new")));
  assert.deepEqual(await payloadsOf(world.q, "a"), ["new"]);
});

test("[QUE-114] resume stops a deletion that is under way", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("a");
  await jobs.add("old");
  const deleting = deleteWith(world.q, () => jobs.add("new").then(() => jobs.resume()));
  await assert.rejects(deleting, { code: "CANCELLED", outcome: "indefinite" });
  assert.deepEqual(await payloadsOf(world.q, "a"), ["old", "new"]);
});

test("[QUE-113] a pause, a policy or an override that is set during a deletion stays", async () => {
  await using world = await virtual();
  const [jobs, limits] = [world.q.queue("a"), { concurrency: 3 }];
  for (const [change, field, value] of [
    [() => jobs.pause(), "paused", true],
    [() => jobs.pause({ tenant: "0" }), "pausedTenants", ["0"]],
    [() => jobs.setPolicy(limits), "policy", limits],
    [() => jobs.override(limits), "override", limits],
  ] as const) {
    await fill(world.q);
    await deleteWith(world.q, change);
    const explained = await jobs.explain();
    assert.deepEqual([explained[field], explained.trouble], [value, undefined]);
    await checkQueue(world.q, "a");
    await jobs.delete();
    assert.deepEqual(await keysOf(world.q), []);
  }
});

test("[QUE-113] a deletion during a deployment keeps the order of the definitions", async () => {
  await using world = await virtual();
  const claim = (concurrency: number) => world.q.queue("a", { concurrency }).claim({ waitMs: 0 });
  for (const concurrency of [50, 2]) await claim(concurrency);
  await world.q.queue("a").delete();
  for (const concurrency of [2, 50]) await claim(concurrency);
  assert.equal((await world.q.queue("a").explain()).policy?.concurrency, 2);
});

test("[QUE-124] a call for one tenant that spans a deletion reaches no new job with a listed number", async () => {
  await using world = await virtual();
  const [jobs, { on, state }] = [world.q.queue("a"), observed(world.q)];
  const add = (tenant: string) =>
    jobs.addMany(upTo(5).map((payload) => ({ payload, tenant, delayMs: HOUR_MS })));
  await add("old");
  const listing = jobs.list({ tenant: "old", state: "delayed" });
  await listing.next();
  let once: Promise<unknown> | undefined;
  const forget = () => jobs.delete().then(() => world.q.kv.delete(TOMBSTONE));
  state.around = (_args, call) => (once ??= forget().then(() => add("new"))).then(call);
  assert.equal(await queue(on, "a").cancelAll("delayed", { tenant: "old" }), 0);
  for await (const job of listing) assert.equal(job.tenant, "old");
});

test("[QUE-114] after a stopped deletion, the override that it has cleared holds no tenant", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("a", { tenant: () => "acme" });
  await jobs.addMany(upTo(3).map((payload) => ({ payload })));
  await jobs.override({ perTenant: { rate: "1/h" } });
  jobs.work(() => {});
  await world.clock.advance(1_000);
  const deleting = deleteWith(world.q, () => jobs.resume());
  await assert.rejects(deleting, { code: "CANCELLED" });
  await world.clock.advance(1_000);
  const { override, ready } = await jobs.explain();
  assert.deepEqual([override, ready], [undefined, 0]);
});

test("[QUE-113] no worker waits out the rate of an override that a deletion has cleared", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("a");
  await jobs.addMany(upTo(3).map((payload) => ({ payload })));
  await jobs.override({ rate: "1/h" });
  jobs.work(() => {});
  await world.clock.advance(1_000);
  await deleteWith(world.q, () => jobs.add("later", { delayMs: HOUR_MS }));
  await jobs.add("now");
  await world.clock.advance(1_000);
  assert.deepEqual(await payloadsOf(world.q, "a"), ["later"]);
});

for (const state of ["ready", "running"])
  test(`[QUE-113] a job that is added during a deletion stays if a ${state} job had its id`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("a");
    await jobs.add("old", { id: "x" });
    if (state === "running") await jobs.claim();
    await deleteWith(world.q, () => jobs.add("new", { id: "x" }));
    await checkQueue(world.q, "a");
    assert.deepEqual(await payloadsOf(world.q, "a"), ["new"]);
    assert.equal((await jobs.claim({ waitMs: 0 })).jobs[0]?.id, "x");
  });
