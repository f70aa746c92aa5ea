import assert from "node:assert/strict";
import { test } from "node:test";
import { b, HeadFixture, put, stamp } from "./head-fixture.ts";

test("[CALLER-KNOWN] a command with an unknown caller id fails with an indefinite error, and so does its retry", () => {
  const fixture = new HeadFixture();
  for (let attempt = 0; attempt < 2; attempt++) {
    const reply = fixture.send(put("k", "1"), stamp(1));
    assert.ok(!reply.ok);
    assert.deepEqual([reply.failure.code, reply.failure.outcome], ["CALLER_UNKNOWN", "indefinite"]);
  }
  assert.equal(fixture.head.openCount, 0);
});

test("[CALLER-ONCE] a retry gets the original reply, whether its log entry is being built, complete or applied", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "callerOpen", id: 7n });
  const first = fixture.ok(put("k", "1"), stamp(1));
  assert.deepEqual(fixture.ok(put("k", "1"), stamp(1)), first);
  const transactions = fixture.head.seal(++fixture.index);
  assert.deepEqual(fixture.ok(put("k", "1"), stamp(1)), first);
  fixture.base.apply(
    { index: fixture.index, term: 1, time: fixture.time, transactions },
    fixture.time,
  );
  fixture.head.committed(fixture.index);
  assert.deepEqual(fixture.ok(put("k", "1"), stamp(1)), first);
  fixture.ok({ kind: "callerOpen", id: 7n });
  assert.deepEqual(
    fixture.ok(put("k", "1"), stamp(1)),
    first,
    "reopening the caller must keep its cached replies",
  );
  assert.equal(fixture.head.openCount, 0);
  assert.equal(fixture.base.get(b("k"))?.version, 1);
});

test("[CALLER-ONCE] a late duplicate of a failed or no-op command has no effect", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "callerOpen", id: 7n });
  fixture.assertRejects(put("k", "1", 5n), "LEASE_NOT_FOUND", stamp(1));
  const nothing = fixture.ok({ kind: "deleteRange", key: b("k") }, stamp(2));
  assert.equal(nothing.deleted, 0);
  fixture.ok({ kind: "leaseGrant", id: 5n, ttlMs: 60_000 });
  fixture.ok(put("k", "0"));
  fixture.assertRejects(put("k", "1", 5n), "LEASE_NOT_FOUND", stamp(1));
  assert.deepEqual(fixture.ok({ kind: "deleteRange", key: b("k") }, stamp(2)), nothing);
  fixture.commit();
  assert.equal(fixture.read("k"), "0");
});

test("[CALLER-ONCE] a late duplicate of a command rejected with OVERLOADED has no effect", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "callerOpen", id: 7n });
  fixture.commit();
  while (!fixture.head.full) fixture.ok(put("filler", "v".repeat(1 << 20)));
  fixture.assertRejects(put("k", "1"), "OVERLOADED", stamp(1));
  fixture.commit();
  assert.ok(!fixture.head.full);
  fixture.assertRejects(put("k", "1"), "OVERLOADED", stamp(1));
  fixture.commit();
  assert.equal(fixture.read("k"), undefined);
});

test("[CALLER-WINDOW] a sequence number that is already acknowledged or too far ahead is rejected", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "callerOpen", id: 7n });
  fixture.ok(put("k", "1"), stamp(1));
  fixture.ok(put("k", "2"), stamp(2, 2));
  fixture.commit();
  fixture.assertRejects(put("k", "1"), "PROTOCOL", stamp(1));
  fixture.assertRejects(put("k", "1"), "OVERLOADED", stamp(2 + 4_096, 2));
  fixture.ok(put("k", "3"), stamp(2 + 4_096, 3));
  fixture.ok({ kind: "callerClose", id: 7n });
  fixture.assertRejects(put("k", "4"), "CALLER_UNKNOWN", stamp(9_000, 9_000));
});

test("[CALLER-ONCE] a rollback discards the cached replies that depended on uncommitted state", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "callerOpen", id: 7n });
  fixture.commit();
  fixture.ok({ kind: "leaseGrant", id: 5n, ttlMs: 60_000 });
  fixture.assertRejects({ kind: "leaseGrant", id: 5n, ttlMs: 60_000 }, "LEASE_EXISTS", stamp(1));
  fixture.head.rollback();
  fixture.ok({ kind: "leaseGrant", id: 5n, ttlMs: 60_000 }, stamp(1));
});

test("[CALLER-KNOWN] a client that sends only no-op commands does not expire, and adds at most two log records a minute", () => {
  const fixture = new HeadFixture();
  fixture.ok({ kind: "callerOpen", id: 7n });
  fixture.commit();
  let logged = 0;
  for (let sequence = 1; sequence <= 600; sequence++) {
    fixture.time += 1_000;
    fixture.ok({ kind: "deleteRange", key: b("none") }, stamp(sequence, sequence));
    if (fixture.head.openCount > 0) logged++;
    fixture.commit();
    assert.deepEqual(fixture.base.callers.idle(fixture.time - 32_000), []);
  }
  assert.ok(logged >= 18 && logged <= 20, `${logged} records in ten minutes`);
});
