/** Tests what the conformance suite cannot: `quorate/backend` on a storage that fails or is old. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { openStorage } from "../../src/backends/storage/keyspace.ts";
import { utf8 } from "../../src/base/bytes.ts";
import type { QuorateError } from "../../src/base/errors.ts";
import { Fixture, failsWith } from "../../src/conformance/keyspace/fixture.ts";
import { limit } from "../../src/mechanisms/aggregation/limit/limit.ts";
import { connect } from "../../src/sdk/index.ts";
import {
  storageBackend,
  type Storage,
  type StorageTransaction,
} from "../../src/sdk/own-backend.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { memoryStorage } from "../support/memory-storage.ts";
import { until } from "../support/until.ts";

const through = (storage: Storage, transaction: Storage["transaction"]) =>
  connect(storageBackend({ ...storage, transaction }));

test("[OWN-2] a write whose reply is lost is indefinite and happens once, and a read is definite", async () => {
  const storage = memoryStorage();
  let losesReplies = false;
  await using q = await through(storage, async (work) => {
    const result = await storage.transaction(work);
    if (losesReplies) throw new Error("connection reset");
    return result;
  });
  const c = new Fixture(q.commitment.keyspace, "lost");
  losesReplies = true;
  assert.match((await failsWith(c.put("a", "1"), "UNAVAILABLE", "indefinite")).message, /reset/);
  await failsWith(c.list(), "UNAVAILABLE", "definite");
  losesReplies = false;
  assert.equal((await c.keyspace.call({ kind: "range", ...c.all })).kvs[0]?.version, 1);
});

test("[OWN-2] a storage may roll back and run the work again", async () => {
  const storage = memoryStorage();
  await using q = await through(storage, async (work) => {
    const conflict = storage.transaction((tx) => work(tx).then(() => Promise.reject(new Error())));
    await conflict.catch(() => {});
    return await storage.transaction(work);
  });
  await Promise.all([1, 2, 3].map((by) => q.counter("n").add(by)));
  assert.equal(await q.counter("n").get(), 6);
});

test("[OWN-2] a call that runs out of time on a synchronous storage fails, and is not retried forever", async () => {
  const storage = memoryStorage({ isSynchronous: true });
  let [blockMs, transactions] = [0, 0];
  await using q = await through(storage, (work) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs);
    // Without this exit, a failure would freeze the test.
    if (++transactions > 100) blockMs = 0;
    return transactions > 100
      ? storage.transaction(work).then((result) => delay(1, result))
      : storage.transaction(work);
  });
  await q.counter("n").add(1);
  [blockMs, transactions] = [60, 0];
  await assert.rejects(q.counter("n").add(1, { timeoutMs: 50 }), { code: "TIMEOUT" });
  blockMs = 0;
  assert.ok(transactions < 100, `${transactions} transactions`);
  assert.equal(await q.counter("n").get(), 1);
});

test("[OWN-2] a write that timed out while it waited for the storage does not happen later", async () => {
  const storage = memoryStorage();
  await using q = await connect(storageBackend(storage));
  const c = new Fixture(q.commitment.keyspace, "late");
  const request = { kind: "put", key: c.key("a"), value: utf8("1") } as const;
  await storage.transaction(() =>
    failsWith(c.keyspace.call(request, { timeoutMs: 5 }), "TIMEOUT", "indefinite"),
  );
  assert.deepEqual(await c.list(), []);
});

test("[OWN-3] a watch gets the changes that another client made during its outage", async () => {
  const storage = memoryStorage();
  let refused: number | undefined;
  await using writer = await connect(storageBackend(storage));
  await using reader = await through(storage, (work) =>
    refused === undefined ? storage.transaction(work) : Promise.reject(new Error(`${++refused}`)),
  );
  const c = new Fixture(writer.commitment.keyspace, "outage");
  const watch = reader.commitment.keyspace.watch(c.all);
  await watch.ready;
  refused = 0;
  await until(
    () => (refused ?? 0) > 0,
    () => "no poll",
  );
  for (const value of ["1", "2"]) await c.put("a", value);
  refused = undefined;
  const seen: string[] = [];
  const reading = (async () => {
    for await (const { events } of watch) seen.push(...events.map(({ kv }) => kv.value));
  })();
  await until(
    () => seen.length === 2,
    () => seen.join(),
  );
  assert.deepEqual(seen, ["1", "2"]);
  await Promise.all([failsWith(reading, "CLOSED"), reader.close()]);
});

test("[OWN-3] a page of a past revision is complete, although its keys were replaced since", async () => {
  await using q = await connect(storageBackend(memoryStorage()));
  const c = new Fixture(q.commitment.keyspace, "past");
  for (const name of ["d", "e", "g"]) await c.put(name, "old");
  const { revision } = await c.put("f", "old");
  for (const name of ["a", "b", "c", "e"]) await c.put(name, "new");
  await c.delete("d");
  const page = await c.list({ revision, limit: 3, skipCount: true });
  assert.deepEqual(page, ["d=old", "e=old", "f=old"]);
});

test("[OWN-3] the history keeps the last 10,000 revisions", async () => {
  const storage = memoryStorage();
  await using q = await connect(storageBackend(storage));
  const c = new Fixture(q.commitment.keyspace, "trimmed");
  const { revision } = await c.put("a", "1");
  const historyRows = () => storage.transaction((tx) => tx.range("r", "s", 9));
  const [first] = await historyRows();
  // Skip ahead, because 10,000 writes would take seconds.
  await storage.transaction(async (tx) => {
    const head = JSON.parse((await tx.range("h", "i", 1))[0]?.value ?? "") as object;
    await tx.put("h", JSON.stringify({ ...head, revision: revision + 9_999 }));
  });
  await c.put("a", "2");
  assert.deepEqual((await historyRows())[0], first);
  await c.put("a", "3");
  assert.notDeepEqual((await historyRows())[0], first);
  await failsWith(c.list({ revision }), "COMPACTED");
});

test("[OWN-1] connect refuses a storage that is down or has a newer format", async () => {
  const storage = memoryStorage();
  await failsWith(
    through(storage, () => Promise.reject(new Error("down"))),
    "UNAVAILABLE",
  );
  await storage.transaction((tx) => tx.put("h", '{"format":2}'));
  await failsWith(connect(storageBackend(storage)), "CONFIG");
  assert.throws(() => storageBackend({ ...storage, durability: "x" as never }), {
    code: "INVALID",
  });
});

/** Returns `storage` with some parts of each transaction replaced. */
const altered = (storage: Storage, change: (tx: StorageTransaction) => object) =>
  through(storage, (work) => storage.transaction((tx) => work({ ...tx, ...change(tx) })));

