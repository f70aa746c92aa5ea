import assert from "node:assert/strict";
import { test } from "node:test";
import type { TxnOperation, TxnRequest, Command } from "../../../src/contract/requests.ts";
import { after } from "../../../src/base/bytes.ts";
import type { Tx } from "../../../src/contract/procedure.ts";
import { runToCompletion } from "../../../src/contract/range.ts";
import { b, HeadFixture, proc, put, run, stamp } from "./head-fixture.ts";

test("[HEAD-OVERLAY] an uncommitted write is visible to later commands, but not in the committed state", () => {
  const fixture = new HeadFixture();
  fixture.ok(put("k", "1"));
  assert.equal(fixture.read("k"), undefined);
  const seen = fixture.ok({
    kind: "txn",
    compare: [],
    success: [{ kind: "range", key: b("k") }],
    failure: [],
  });
  const [first] = seen.responses;
  assert.ok(first?.kind === "range" && first.kvs[0]?.value === "1");
  fixture.commit();
  assert.equal(fixture.read("k"), "1");
});

test("[HEAD-ROLLBACK] a rollback undoes all uncommitted changes to keys, leases, callers and alarms", () => {
  const used = new HeadFixture();
  const fresh = new HeadFixture();
  for (const fixture of [used, fresh]) {
    fixture.ok({ kind: "leaseGrant", id: 5n, ttlMs: 60_000 });
    fixture.ok(put("k", "1", 5n));
    fixture.commit();
  }
  used.ok({ kind: "leaseRevoke", id: 5n });
  used.ok({ kind: "leaseGrant", id: 6n, ttlMs: 60_000 });
  used.ok({ kind: "callerOpen", id: 7n });
  used.ok(put("l", "2", 6n), stamp(1));
  used.ok({ kind: "alarm", action: "activate", alarm: "NOSPACE" });
  used.head.seal(used.index + 1);
  used.ok({ kind: "compact", revision: used.head.revision });
  used.head.rollback();
  assert.equal(used.head.overlayBytes, 0);
  for (const command of [
    put("x", "1", 6n),
    { kind: "leaseRevoke", id: 6n },
    { kind: "alarm", action: "get" },
    { kind: "compact", revision: 2 },
    { kind: "leaseRevoke", id: 5n },
    put("k", "2"),
  ] as readonly Command[]) {
    assert.deepEqual(used.send(command), fresh.send(command));
  }
  used.assertRejects(put("x", "1"), "CALLER_UNKNOWN", stamp(1));
});

test("[HEAD-OVERLAY] at the limit of uncommitted bytes, writes fail with OVERLOADED until the next commit", () => {
  const fixture = new HeadFixture();
  const value = "v".repeat(1 << 20);
  let sent = 0;
  for (; sent < 100; sent++) {
    const reply = fixture.send(put(`k${sent}`, value));
    if (reply.ok) continue;
    assert.deepEqual([reply.failure.code, reply.failure.outcome], ["OVERLOADED", "definite"]);
    break;
  }
  assert.ok(sent > 1 && sent < 20, `${sent} MiB were accepted`);
  fixture.commit();
  fixture.ok(put("after", "1"));
});

test("[HEAD-OVERLAY] replies cached for retries count towards the limit on uncommitted bytes", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "callerOpen", id: 7n });
  fixture.ok(put("big", "v".repeat(1 << 20)));
  fixture.commit();
  let sent = 0;
  for (; !fixture.head.full; sent++) {
    const success = [put("small", "x"), { kind: "range", key: b("big") }] as const;
    fixture.ok({ kind: "txn", compare: [], success, failure: [] }, stamp(sent + 1));
  }
  assert.ok(sent > 1 && sent < 20, `${sent} replies were cached`);
});

test("[HEAD-LIMITS] a transaction that would change more than 10,000 keys fails and changes nothing", () => {
  const fixture = new HeadFixture();
  for (let at = 0; at <= 10_000; at++) {
    fixture.ok(put(`k/${at}`, ""));
    if (at % 2_000 === 0) fixture.commit();
  }
  fixture.commit();
  fixture.assertRejects({ kind: "deleteRange", key: b("k/"), end: b("k0") }, "TOO_LARGE");
  const { revision } = fixture.ok({ kind: "alarm", action: "get" });
  assert.equal(revision, fixture.base.revision, "nothing was changed");
  fixture.ok({ kind: "deleteRange", key: b("k/0") });
  assert.equal(fixture.ok({ kind: "deleteRange", key: b("k/"), end: b("k0") }).deleted, 10_000);
});

