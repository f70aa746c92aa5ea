/**
 * Tests flows (trees of parent and child jobs) that are large, deep, invalid or only partly added.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import { lostReply, wrapped } from "../../../support/wrapped.ts";
import { queueSteps } from "../../../../src/mechanisms/assignment/queue/procedures.ts";
import {
  type ChildJob,
  define,
  type QueueHandle,
  type Quorate,
} from "../../../../src/sdk/index.ts";
import { queue } from "../../../../src/mechanisms/assignment/queue/queue.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { checkQueue } from "./invariants.ts";

const children = Array.from({ length: 140 }, (_, payload) => ({ payload }));

/** Returns a queue whose requests from the second to `last` call `instead`, and never reach the backend. */
function interruptedQueue(q: Quorate, instead: () => Promise<never>, last = 2): QueueHandle {
  let calls = 0;
  const on = wrapped(q, (inner) => ({
    run: (...all) => (++calls >= 2 && calls <= last ? instead() : inner.run(...all)),
  }));
  return queue(on, "flow");
}

function chain(depth: number): ChildJob[] {
  return depth === 0 ? [] : [{ children: chain(depth - 1) }];
}

test("[QUE-44] if the producer hangs after sending part of a job tree, the parent job fails without running", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("flow");
  const timeOut = () => clock.sleep(10_000).then(() => Promise.reject(lostReply()));
  const silent = interruptedQueue(q, timeOut, Infinity);
  const adding = assert.rejects(silent.add("parent", { id: "it", children }), {
    outcome: "indefinite",
  });
  let started = 0;
  jobs.work(() => void started++, { concurrency: 64 });
  await clock.advance(29_000);
  assert.equal((await jobs.get("it"))?.state, "blocked");
  const repeated = jobs.add("parent", { id: "it", children });
  await assert.rejects(repeated, { code: "CONTENTION", outcome: "definite" });
  // A single job may come from a user's transaction, where nobody could try again.
  assert.equal((await jobs.add("single", { id: "it" })).duplicate, true);
  await clock.advance(2_000);
  await adding;
  assert.match((await jobs.get("it"))?.error ?? "", /stopped before the last job/);
  assert.ok(started > 0 && started < children.length);
  assert.equal((await jobs.retry("it")).ok, false);
  assert.ok(!(await jobs.add("again", { id: "it" })).duplicate);
});

test("[QUE-44] if add() fails after sending part of a job tree, the error is indefinite and the jobs are cancelled", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const error = fail("ABORTED", { object: "test", what: "stops", remedy: "", outcome: "definite" });
  const adding = interruptedQueue(q, () => Promise.reject(error)).add("parent", { children });
  await assert.rejects(adding, { code: "ABORTED", outcome: "indefinite" });
  await clock.advance(10_000);
  assert.equal((await q.queue("flow").list().next()).done, true);
});

test("[QUE-44] a flow is added although its root and its first child fit into no transaction together", async () => {
  await using world = await virtual();
  const [jobs, payload] = [world.q.queue("flow"), "x".repeat(2_200_000)];
  await jobs.add(payload, { children: [{ payload }, {}] });
  const { blocked, ready } = await jobs.explain();
  assert.deepEqual([blocked, ready], [1, 2]);
});

test("[QUE-41] a failure propagates up through 100 levels of parents", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("deep");
  await jobs.add("root", { children: chain(100) });
  await jobs.cancel("#101");
  await world.clock.advance(30_000);
  assert.equal((await jobs.explain()).failed, 100);
});

test("[QUE-42] a job with a forged parent reference cannot affect that parent", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await q.queue("victim").add("parent", { children: [{}] });
  const job = { retry: { attempts: 1 }, parent: { prefix: "q/victim/", name: "a1", index: 0 } };
  await q.commitment.keyspace.run(queueSteps, [
    { do: "add", prefix: "q/forger/", job, delayMs: 0 },
  ]);
  assert.equal((await q.queue("forger").cancel("#1")).ok, true);
  await clock.advance(1_000);
  assert.equal((await q.queue("victim").get("#1"))?.state, "blocked");
});