const untilNoLease = (c: Fixture, id: bigint) =>
  until(
    async () => (await c.keyspace.call({ kind: "leaseTimeToLive", id })).ttlMs === -1,
    () => "the lease has not expired",
  );

test("[OWN-5] a range is complete, although the storage returns two rows at a time", async () => {
  await using q = await altered(memoryStorage(), (tx) => ({
    range: (from: string, end: string, limit: number) => tx.range(from, end, Math.min(limit, 2)),
  }));
  const c = new Fixture(q.commitment.keyspace, "capped");
  const names = ["a", "b", "b\0", "c", "d"];
  for (const name of names) await c.put(name, "1");
  assert.deepEqual(
    await c.list(),
    names.map((name) => `${name}=1`),
  );
});

test("[OWN-5] connect refuses a time that is not in milliseconds", async () => {
  for (const nowMs of [Date.now() / 1_000, Date.now() * 1_000, undefined, "2026-01-01"])
    await failsWith(
      altered(memoryStorage(), () => ({ nowMs })),
      "CONFIG",
    );
});

test("[OWN-5] a lease expires after the clock was set back, and behind one that cannot end", async () => {
  let nowMs = Date.now();
  await using q = await altered(memoryStorage(), (tx) => ({
    nowMs,
    put: (key: string, value: string) =>
      value.length > 3_000 ? Promise.reject(new Error("too large")) : tx.put(key, value),
  }));
  const c = new Fixture(q.commitment.keyspace, "stuck");
  for (const id of [1n, 2n]) await c.keyspace.call({ kind: "leaseGrant", id, ttlMs: 1_000 });
  for (const name of ["a", "b"]) await c.put(name, "x".repeat(2_000), 1n);
  nowMs -= 3_600_000;
  await until(
    async () => (await c.keyspace.call({ kind: "leaseTimeToLive", id: 2n })).ttlMs === 1_000,
    () => "the lease has not been restarted",
  );
  nowMs += 1_001;
  await untilNoLease(c, 2n);
});

