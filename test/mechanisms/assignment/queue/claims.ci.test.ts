/** Tests claims that are held by id, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { keysOf, reasonOf } from "../../../support/shorthands.ts";
import { lostReply, wrapped } from "../../../support/wrapped.ts";
import { queue } from "../../../../src/mechanisms/assignment/queue/queue.ts";
import { JobError } from "../../../../src/mechanisms/kit/worker/outcome.ts";
import type { ClaimOptions, JobClaim, QueueHandle } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { checkQueue } from "./invariants.ts";

async function claimNow(jobs: QueueHandle, options?: ClaimOptions): Promise<JobClaim<unknown>[]> {
  return [...(await jobs.claim({ limit: 10, waitMs: 0, ...options })).jobs];
}

async function claimId(jobs: QueueHandle, options?: ClaimOptions): Promise<string> {
  return (await claimNow(jobs, options))[0]?.claimId ?? assert.fail("no job was claimed");
}

test("[QUE-50] each claim has its own deadline, which extend never shortens", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("jobs");
  for (const at of [1, 2]) await jobs.add(at);
  const [kept, left] = await claimNow(jobs, { claimMs: 1_000 });
  assert.ok(kept && left);
  const extended = await jobs.extend(kept.claimId, { claimMs: 5_000 });
  assert.deepEqual(await jobs.extend(kept.claimId, { claimMs: 100 }), extended);
  await world.clock.advance(4_000);
  assert.equal(reasonOf(await jobs.extend(left.claimId)), "lost");
  const states = [await jobs.get("#1"), await jobs.get("#2")].map((job) => job?.state);
  assert.deepEqual(states, ["running", "ready"]);
  await checkQueue(world.q, "jobs");
});

test("[QUE-52] a late outcome counts, and the history names the process that claimed the job", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("jobs", { keepResultMs: 60_000 });
  await jobs.add(1);
  const python = await world.another("python");
  const id = await claimId(python.q.queue("jobs"), { claimMs: 1_000 });
  assert.match((await jobs.get("#1"))?.by ?? "", /^python@/);
  await world.clock.advance(2_000);
  assert.equal((await jobs.get("#1"))?.lostClaims, 1);
  for (const duplicate of [false, true])
    assert.deepEqual(await jobs.complete(id), { ok: true, duplicate });
  assert.equal(reasonOf(await jobs.fail(id, "another outcome")), "lost");
  const { state, lostClaims, history = [] } = (await jobs.get("#1")) ?? {};
  assert.deepEqual([state, lostClaims, history.length], ["done", 0, 1]);
  assert.match(history[0]?.by ?? "", /^python@/);
});

test("[QUE-52] a job that has lost two claims is claimed alone, and fails after the third", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("jobs", { claimMs: 1_000, retry: { attempts: 1 } });
  await jobs.add("poison");
  for (const _ of [1, 2]) {
    await claimId(jobs);
    await world.clock.advance(1_500);
  }
  await jobs.add("before", { priority: 1 });
  await jobs.add("after");
  for (const payload of ["before", "poison", "after"])
    assert.deepEqual(
      (await claimNow(jobs)).map((each) => each.payload),
      [payload],
    );
  await world.clock.advance(1_500);
  const { failed, ready } = await jobs.explain();
  assert.deepEqual([failed, ready], [1, 2]);
});

test("[QUE-51] extend reports a cancellation and a timeout, and a cancelled job stays cancelled", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("jobs", { keepResultMs: 60_000 });
  await jobs.add(1);
  const cancelled = await claimId(jobs);
  await jobs.cancel("#1", { reason: "closed" });
  const why = "job #1 was cancelled: closed";
  assert.deepEqual(await jobs.extend(cancelled), { ok: false, reason: "cancelled", why });
  assert.equal(reasonOf(await jobs.complete(cancelled)), "cancelled");
  assert.equal(await jobs.get("#1"), undefined);
  await jobs.add(2, { attemptTimeoutMs: 1_000, retry: { attempts: 1 } });
  const slow = await claimId(jobs);
  await world.clock.advance(1_000);
  assert.equal(reasonOf(await jobs.extend(slow)), "timeout");
  assert.equal((await jobs.get("#2"))?.state, "failed");
  await checkQueue(world.q, "jobs");
});

test("[QUE-53] a waiting claim wakes at once for a new job, a free slot and the queue's rate", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const jobs = q.queue("jobs", { concurrency: 1, rate: "2/s", claimMs: 600_000 });
  const got: JobClaim<unknown>[] = [];
  for (const _ of [1, 2, 3]) void jobs.claim().then((claimed) => got.push(...claimed.jobs));
  await clock.advance(100_000);
  for (const at of [1, 2, 3]) await jobs.add(at);
  for (const count of [1, 2]) {
    await clock.advance(50);
    assert.equal(got.length, count);
    await jobs.complete(got.at(-1)?.claimId ?? "");
  }
  await clock.advance(50);
  assert.equal(got.length, 2);
  await clock.advance(2_000);
  assert.equal(got.length, 3);
  await checkQueue(q, "jobs");
});

test("[QUE-54] a caller that leaves while its request is in flight gives the jobs back", async () => {
  await using world = await virtual({ strict: true });
  const leaving = new AbortController();
  const on = wrapped(world.q, (inner) => ({
    run: (...all) => inner.run(...all).finally(() => leaving.abort()),
  }));
  await world.q.queue("jobs").add(1);
  const claim = queue(on, "jobs").claim(leaving);
  await assert.rejects(claim, { code: "ABORTED", outcome: "definite" });
  const [{ attempt, lostClaims } = assert.fail()] = await claimNow(world.q.queue("jobs"));
  assert.deepEqual([attempt, lostClaims], [1, 0]);
});

test("[QUE-54] a caller that stops waiting delays no other, and leaves no key", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const [jobs, leaving] = [q.queue("jobs"), new AbortController()];
  const left = assert.rejects(jobs.claim({ signal: leaving.signal }), { code: "ABORTED" });
  await clock.advance(10);
  let isDone = false;
  void jobs.claim().then(async ({ jobs: [job] }) => {
    isDone = (await jobs.complete(job?.claimId ?? "")).ok;
  });
  await clock.advance(10);
  leaving.abort();
  await Promise.all([left, jobs.add(1), clock.advance(100)]);
  assert.ok(isDone);
  await clock.advance(100_000);
  const kept = (await keysOf(q, "q/jobs/")).filter((key) => !key.startsWith("q/jobs/H"));
  assert.deepEqual(kept, ["q/jobs/n", "q/jobs/ns"]);
});

test("[QUE-55] a process counts as a worker between its polls and while it holds a claim", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("jobs");
  await claimNow(jobs);
  await world.clock.advance(20_000);
  for (const at of [1, 2]) await jobs.add(at);
  assert.equal((await jobs.explain()).trouble, undefined);
  const id = await claimId(jobs, { limit: 1, claimMs: 600_000 });
  await world.clock.advance(300_000);
  const { trouble, workers, holders } = await jobs.explain();
  assert.deepEqual([trouble, workers, holders], [undefined, 1, [{ who: "test@virtual", jobs: 1 }]]);
  await jobs.fail(id, "no such address", { final: true });
  assert.equal((await jobs.explain()).trouble, "1 failed, oldest waits 5 min, no worker");
});

test("[QUE-56] a forged claim id changes nothing", async () => {
  await using world = await virtual({ strict: true });
  const [jobs, other] = [world.q.queue("jobs"), world.q.queue("other")];
  for (const each of [jobs, other]) await each.add(1);
  const [own, foreign] = [await claimId(jobs), await claimId(other)];
  for (const forged of [foreign, "a1-0", `${own.slice(0, -3)}000`])
    assert.equal(reasonOf(await jobs.complete(forged)), "lost");
  for (const forged of ["#1", `../other/${foreign}`, `a1-${"9".repeat(16)}`, ""])
    await assert.rejects(jobs.complete(forged), { code: "INVALID", outcome: "definite" });
  for (const each of [jobs, other]) assert.equal((await each.get("#1"))?.state, "running");
});

test("[WRK-8] claim leaves a payload that its schema refuses to another worker", async () => {
  await using world = await virtual({ strict: true });
  for (const payload of ["old", 1]) await world.q.queue("jobs").add(payload);
  const jobs = world.q.queue("jobs", { payload: z.number() });
  const claimed = await jobs.claim({ limit: 2 });
  assert.deepEqual(
    claimed.jobs.map(({ payload }) => payload),
    [1],
  );
  assert.deepEqual([(await jobs.explain()).refused, (await jobs.get("#1"))?.attempts], [1, 0]);
});

test("[QUE-53] a claim that does not wait gets the job behind refused payloads", async () => {
  await using world = await virtual({ strict: true });
  for (const payload of ["old", "older", 1]) await world.q.queue("jobs").add(payload);
  const jobs = world.q.queue("jobs", { payload: z.number() });
  assert.equal((await jobs.claim({ waitMs: 0 })).jobs[0]?.payload, 1);
});

test("[QUE-53] a claim that does not wait ends although refused payloads keep coming back", async () => {
  await using world = await virtual();
  for (const payload of [1, 2, 3]) await world.q.queue("jobs").add(payload);
  const validate = () => world.clock.sleep(3_000).then(() => ({ issues: [{ message: "no" }] }));
  const payload = { "~standard": { version: 1, vendor: "test", validate } } as const;
  let claimed: unknown;
  const claiming = world.q.queue("jobs", { payload }).claim({ waitMs: 0 });
  void claiming.then(({ jobs }) => (claimed = jobs));
  await world.clock.advance(20_000);
  assert.deepEqual(claimed, []);
});

test("[QUE-53] a claim that does not wait stops its search well before its timeout", async () => {
  await using world = await virtual();
  for (let n = 0; n < 30; n++) await world.q.queue("jobs").add(n);
  const validate = () => world.clock.sleep(30).then(() => ({ issues: [{ message: "no" }] }));
  const payload = { "~standard": { version: 1, vendor: "test", validate } } as const;
  let claimed: unknown;
  const claiming = world.q.queue("jobs", { payload }).claim({ waitMs: 0, timeoutMs: 100 });
  void claiming.then(({ jobs }) => (claimed = jobs));
  await world.clock.advance(99);
  assert.deepEqual(claimed, []);
});

test("[QUE-53] a claim that does not wait gets the job behind keys that are at their rate", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("jobs", { key: String, perKey: { rate: "1/h" } });
  for (const key of "abcdefabcdef") await jobs.add(key);
  for (const each of await claimNow(jobs)) await jobs.complete(each.claimId);
  await jobs.add("free");
  assert.equal((await jobs.claim({ waitMs: 0 })).jobs[0]?.payload, "free");
});

test("[QUE-57] the fields of add replace the policy of the definition for one job", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("jobs", {
    key: () => "same",
    perKey: { concurrency: 2 },
    retry: { minMs: 60_000 },
  });
  for (const at of [1, 2, 3]) await jobs.add(at, { key: "own" });
  await jobs.add(4, { retry: { attempts: 1 }, tenant: "acme", weight: 2 });
  const claimed = await claimNow(jobs);
  for (const each of claimed) await jobs.fail(each.claimId, "down");
  await world.clock.advance(20_000);
  const { delayed, parked, failed } = await jobs.explain();
  assert.deepEqual([claimed.length, delayed, parked, failed], [3, 2, 1, 1]);
  for (const options of [{ weight: 2 }, { retry: { attempts: 0 } }, { attemptTimeoutMs: -1 }])
    await assert.rejects(jobs.add(5, options), { code: "INVALID" });
  await assert.rejects(jobs.add("x".repeat(5e6)), /the payload has 5 MB; the limit is 3.5 MiB/);
});

test("[QUE-22] the concurrency holds however many callers of claim are waiting", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("crowded", { concurrency: 1 });
  for (const payload of [1, 2]) await jobs.add(payload);
  const stop = new AbortController();
  let claimed = 0;
  for (let at = 0; at < 950; at++)
    void jobs.claim({ claimMs: 60_000, waitMs: 60_000, signal: stop.signal }).then(
      (found) => (claimed += found.jobs.length),
      () => {},
    );
  await clock.advance(1_000);
  stop.abort();
  assert.equal(claimed, 1);
});

test("[QUE-53] a waiting claim sends no request that has no time for its reply", async () => {
  for (const waitMs of [500, 495, Infinity]) {
    await using world = await virtual();
    const on = wrapped(world.q, (inner) => ({
      run: async (...all) => {
        const reply = await inner.run(...all);
        if ((all[2]?.timeoutMs ?? Infinity) < 10) throw lostReply();
        return reply;
      },
    }));
    const claiming = queue(on, "jobs").claim({ waitMs, timeoutMs: 500 });
    const ended =
      waitMs === Infinity
        ? assert.rejects(claiming, { code: "TIMEOUT", outcome: "definite" })
        : claiming.then(({ jobs }) => assert.deepEqual(jobs, []));
    await world.clock.advance(492);
    await world.q.queue("jobs").add(1);
    await Promise.all([ended, world.clock.advance(100)]);
    assert.equal((await world.q.queue("jobs").get("#1"))?.state, "ready");
  }
});

test("[QUE-33] fail obeys a JobError, unless its options decide", async () => {
  for (const [retry, options, state] of [
    [false, {}, "failed"],
    [{ delayMs: 60_000 }, {}, "delayed"],
    [{ at: new Date("2100-01-01") }, {}, "delayed"],
    [false, { final: false }, "ready"],
    [false, { delayMs: 0 }, "ready"],
    [{ delayMs: 60_000 }, { final: true }, "failed"],
  ] as const) {
    await using world = await virtual();
    const jobs = world.q.queue("jobs");
    await jobs.add(1);
    await jobs.fail(await claimId(jobs), new JobError("no", { retry }), options);
    await world.clock.advance(10_000);
    assert.equal((await jobs.get("#1"))?.state, state);
  }
});