test("[QUE-27] add() rejects the whole job tree if one child is invalid", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("invalid");
  const wrong = [null, { data: 1 }, { onFailure: "skip" }, { queue: "" }, { payload: 1n }];
  for (const last of [...wrong, { children: {} }, { children: chain(100) }])
    await assert.rejects(jobs.add(1, { children: [...children, last as ChildJob] }), {
      code: "INVALID",
    });
  await assert.rejects(jobs.add(1, { children, id: "it", replace: true }), { code: "INVALID" });
  assert.equal((await jobs.list().next()).done, true);
});

test("retrying a parent with a cancelled child is refused with advice to add the flow again", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("flow");
  await jobs.add("parent", { children: [{}] });
  await jobs.cancel("#2");
  await world.clock.advance(1_000);
  const retried = await jobs.retry("#1");
  assert.match(retried.ok ? "" : retried.why, /cancelled.*add the flow again/);
});

for (const tenant of ["t", undefined])
  test(`[QUE-42] retryAll ${tenant ? "with" : "without"} a tenant makes a parent wait for its failed child`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("flow", { tenant: () => "t", retry: { attempts: 1 } });
    const failNext = async (): Promise<unknown> =>
      await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "down");
    await jobs.add("parent", { children: [{ onFailure: "ignore" }] });
    await failNext();
    await failNext();
    // The child now has both the higher number and the later failure.
    await world.clock.advance(10);
    await jobs.retry("#2");
    await failNext();
    const counts: number[] = [];
    const onProgress = (count: number): void => void counts.push(count);
    assert.equal(await jobs.retryAll({ ...(tenant && { tenant }), onProgress }), 2);
    assert.deepEqual([(await jobs.get("#1"))?.state, counts.at(-1)], ["blocked", 2]);
  });

for (const [method, state] of [
  ["deleteJob", "ready"],
  ["cancelAll", "ready"],
  ["cancel", undefined],
] as const)
  test(`[QUE-43] ${method} of a failed parent ${state ? "spares" : "cancels"} its other children`, async () => {
    await using world = await virtual({ strict: true });
    const jobs = world.q.queue("flow");
    await jobs.add("parent", { children: [{}, {}] });
    await jobs.cancel("#2");
    await world.clock.advance(1_000);
    await (method === "cancelAll" ? jobs.cancelAll("failed") : jobs[method]("#1"));
    await world.clock.advance(1_000);
    assert.deepEqual([await jobs.get("#1"), (await jobs.get("#3"))?.state], [undefined, state]);
    await checkQueue(world.q, "flow");
  });

test("[QUE-43] no descendant is claimed after cancel has returned, however many there are", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("flow");
  await jobs.add("root", { children: [{ children }] });
  await jobs.cancel("#1");
  assert.deepEqual((await jobs.claim({ limit: 50, waitMs: 0 })).jobs, []);
  await world.clock.advance(10_000);
  assert.equal((await jobs.list().next()).done, true);
});

test("[QUE-43] no child is claimed while its cancelled parent still runs", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("flow");
  await jobs.add("root", { children: [{ onFailure: "start-parent" }, {}] });
  await jobs.cancel("#2");
  assert.equal((await jobs.claim({ waitMs: 0 })).jobs[0]?.payload, "root");
  await jobs.cancel("#1");
  assert.deepEqual((await jobs.claim({ waitMs: 0 })).jobs, []);
});

for (const keepMs of [0, 60_000])
  for (const end of ["complete", "fail"] as const)
    test(`[QUE-43] a cancellation passes parents that have ended by ${end}, and are kept for ${keepMs} ms`, async () => {
      await using world = await virtual({ strict: true });
      const jobs = world.q.queue("flow", { keepResultMs: keepMs, keepFailedMs: keepMs });
      const early = { onFailure: "start-parent" } as const;
      const middle = { ...early, children: [early, { delayMs: 1_000 }, { delayMs: 9_000 }] };
      await jobs.add("root", { delayMs: 9_000, children: [{ ...early, children: [middle] }] });
      await jobs.cancel("#4");
      for (const id of ["#3", "#2"]) {
        const [job = assert.fail()] = (await jobs.claim({ waitMs: 0 })).jobs;
        assert.equal(job.id, id);
        if (end === "complete") await jobs.complete(job.claimId);
        else await jobs.fail(job.claimId, "no", { final: true });
      }
      await world.clock.advance(2_000);
      assert.equal((await jobs.get("#5"))?.state, "ready");
      await jobs.cancel("#1");
      assert.deepEqual((await jobs.claim({ waitMs: 0 })).jobs, []);
      await world.clock.advance(1_000);
      assert.equal(await jobs.get("#6"), undefined);
      await checkQueue(world.q, "flow");
    });