test("[OWN-6] a heartbeat overtakes a burst of calls, and aborted calls leave no backlog", async () => {
  await using q = await connect(storageBackend(memoryStorage()));
  const { keyspace } = q.commitment;
  const { id } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 60_000 });
  const c = new Fixture(keyspace, "burst");
  const stop = new AbortController();
  const put = { kind: "put", key: c.key("a"), value: utf8("1") } as const;
  const burst = Array.from({ length: 50 }, () =>
    keyspace.call(put, { signal: stop.signal }).catch((error: QuorateError) => error.outcome),
  );
  await keyspace.call({ kind: "leaseKeepAlive", id });
  stop.abort();
  const unsent = (await Promise.all(burst)).filter((outcome) => outcome === "definite").length;
  assert.ok(unsent >= 40, `${unsent} calls were not sent`);
  const { kvs } = await keyspace.call({ kind: "range", ...c.all });
  assert.ok((kvs[0]?.version ?? 0) <= 50 - unsent);
});

test("[OWN-6] connect.lazy tells apart two stores that have one label", async () => {
  const backend = storageBackend(memoryStorage());
  await using a = connect.lazy(backend);
  await using b = connect.lazy(storageBackend(memoryStorage()));
  await a.kv.put("secret", "of a");
  assert.equal(await b.kv.get("secret"), undefined);
  assert.equal(connect.lazy(backend), a);
});

for (const fault of ["none", "a rollback", "a lost reply"])
  test(`[OPT-25] a call that would lose every commit takes effect once (fault: ${fault})`, async () => {
    const storage = memoryStorage();
    await using rival = await connect(storageBackend(storage));
    await using q = await through(storage, async (work) => {
      await rival.counter("n").add(1_000);
      if (fault === "a rollback")
        await storage
          .transaction((tx) => work(tx).then(() => Promise.reject(new Error())))
          .catch(() => {});
      let puts = 0;
      const result = await storage.transaction((tx) =>
        work({ ...tx, put: (...row) => (puts++, tx.put(...row)) }),
      );
      if (puts > 0 && fault === "a lost reply") throw new Error("connection reset");
      return result;
    });
    const adding = q.counter("n").add(1);
    await (fault === "a lost reply" ? failsWith(adding, "UNAVAILABLE", "indefinite") : adding);
    assert.equal((await rival.counter("n").get()) % 1_000, 1);
  });

/** Returns a limit of 5 calls for each key, on a storage whose faults the test sets. */
async function faultyLimit({ q: { commitment }, clock }: Virtual) {
  const storage = memoryStorage({ isSynchronous: true });
  const faults: { waitMs: number; commitFailsAfterMs?: number | undefined } = { waitMs: 0 };
  const transaction: Storage["transaction"] = async (work) => {
    if (faults.waitMs > 0) await clock.sleep(faults.waitMs);
    const ms = faults.commitFailsAfterMs;
    if (ms === undefined) return await storage.transaction(work);
    return await storage
      .transaction((tx) => work({ ...tx, put: () => Promise.reject(new Error("no disk")) }))
      .catch((error: Error) => clock.sleep(ms).then(() => Promise.reject(error)));
  };
  const keyspace = await openStorage(
    { ...storage, transaction },
    { clock: commitment.clock, entropy: commitment.entropy },
  );
  const limiter = limit({ commitment: { ...commitment, keyspace } }, "l", {
    rate: "5/h",
    onOutage: "open",
  });
  /** Makes two calls and two other reads a second. Counts those admitted within 5 s of the last. */
  const admittedOf = async (calls: number, key: string): Promise<number> => {
    let admitted = 0;
    for (let at = 0; at < calls; at++) {
      void limiter.allow(key).then(({ ok }) => (admitted += Number(ok)));
      keyspace.call({ kind: "txn", compare: [], success: [], failure: [] }).catch(() => {});
      await clock.advance(500);
    }
    await clock.advance(5_000);
    return admitted;
  };
  return { faults, admittedOf };
}

test("[LIM-19] a limit waits for a busy storage, also after a failed commit, but not for a silent one", async () => {
  await using world = await virtual();
  const { faults, admittedOf } = await faultyLimit(world);
  faults.commitFailsAfterMs = 1;
  await admittedOf(1, "failed");
  [faults.commitFailsAfterMs, faults.waitMs] = [undefined, 600];
  assert.equal(await admittedOf(20, "busy"), 5);
  faults.waitMs = 60_000;
  assert.equal(await admittedOf(20, "silent"), 20);
});

for (const ms of [800, 600_000])
  test(`[LIM-19] a storage that serves reads, but fails each commit after ${ms} ms, has an outage`, async () => {
    await using world = await virtual();
    const { faults, admittedOf } = await faultyLimit(world);
    faults.commitFailsAfterMs = ms;
    assert.equal(await admittedOf(60, "k"), 60);
  });