test("[HEAD-LIMITS] deleting too many keys fails, and deleting them page by page as the error suggests works", () => {
  const fixture = new HeadFixture();
  for (let at = 0; at < 25_000; at++) {
    fixture.ok(put(`k/${at}`, ""));
    if (at % 2_000 === 0) fixture.commit();
  }
  fixture.commit();
  const range = { key: b("k/"), end: b("k0") };
  const reply = fixture.send({ kind: "deleteRange", ...range });
  assert.ok(!reply.ok && reply.failure.code === "TOO_LARGE");
  assert.match(reply.failure.remedy, /page by page: read 10000 keys .* through the last/);
  let pages = 0;
  for (;;) {
    const read = fixture.base.range({ kind: "range", ...range, keysOnly: true, limit: 10_000 });
    assert.ok(!("code" in read));
    const { kvs } = runToCompletion(read);
    const [first, last] = [kvs[0], kvs.at(-1)];
    if (first === undefined || last === undefined) break;
    fixture.ok({ kind: "deleteRange", key: first.key, end: after(last.key) });
    fixture.commit();
    pages++;
  }
  assert.equal(pages, 3);
  assert.equal(fixture.base.versions.liveKeys, 0);
});

test("[HEAD-LIMITS] a transaction that repeats a large read fails and changes nothing", () => {
  const fixture = new HeadFixture();
  for (let at = 0; at < 40; at++) {
    fixture.ok(put(`big/${at}`, "v".repeat(1 << 20)));
    fixture.commit();
  }
  const all = { kind: "range", key: b("big/"), end: b("big0") } as const;
  const one = { kind: "range", key: b("big/0") } as const;
  const txn = (...success: readonly TxnOperation[]): TxnRequest => ({
    kind: "txn",
    compare: [],
    success,
    failure: [],
  });
  assert.equal(fixture.ok(txn(one, all, one)).responses.length, 3);
  fixture.assertRejects(txn(put("k", "v"), all, all), "TOO_LARGE");
  const nested = txn(...Array.from({ length: 10 }, () => one));
  fixture.assertRejects(txn(put("k", "v"), nested, nested, nested, nested), "TOO_LARGE");
  fixture.commit();
  assert.equal(fixture.read("k"), undefined);
});

test("[HEAD-LIMITS] a request larger than 1.5 MiB is rejected", () => {
  const fixture = new HeadFixture();
  fixture.assertRejects(put("k", "v".repeat(1.5 * (1 << 20))), "TOO_LARGE");
  fixture.ok(put("k", "v".repeat(1.5 * (1 << 20) - 1)));
});

test("[HEAD-LIMITS] nested transactions share the limit of 128 operations", () => {
  const fixture = new HeadFixture();
  const ranges = (count: number) =>
    Array.from({ length: count }, () => ({ kind: "range" as const, key: b("k") }));
  const txn = (outer: number, inner: number): Command => ({
    kind: "txn",
    compare: [],
    success: [
      ...ranges(outer - 1),
      { kind: "txn", compare: [], success: ranges(inner), failure: [] },
    ],
    failure: [],
  });
  fixture.ok(txn(100, 28));
  fixture.assertRejects(txn(100, 29), "TOO_MANY_OPERATIONS");
  fixture.assertRejects(txn(129, 0), "TOO_MANY_OPERATIONS");
});

