/** Conformance tests for claims that are held by id. Those with exact timing are in test/mechanisms. */
import assert from "node:assert/strict";
import type { JobClaim, QueueHandle } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { eventually, type QueueTest } from "./fixture.ts";

async function claimOne<T>(jobs: QueueHandle<T>, claimMs?: number): Promise<JobClaim<T>> {
  return (await jobs.claim({ claimMs })).jobs[0] ?? assert.fail("no job was claimed");
}

export function claimByIdCases(test: QueueTest): void {
  test("[QUE-50] one process claims a job, and another extends and completes the claim", async (make) => {
    const { jobs, remote } = make<string>();
    await jobs.add("a", { id: "it" });
    const { claimId, expiresAt, id, payload, attempt } = await claimOne(jobs, 60_000);
    assert.deepEqual([id, payload, attempt], ["it", "a", 1]);
    const extended = await remote.extend(claimId);
    assert.ok(extended.ok && extended.expiresAt > expiresAt);
    assert.deepEqual(await remote.complete(claimId, { result: 1 }), { ok: true, duplicate: false });
    assert.deepEqual(await jobs.complete(claimId, { result: 2 }), { ok: true, duplicate: true });
    assert.deepEqual(await jobs.result("it"), { ok: true, value: 1 });
  });

  test("[QUE-51] a repeated fail records one attempt, and later jobs of the key keep waiting", async (make) => {
    const { jobs, remote } = make<number>({ retry: { attempts: 2 } });
    for (const at of [1, 2]) await jobs.add(at, { key: "k" });
    const { claimId } = await claimOne(remote);
    for (const duplicate of [false, true]) {
      const failed = await remote.fail(claimId, "down", { stack: "line 7", delayMs: 3_600_000 });
      assert.deepEqual(failed, { ok: true, duplicate });
    }
    const { state, history = [] } = (await jobs.get("#1")) ?? {};
    const attempts = history.map(({ error, stack }) => [error, stack]);
    assert.deepEqual([state, attempts], ["delayed", [["down", "line 7"]]]);
    assert.deepEqual((await remote.claim({ waitMs: 0 })).jobs, []);
    assert.deepEqual(await jobs.retry("#1"), { ok: true });
    const { payload, attempt } = await claimOne(remote);
    assert.deepEqual([payload, attempt], [1, 2]);
  });

  test("[QUE-52] a waiting claim gets the job of a claim that has expired", async (make) => {
    const { jobs, remote } = make<string>();
    await jobs.add("a");
    const first = await claimOne(jobs, 100);
    const second = await claimOne(remote);
    assert.ok(second.token > first.token);
    assert.equal(second.lostClaims, 1);
    const late = await jobs.complete(first.claimId);
    assert.equal(late.ok || late.reason, "lost");
  });

  test("[QUE-53] claiming callers and a worker share a queue, and each job runs once", async (make) => {
    const queue = make<number>();
    const pending = queue.jobs.claim({ limit: 100 });
    await eventually("a caller", async () => (await queue.jobs.explain()).workers === 1);
    await Promise.all(upTo(60).map((at) => queue.jobs.add(at)));
    const { jobs: claimed } = await pending;
    queue.work();
    const others = await queue.waitForStarts(60 - claimed.length);
    const all = [...claimed.map(({ payload }) => payload), ...others];
    assert.deepEqual(
      all.toSorted((a, b) => a - b),
      upTo(60),
    );
  });
}
