/** Tests that the replies which are kept for retries, and all other state, stay within the quota. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../src/base/codec.ts";
import type { Reply, TxnRequest } from "../../../src/contract/requests.ts";
import { decodeEntry, encodeEntry } from "../../../src/store/keyspace/entry-codec.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import { Head } from "../../../src/store/keyspace/head.ts";
import { exportWork } from "../../../src/store/keyspace/snapshot/export.ts";
import { Importer } from "../../../src/store/keyspace/snapshot/import.ts";
import { b, HeadFixture, put, stamp } from "../keyspace/head-fixture.ts";

const quotaBytes = 64 << 20;
const COMMANDS = 70;
const reads = Array.from({ length: 8 }, () => ({ kind: "range", key: b("v") }) as const);
const READ: TxnRequest = { kind: "txn", compare: [], failure: [], success: reads };
const WRITE: TxnRequest = { ...READ, success: [...reads, put("w", "")] };

const outcomeOf = (reply: Reply): string =>
  reply.ok ? "ok" : `${reply.failure.code} ${reply.failure.outcome}`;

function storeWithCallers(...ids: readonly bigint[]): HeadFixture {
  const store = new HeadFixture({ quotaBytes });
  store.ok(put("v", "x".repeat(500_000)));
  for (const id of ids) store.ok({ kind: "callerOpen", id });
  return store;
}

test("[CALLER-BYTES] unacknowledged replies are trimmed, and no retry has a second effect on any member", () => {
  const [store, follower] = [storeWithCallers(7n, 8n), new Base()];
  const commit = (): void => {
    const [index, writer] = [++store.index, new ByteWriter()];
    const entry = { index, term: 1, time: store.time, transactions: store.head.seal(index) };
    encodeEntry(writer, entry);
    follower.apply({ ...entry, ...decodeEntry(writer.take()) }, 0);
    store.base.apply(entry, 0);
    store.head.committed(index);
  };
  const small = store.send(put("small", ""), stamp(1, 1, 8n));
  for (let sequence = 1; sequence <= COMMANDS; sequence++) {
    store.ok(WRITE, stamp(sequence));
    commit();
    assert.ok(store.base.bytes > 4_000_000, "the newest reply counts");
    assert.ok(store.base.bytes < 9_000_000, `${store.base.bytes} bytes`);
  }
  const importer = new Importer();
  let snapshotBytes = 0;
  for (const record of exportWork(follower)) {
    snapshotBytes += record.length;
    importer.add(record);
  }
  assert.ok(snapshotBytes <= store.base.bytes, `a snapshot of ${snapshotBytes} bytes`);

  const options = { procedures: new Map(), quotaBytes, minLeaseTtlMs: 1, leaseId: () => 1n };
  for (const base of [store.base, follower, importer.take()]) {
    assert.equal(base.bytes, store.base.bytes);
    const head = base === store.base ? store.head : new Head(base, options);
    head.evaluate({ kind: "callerOpen", id: 7n }, undefined, store.time);
    const retry = (sequence: number): Reply => head.evaluate(WRITE, stamp(sequence), 0).reply;
    for (let sequence = 1; sequence <= COMMANDS - 2; sequence++)
      assert.equal(outcomeOf(retry(sequence)), "CALLER_UNKNOWN indefinite");
    assert.equal(outcomeOf(retry(COMMANDS)), "ok");
    const again = head.evaluate(put("small", ""), stamp(1, 1, 8n), 0).reply;
    assert.equal(again.ok && again.response.revision, small.ok && small.response.revision);
    assert.equal(head.openCount, 0, "a retry wrote");
    assert.equal(outcomeOf(retry(COMMANDS + 1)), "ok");
  }
});

test("[CALLER-BYTES] cached replies are trimmed, and a late duplicate still has no effect", () => {
  const store = storeWithCallers(7n);
  const absent = { key: b("go"), result: "equal", target: { kind: "version", value: 0 } } as const;
  const readOrWrite = { ...READ, compare: [absent], failure: [put("w", "")] };
  for (let sequence = 1; sequence <= COMMANDS; sequence++) store.ok(readOrWrite, stamp(sequence));
  store.ok(put("go", ""));
  assert.equal(outcomeOf(store.send(readOrWrite, stamp(1))), "CALLER_UNKNOWN indefinite");
  for (let sequence = 2; sequence <= COMMANDS; sequence++) store.send(readOrWrite, stamp(sequence));
  store.commit();
  assert.equal(store.read("w"), undefined);
});

test("[CALLER-BYTES] many callers with small replies stay within the same share", () => {
  const ids = Array.from({ length: 20 }, (_, at) => BigInt(at + 1));
  const store = storeWithCallers(...ids);
  for (let sequence = 1; sequence <= 2_000; sequence++) {
    for (const id of ids) store.ok(put("w", ""), stamp(sequence, 1, id));
    store.commit();
  }
  const kept = ids.reduce((sum, id) => sum + (store.base.callers.get(id)?.replies.size ?? 0), 0);
  assert.ok(kept > 5_000 && kept < 20_000, `${kept} replies`);
});

test("[CALLER-WINDOW] a command never gets the stored reply of another kind of command", () => {
  const store = storeWithCallers(7n);
  const grant = { kind: "leaseGrant", id: 1n, ttlMs: 1_000 } as const;
  store.ok(put("k", ""), stamp(1));
  store.ok({ kind: "deleteRange", key: b("missing") }, stamp(2));
  for (const sequence of [1, 2])
    assert.equal(outcomeOf(store.send(grant, stamp(sequence))), "PROTOCOL indefinite");
});