test("[HEAD-LEASE] a lease with many keys is revoked in batches, and accepts no new key meanwhile", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "leaseGrant", id: 5n, ttlMs: 3_600_000 });
  for (let at = 0; at < 11_000; at++) {
    fixture.ok(put(`k/${at}`, "", 5n));
    if (at % 2_000 === 0) fixture.commit();
  }
  fixture.commit();
  fixture.ok({ kind: "leaseRevoke", id: 5n });
  fixture.assertRejects(put("late", "", 5n), "LEASE_NOT_FOUND");
  fixture.commit();
  assert.deepEqual(
    fixture.base.leases.expired(fixture.time, 10),
    [5n],
    "the partly revoked lease must expire at once",
  );
  let pages = 1;
  for (; fixture.head.expire(5n); pages++) fixture.commit();
  assert.equal(pages, 3);
  assert.equal(fixture.base.versions.liveKeys, 0);
  assert.deepEqual(fixture.base.leases.ids(), []);
  assert.equal(fixture.head.expire(5n), false);
});

test("[HEAD-LEASE] the expiry of a lease does not end a new lease with the same id", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "leaseGrant", id: 5n, ttlMs: 1_000 });
  fixture.commit();
  fixture.head.expire(5n);
  fixture.ok({ kind: "leaseGrant", id: 5n, ttlMs: 60_000 });
  fixture.ok(put("k", "1", 5n));
  // Until the commit, each tick still finds the old lease.
  fixture.head.expire(5n);
  fixture.commit();
  assert.equal(fixture.read("k"), "1");
});

test("[HEAD-LEASE] a lease requested with id 0 gets an unused id, and a put without a lease detaches the key", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "leaseGrant", id: 100n, ttlMs: 1 });
  const { id, ttlMs } = fixture.ok({ kind: "leaseGrant", id: 0n, ttlMs: 1 });
  assert.deepEqual([id, ttlMs], [101n, 1_000]);
  fixture.ok(put("a", "1", id));
  fixture.ok(put("b", "1", id));
  fixture.ok(put("a", "2"));
  fixture.ok({ kind: "leaseRevoke", id });
  fixture.commit();
  assert.deepEqual([fixture.read("a"), fixture.read("b")], ["2", undefined]);
});

test("[HEAD-QUOTA] uncommitted writes cannot exceed the quota, and reaching it raises NOSPACE", () => {
  const quotaBytes = 100_000;
  const fixture = new HeadFixture({ quotaBytes });
  let taken = 0;
  for (let at = 0; at < 256; at++) {
    const reply = fixture.send(put(`k${at}`, "v".repeat(900)));
    if (reply.ok) taken++;
    else assert.deepEqual([reply.failure.code, reply.failure.outcome], ["QUOTA", "definite"]);
    if (at % 64 === 63) fixture.commit();
    assert.ok(fixture.base.bytes <= quotaBytes, `${fixture.base.bytes} bytes`);
  }
  fixture.commit();
  assert.ok(taken > 80 && taken < 112, `${taken} writes were accepted`);
  assert.deepEqual(fixture.ok({ kind: "alarm", action: "get" }).alarms, ["NOSPACE"]);
});

test("[FULL-4] a new leader decides from the committed state alone", () => {
  const fixture = new HeadFixture({ quotaBytes: 100_000 });
  const large = "v".repeat(60_000);
  fixture.ok(put("a", large));
  fixture.assertRejects(put("b", large), "QUOTA");
  fixture.head.rollback();
  fixture.ok(put("b", large));
  fixture.commit();
  fixture.ok({ kind: "deleteRange", key: b("b") });
  fixture.ok(put("a", large));
  fixture.head.rollback();
  fixture.assertRejects(put("a", large), "QUOTA");
});

test("[FULL-1] a reserve ends with the step that asked for it, and an undone step takes no space", () => {
  const write = (tx: Tx, key: string, bytes: number): boolean => {
    try {
      tx.atomically(() => {
        if (key.startsWith("work")) tx.useReserve("work");
        tx.put(b(key), b("v".repeat(bytes)));
      });
      return true;
    } catch {
      return false;
    }
  };
  const steps = proc("t/steps@1", (tx) => [
    write(tx, "new1", 90_000),
    write(tx, "new2", 84_000),
    write(tx, "work1", 4_000),
    write(tx, "new3", 1),
    write(tx, "work2", 4_000),
    write(tx, "new2", 83_999),
  ]);
  const fixture = new HeadFixture({ quotaBytes: 100_000 }, [steps]);
  assert.deepEqual(fixture.result(run("t/steps@1")), [false, true, true, false, false, true]);
});

