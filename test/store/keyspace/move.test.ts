/** Tests how the steps of a move affect snapshots, history and the quota. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MoveRequest, MoveStep } from "../../../src/contract/move.ts";
import { runToCompletion } from "../../../src/contract/range.ts";
import type { Base } from "../../../src/store/keyspace/base.ts";
import { exportWork } from "../../../src/store/keyspace/snapshot/export.ts";
import { Importer } from "../../../src/store/keyspace/snapshot/import.ts";
import { b, HeadFixture, put } from "./head-fixture.ts";

const step = (given: MoveStep): MoveRequest => ({ kind: "move", step: given });
const BEGIN = step({ kind: "begin", id: "m", other: "old:", revision: 90, tokenBase: 7 });

function load(key: string, value = "v"): MoveRequest {
  const kv = { key: b(key), value: b(value), createRevision: 2, modRevision: 3, version: 2 };
  return step({ kind: "load", id: "m", kvs: [{ ...kv, lease: 0n }], leases: [] });
}

/** Returns an empty store whose history has the key `a`. */
function usedStore(quotaBytes = 1 << 20): HeadFixture {
  const store = new HeadFixture({ quotaBytes });
  store.ok(put("a", "before"));
  store.ok({ kind: "deleteRange", key: b("a") });
  store.commit();
  return store;
}

function imported(records: Iterable<Uint8Array>): Base {
  const importer = new Importer();
  for (const record of records) importer.add(record);
  return importer.take();
}

test("[MOVE-8] a snapshot lacks the keys that are loaded while it is written", () => {
  const store = usedStore();
  const exporting = exportWork(store.base);
  const first = exporting.next().value as Uint8Array;
  for (const command of [BEGIN, load("a"), load("b")]) store.ok(command);
  store.commit();
  const early = imported([first, ...exporting]);
  assert.deepEqual([early.move.phase, early.versions.liveKeys], ["none", 0]);
  const late = imported(exportWork(store.base));
  assert.deepEqual([late.move, late.tokenBase, late.revision], [store.base.move, 7, 91]);
  assert.equal(late.get(b("a"))?.modRevision, 3);
  runToCompletion(store.base.compactWork());
  assert.deepEqual([store.base.bytes, store.base.versions.historyBytes], [late.bytes, 0]);
});

test("[MOVE-1] a close stops the commands behind it before it is committed, unless it is rolled back", () => {
  const store = usedStore();
  store.ok(step({ kind: "close", id: "m", other: "new:" }));
  store.assertRejects(put("a", "late"), "MOVED");
  store.head.rollback();
  store.ok(put("a", "kept"));
});

test("[MOVE-5] a page that exceeds the quota is refused, and the target can still be emptied", () => {
  const store = usedStore(10_000);
  for (const command of [BEGIN, load("a", "x".repeat(8_000))]) store.ok(command);
  store.assertRejects(load("b", "x".repeat(1_000)), "QUOTA");
  const discard = step({ kind: "discard", id: "m" });
  assert.deepEqual([store.ok(discard).phase, store.ok(discard).phase], ["discarding", "discarded"]);
});
