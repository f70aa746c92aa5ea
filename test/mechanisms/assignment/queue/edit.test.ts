/** The limits of `retry` with a new payload. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MASK, unmask } from "../../../../src/mechanisms/kit/values/mask.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { fill, withSmallStore } from "../../../store/capacity/small-store.ts";
import { HOUR_MS } from "./fixture.ts";
import { checkQueue } from "./invariants.ts";

test("[HIS-62] only the handler gets the new payload, and not the listener", async () => {
  await using world = await virtual({ strict: true });
  const hooks = world.q.outbox<string>("hooks");
  await hooks.publish("old", { id: "a" });
  await hooks.fail((await hooks.claim()).messages[0]?.claimId ?? "", "no", { final: true });
  await hooks.retry("a", { payload: "new" });
  const seen: string[] = [];
  hooks.relay(({ payload }) => void seen.push(`sent ${payload}`), {
    onError: (_, { payload }) => void seen.push(`failed ${payload}`),
  });
  await world.clock.advance(1_000);
  assert.deepEqual(seen, ["sent new"]);
});

for (const way of ["an edit", "a replacement", "a new job with its id", "a new queue"])
  test(`[HIS-62] a handler that has lost its claim cannot end the payload of ${way}`, async () => {
    await using world = await virtual();
    const [{ clock }, other] = [world, await world.another("p")];
    const jobs = world.q.queue("j", { keepResultMs: HOUR_MS, claimMs: 10_000 });
    other.q
      .queue("j")
      .work(({ payload }) => other.sleep(60_000).then(() => payload), { concurrency: 2 });
    await jobs.add("old", { id: "x" });
    await clock.advance(100);
    other.pause(20_000);
    await clock.advance(15_000);
    await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "no", { final: true });
    if (way === "a new job with its id") await jobs.deleteJob("x");
    if (way === "a new queue") await jobs.delete();
    if (way === "an edit") await jobs.retry("x", { payload: "new" });
    else await jobs.add("new", { id: "x", replace: way === "a replacement" });
    await clock.advance(90_000);
    assert.equal((await jobs.get("x"))?.result, "new");
  });

test("[HIS-62] an edit without the definition keeps the key and tenant, or their absence", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j");
  await jobs.add(1, { delayMs: HOUR_MS });
  await jobs.setPolicy({ key: true, tenant: true });
  await jobs.add(1, { delayMs: HOUR_MS, key: "k", tenant: "t" });
  const edit = async (id: string): Promise<unknown> => {
    await jobs.retry(id, { payload: 2 });
    const { payload, key, tenant } = (await jobs.get(id)) ?? {};
    return [payload, key, tenant];
  };
  assert.deepEqual(await edit("#1"), [2, undefined, undefined]);
  assert.deepEqual(await edit("#2"), [2, "k", "t"]);
});

test("[HIS-63] an edit obeys the size of a job, and the backlog of its new tenant", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("jobs", {
    tenant: (text) => text.charAt(0),
    perTenant: { maxWaiting: 1 },
  });
  for (const id of ["a", "b"]) await jobs.add(id, { id, delayMs: HOUR_MS });
  await assert.rejects(jobs.retry("a", { payload: "b" }), { code: "OVERLOADED" });
  await assert.rejects(jobs.retry("a", { payload: "a".repeat(3_700_000) }), /payload has 3.7 MB/);
  assert.deepEqual(await jobs.retry("a", { payload: "a2" }), { ok: true });
});

test("[HIS-63] a full store takes a correction, but no payload that is much larger", () =>
  withSmallStore(200_000, async ({ connect }) => {
    const jobs = (await connect()).q.queue("jobs");
    await fill(() => jobs.add("x".repeat(2_000), { delayMs: HOUR_MS }));
    await fill(() => jobs.add(0));
    await assert.rejects(jobs.retry("#1", { payload: "y".repeat(5_000) }), { code: "QUOTA" });
    assert.deepEqual(await jobs.retry("#1", { payload: "y".repeat(3_000) }), { ok: true });
  }));

test("[WRK-14] a full store retries all its failed jobs, although no listener has had them", () =>
  withSmallStore(200_000, async ({ connect }) => {
    const jobs = (await connect()).q.queue("jobs");
    const { length } = await fill(() => jobs.add("x".repeat(10_000)), 1);
    for (const { claimId } of (await jobs.claim({ limit: length })).jobs)
      await jobs.fail(claimId, "no", { final: true });
    assert.equal(await jobs.retryAll(), length);
  }));

test("[HIS-63] a full store corrects all its failed jobs, although no listener has had them", () =>
  withSmallStore(200_000, async ({ connect }) => {
    const jobs = (await connect()).q.queue("jobs");
    const { length } = await fill(() => jobs.add("x".repeat(10_000)), 1);
    const claimed = (await jobs.claim({ limit: length })).jobs;
    for (const { claimId } of claimed) await jobs.fail(claimId, "no", { final: true });
    for (const { id } of claimed)
      assert.deepEqual(await jobs.retry(id, { payload: "y".repeat(10_000) }), { ok: true });
  }));

test("[HIS-64] a mask gets its stored value back, unless its place may have changed", () => {
  const stored = [
    { to: "a", card: 1 },
    { to: "b", card: null },
  ];
  const edit = (...names: string[]) =>
    unmask(
      names.map((to) => ({ to, card: MASK })),
      stored,
    );
  assert.deepEqual(edit("a", "c"), [stored[0], { to: "c", card: null }]);
  for (const names of [["b", "a"], ["b"], ["a", "b", "c"]])
    assert.throws(() => edit(...names), { code: "INVALID" });
  assert.throws(() => unmask({ constructor: MASK }, {}), { code: "INVALID" });
  assert.deepEqual(unmask({ card: MASK, to: [3] }, { card: 1, to: [1, 2] }), { card: 1, to: [3] });
});

test("[QUE-8] a large edit of a delayed job that then waits for its key is stored once", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { key: () => "k" });
  await jobs.add("first");
  const { id } = await jobs.add("delayed", { delayMs: 60_000 });
  await jobs.add("later");
  const payload = "x".repeat(2_000);
  assert.ok((await jobs.retry(id, { payload })).ok);
  await checkQueue(world.q, "j");
});