test("[QUE-123] a flow of several pages is INVALID only if it exceeds a limit by itself", async () => {
  for (const [policy, code] of [
    [{ maxWaiting: 140 }, "INVALID"],
    [{ maxWaiting: 141 }, "OVERLOADED"],
    [{ perTenant: { maxWaiting: 139 } }, "INVALID"],
    [{ perTenant: { maxWaiting: 140 } }, "OVERLOADED"],
  ] as const) {
    await using world = await virtual();
    const jobs = world.q.queue("a flow/é", { ...policy, tenant: () => "a/é" });
    await jobs.add("earlier");
    const all = [...children, { queue: "other", tenant: "a/é" }];
    const adding = jobs.add("root", { tenant: "b", children: all });
    await assert.rejects(adding, { code, outcome: "definite" });
    assert.equal((await jobs.add("next")).id, "#2");
  }
});

test("[QUE-123] a flow is refused at once for a new queue of its last page, unless it is a duplicate", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("flow");
  const last = { queue: define.queue("small", { maxWaiting: 1 }) };
  const flow = { id: "it", children: [...children, last, last] };
  await assert.rejects(jobs.add("root", flow), { code: "INVALID", outcome: "definite" });
  assert.equal((await jobs.add("root", { id: "it" })).duplicate, false);
  assert.equal((await jobs.add("root", flow)).duplicate, true);
});

test("[QUE-123] a flow can have more queues than one request can check", async () => {
  await using world = await virtual();
  const refusal = fail("TOO_MANY_OPERATIONS", { object: "flow", what: "is large", remedy: "" });
  const on = wrapped(world.q, (inner) => ({
    run: (...all) =>
      JSON.stringify(all).split("q/other").length > 4 ? Promise.reject(refusal) : inner.run(...all),
  }));
  const flow = { children: Array.from("aabbccddeeffgg", (name) => ({ queue: `other-${name}` })) };
  await queue(on, "flow").add("root", flow);
  await world.q.queue("other-g", { maxWaiting: 1 }).setPolicy();
  await assert.rejects(queue(on, "flow").add("root", flow), { code: "INVALID" });
  for (const name of "ag") assert.equal((await world.q.queue(`other-${name}`).explain()).ready, 2);
});

test("[QUE-72] neither add nor an edit gives a flow a job with too many items", async () => {
  await using world = await virtual();
  const [jobs, payload] = [world.q.queue("flow"), Array.from({ length: 220_000 }, () => [])];
  const refusal = { code: "TOO_LARGE", outcome: "definite" };
  await assert.rejects(jobs.add(payload, { children }), refusal);
  await assert.rejects(jobs.add(0, { children: [...children, { payload }] }), refusal);
  await jobs.add(0, { children: [{ delayMs: 1_000 }] });
  await assert.rejects(jobs.retry("#2", { payload }), refusal);
});

test("[QUE-123] a flow that was admitted is completed although other jobs take its room", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("flow", { maxWaiting: 141 });
  await jobs.setPolicy();
  let calls = 0;
  const on = wrapped(world.q, (inner) => ({
    run: async (...all) => {
      if (++calls === 2) await jobs.add("between two pages");
      return await inner.run(...all);
    },
  }));
  await queue(on, "flow").add("root", { children });
  assert.equal((await jobs.explain()).ready, 141);
  await assert.rejects(jobs.add("later"), { code: "OVERLOADED" });
  await checkQueue(world.q, "flow");
});

for (const [what, last, code] of [
  ["has a full tenant", { tenant: "full" }, "OVERLOADED"],
  ["lacks a tenant", {}, "INVALID"],
  ["is too large", { tenant: "a", payload: "x".repeat(3_700_000) }, "TOO_LARGE"],
] as const)
  test(`[QUE-44] a flow adds nothing if its last child ${what}`, async () => {
    await using world = await virtual();
    await world.q.queue("other", { tenant: String, perTenant: { maxWaiting: 1 } }).add("full");
    const jobs = world.q.queue("flow");
    const adding = jobs.add("root", { children: [...children, { queue: "other", ...last }] });
    await assert.rejects(adding, { code, outcome: "definite" });
    assert.equal((await jobs.add("next")).id, "#1");
  });
