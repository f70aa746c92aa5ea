/** Tests that closing a connection does not drop the outcome of a claim by id. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { storageBackend } from "../../../src/sdk/own-backend.ts";
import { connect } from "../../../src/sdk/index.ts";
import { memoryStorage } from "../../support/memory-storage.ts";

for (const outcome of ["complete", "fail", "release"] as const)
  for (const logs of [undefined, ["line"]])
    test(`[QUE-111] close waits for ${outcome}${logs ? " behind an extension" : ""}`, async () => {
      const storage = memoryStorage();
      await using other = await connect(storageBackend(storage));
      const q = await connect(storageBackend(storage));
      const jobs = q.queue("q", { keepResultMs: 600_000 });
      await jobs.add(1, { id: "a" });
      const { claimId = "" } = (await jobs.claim()).jobs[0] ?? {};
      const results = await Promise.all([
        logs && jobs.extend(claimId, { logs }),
        outcome === "fail" ? jobs.fail(claimId, "no", { final: true }) : jobs[outcome](claimId),
        q.close(),
      ]);
      assert.equal(results[1].ok, true);
      const job = await other.queue("q").get("a");
      assert.equal(job?.state, { complete: "done", fail: "failed", release: "ready" }[outcome]);
    });

for (const outcome of ["finish", "fail", "forget"] as const)
  test(`[ONC-23] close waits for ${outcome}`, async () => {
    const q = await connect(storageBackend(memoryStorage()));
    const keys = q.once("o", { keepMs: 600_000, onUnknown: "rerun" });
    const begun = await keys.begin("k");
    assert.ok("claimId" in begun);
    const { claimId } = begun;
    const [result] = await Promise.all([
      outcome === "forget" ? keys.forget(claimId) : keys[outcome](claimId, "value"),
      q.close(),
    ]);
    assert.equal(result.ok, true);
  });

test("[QUE-111] close waits for a request for jobs, and releases what it gets", async () => {
  const storage = memoryStorage();
  let onTransaction = (): void => {};
  const transaction: typeof storage.transaction = (work) =>
    storage.transaction(async (tx) =>
      work({ ...tx, put: (...row) => (onTransaction(), tx.put(...row)) }),
    );
  await using other = await connect(storageBackend(storage));
  const q = await connect(storageBackend({ ...storage, transaction }));
  await other.queue("q").add(1, { id: "a" });
  const closed = new Promise((resolve) => (onTransaction = () => resolve(q.close())));
  await assert.rejects(q.queue("q").claim(), { code: "CLOSED" });
  await closed;
  assert.equal((await other.queue("q").get("a"))?.state, "ready");
});

test("close waits for releaseLease", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const lease = await q.lock("l").lease({ ttlMs: 60_000 });
  assert.ok(lease.ok);
  const [released] = await Promise.all([q.lock("l").releaseLease(lease.id), q.close()]);
  assert.equal(released.ok, true);
});

test("close waits for the ack of an event", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const events = q.topic("t", { partitions: 1 });
  await events.publish(1);
  for await (const event of events.read({ group: "g", partition: 0, token: 1 })) {
    const [acked] = await Promise.all([event.ack(), q.close()]);
    assert.equal(acked.ok, true);
    break;
  }
});

test("close does not wait for callers that keep making new claims", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const keys = q.once("o", { keepMs: 600_000, onUnknown: "rerun" });
  let count = 0;
  const keepClaiming = async (): Promise<void> => {
    while (count < 200) {
      const begun = await keys.begin(`k${count++}`);
      if ("claimId" in begun) await keys.finish(begun.claimId, 1);
    }
  };
  const callers = Promise.allSettled([keepClaiming(), keepClaiming(), keepClaiming()]);
  await q.close();
  await callers;
  assert.ok(count < 50, `${count} calls have begun`);
});
