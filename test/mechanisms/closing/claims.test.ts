/** Tests that closing a connection does not drop the outcome of a claim by id. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { storageBackend } from "../../../src/sdk/own-backend.ts";
import { connect } from "../../../src/sdk/index.ts";
import { memoryStorage } from "../../support/memory-storage.ts";

for (const outcome of ["complete", "fail", "release"] as const)
  for (const logs of [undefined, ["line"]])
    test(`[API-30] close waits for ${outcome}${logs ? " behind an extension" : ""}`, async () => {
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
  test(`[API-30] close waits for ${outcome}`, async () => {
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

test("[API-30] close waits for releaseLease", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const lease = await q.lock("l").lease({ ttlMs: 60_000 });
  assert.ok(lease.ok);
  const [released] = await Promise.all([q.lock("l").releaseLease(lease.id), q.close()]);
  assert.equal(released.ok, true);
});

test("[API-30] close waits for releaseLease of a group", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const pollers = q.group("g", { partitions: 1 });
  const { id } = await pollers.lease({ ttlMs: 60_000 });
  const [released] = await Promise.all([pollers.releaseLease(id), q.close()]);
  assert.equal(released.ok, true);
});

test("[API-30] close waits for lease of a group", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const leasing = q.group("g", { partitions: 1 }).lease({ ttlMs: 60_000 });
  const [lease] = await Promise.all([leasing, q.close()]);
  assert.equal(lease.owned.length, 1);
});

for (const call of ["hold", "restock"] as const)
  test(`[API-30] close waits for ${call} of an inventory`, async () => {
    const q = await connect(storageBackend(memoryStorage()));
    const seats = q.inventory("i");
    await seats.stock(2);
    const sold = await seats.hold(1, { for: "ann" });
    assert.ok(sold.ok);
    await seats.confirm(sold.id, { key: "payment" });
    const calling = call === "hold" ? seats.hold(1, { for: "bob" }) : seats.restock(sold.id);
    const [result] = await Promise.all([calling, q.close()]);
    assert.equal(result.ok, true);
  });

test("[API-30] close ends a hold that waits for stock", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const seats = q.inventory("i");
  await seats.stock(1);
  await seats.hold(1, { for: "ann" });
  const waiting = seats.hold(1, { for: "bob", waitMs: 600_000 });
  let hasEnded = false;
  waiting.catch(() => (hasEnded = true));
  await q.close();
  assert.ok(hasEnded);
});

test("[API-30] close waits for cancel of a dispatched job", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const [cancelled] = await Promise.all([q.dispatch("d").cancel("ride"), q.close()]);
  assert.equal(cancelled.ok, true);
});

test("[API-30] close waits for releaseLease of a registry", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  await q.registry("r").lease({ address: "a:1", ttlMs: 60_000 });
  const [released] = await Promise.all([q.registry("r").releaseLease("a:1"), q.close()]);
  assert.equal(released.ok, true);
});

test("[API-30] close waits for a visitor to leave a waiting room", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const room = q.waitingRoom("w", { inside: 1, admit: "10/s" });
  await room.enter("ann");
  const [left] = await Promise.all([room.leave("ann"), q.close()]);
  assert.equal(left.ok, true);
});

for (const outcome of ["confirm", "void"] as const)
  test(`[API-30] close waits for ${outcome} of an inventory`, async () => {
    const q = await connect(storageBackend(memoryStorage()));
    const seats = q.inventory("i");
    await seats.stock(1);
    const hold = await seats.hold(1, { for: "ann" });
    assert.ok(hold.ok);
    const [result] = await Promise.all([
      outcome === "void" ? seats.void(hold.id) : seats.confirm(hold.id, { key: "payment" }),
      q.close(),
    ]);
    assert.equal(result.ok, true);
  });

for (const response of ["accept", "decline", "complete", "release"] as const)
  test(`[API-30] close waits for ${response} of an offer`, async () => {
    const storage = memoryStorage();
    await using other = await connect(storageBackend(storage));
    const q = await connect(storageBackend(storage));
    const offered = other.dispatch("d").offer("ride", { to: ["ann"], respondMs: 60_000 });
    offered.catch(() => {});
    const offer = await q.dispatch("d").current("ann", { waitMs: 60_000 });
    assert.ok(offer);
    if (response === "complete" || response === "release") await offer.accept();
    const [result] = await Promise.all([offer[response](), q.close()]);
    assert.equal(result.ok, true);
  });

test("[API-30] close waits for the ack of an event", async () => {
  const q = await connect(storageBackend(memoryStorage()));
  const events = q.topic("t", { partitions: 1 });
  await events.publish(1);
  for await (const event of events.read({ group: "g", partition: 0, token: 1 })) {
    const [acked] = await Promise.all([event.ack(), q.close()]);
    assert.equal(acked.ok, true);
    break;
  }
});

test("[API-30] close does not wait for callers that keep making new claims", async () => {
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
