/** Tests a follower whose heap holds one state but not two. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { snapshotFrames, snapshotName } from "../../../src/store/driver/snapshot-files.ts";
import { Base } from "../../../src/store/keyspace/base.ts";

const CHILD = join(import.meta.dirname, "snapshot-heap-child.js");
/**
 * One state takes at most 53 MB, and two take at least 80 MB. One must stay below 80 % of the heap.
 * Above that, V8 aborts a process whose collections are slow, as they are on a busy machine.
 */
const HEAP = ["--max-old-space-size=70", "--max-semi-space-size=2"];
/** The small keys fill 85 % of a quota of 24 MiB. The large values take as much heap. */
const LOADS = [
  { name: "small keys", keys: 190_000, valueBytes: 10 },
  { name: "large values", keys: 3_800, valueBytes: 10_000 },
];

function stateAt(index: number, keys: number, valueBytes: number): Base {
  const base = new Base();
  base.members.configure({ voters: [1], learners: [2] });
  base.appliedIndex = base.versions.revision = index;
  base.term = 1;
  const value = utf8(`${index}`.repeat(valueBytes));
  for (let at = 0; at < keys; at++) base.versions.put(utf8(`${at}`), value, 0n, index);
  return base;
}

for (const { name, keys, valueBytes } of LOADS)
  test(`[REP-28] a full follower loads a snapshot in which all its ${name} have changed`, (t) => {
    const folder = mkdtempSync(join(tmpdir(), "quorate-heap-"));
    t.after(() => rmSync(folder, { recursive: true }));
    for (const index of [2, 3]) {
      const base = stateAt(index, keys, valueBytes);
      const file = join(folder, snapshotName(index));
      writeFileSync(file, Buffer.concat([...snapshotFrames(base)]));
      const reply = execFileSync(process.execPath, [...HEAP, CHILD, join(folder, "data"), file]);
      const work = base.hash(undefined);
      assert.ok("next" in work);
      let step = work.next();
      while (step.done !== true) step = work.next();
      assert.deepEqual(JSON.parse(String(reply)), { ok: true, response: step.value });
    }
  });