test("[FULL-3] if all history is kept, it counts as data until it is compacted", () => {
  const fixture = new HeadFixture({ quotaBytes: 100_000, keepsHistory: true });
  const large = put("a", "v".repeat(30_000));
  fixture.ok(large);
  fixture.ok(large);
  fixture.assertRejects(large, "QUOTA");
  fixture.commit();
  fixture.ok({ kind: "compact", revision: fixture.base.revision });
  fixture.commit();
  runToCompletion(fixture.base.compactWork());
  fixture.ok(large);
});

test("[FULL-5] history that a reader holds back is bounded, and does not block deletion", () => {
  const fixture = new HeadFixture({ quotaBytes: 4 << 20 });
  const release = fixture.base.pin(fixture.base.revision);
  const large = put("a", "v".repeat(1 << 20));
  for (let puts = 0; fixture.send(large).ok; puts++) {
    assert.ok(puts < 20, "the history grows without bound");
    fixture.commit();
    runToCompletion(fixture.base.compactWork());
  }
  fixture.assertRejects(large, "OVERLOADED");
  fixture.ok({ kind: "deleteRange", key: b("a") });
  release();
  for (let round = 0; round < 2; round++) {
    fixture.head.trim();
    fixture.commit();
    runToCompletion(fixture.base.compactWork());
  }
  fixture.ok(large);
});

test("[FULL-7] a range that skips its count reads one key beyond its limit", () => {
  const fixture = new HeadFixture();
  for (let at = 0; at < 2_000; at++) fixture.ok(put(`k${at}`, ""));
  fixture.commit();
  const read = (skipCount: boolean): readonly unknown[] => {
    const range = { kind: "range", key: b("k"), end: b("l"), limit: 32, skipCount } as const;
    const work = fixture.base.range(range);
    assert.ok("next" in work);
    const { kvs, more, count } = runToCompletion(work);
    return [kvs.length, more, count];
  };
  assert.deepEqual(read(true), [32, true, 33]);
  assert.deepEqual(read(false), [32, true, 2_000]);
});

test("[HEAD-QUOTA] during a NOSPACE alarm, only commands that grow the store fail", () => {
  const grow = proc("t/grow@1", (tx) => tx.put(b("p"), b("1")));
  const shrink = proc("t/shrink@1", (tx) => tx.delete(b("a")));
  const fixture = new HeadFixture({}, [grow, shrink]);
  fixture.ok(put("a", "1"));
  fixture.ok(put("b", "1"));
  fixture.ok({ kind: "alarm", action: "activate", alarm: "NOSPACE" });
  fixture.commit();
  const withPut: Command = { kind: "txn", compare: [], success: [put("c", "")], failure: [] };
  for (const command of [
    put("c", ""),
    withPut,
    run("t/grow@1"),
    { kind: "leaseGrant", id: 1n, ttlMs: 1 } as const,
  ]) {
    fixture.assertRejects(command, "QUOTA");
  }
  fixture.ok(run("t/shrink@1"));
  fixture.ok({ kind: "deleteRange", key: b("b") });
  fixture.ok({ kind: "compact", revision: fixture.base.revision });
  assert.deepEqual(
    fixture.ok({ kind: "alarm", action: "deactivate", alarm: "NOSPACE" }).alarms,
    [],
  );
  fixture.ok(put("c", ""));
});

test("[HEAD-COMPACT] a compaction takes effect before it commits, and rejects compacted or future revisions", () => {
  const fixture = new HeadFixture();
  for (const value of ["1", "2", "3"]) fixture.ok(put("k", value));
  fixture.assertRejects({ kind: "compact", revision: 5 }, "FUTURE_REVISION");
  fixture.ok({ kind: "compact", revision: 3 });
  fixture.assertRejects({ kind: "compact", revision: 3 }, "COMPACTED");
  const old: Command = {
    kind: "txn",
    compare: [],
    success: [
      { kind: "put", key: b("x"), value: b("") },
      { kind: "range", key: b("k"), revision: 2 },
    ],
    failure: [],
  };
  fixture.assertRejects(old, "COMPACTED");
  fixture.commit();
  runToCompletion(fixture.base.compactWork());
  fixture.assertRejects(old, "COMPACTED");
  assert.equal(fixture.read("x"), undefined);
});
