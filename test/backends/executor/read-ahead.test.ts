/** Tests how far a client of PostgreSQL or Redis reads ahead. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Read } from "../../../src/backends/executor/evaluation.ts";
import { scansFor, sequentialScans } from "../../../src/backends/executor/read-ahead.ts";
import { after, utf8 } from "../../../src/base/bytes.ts";

test("[PG-34] a key's read-ahead fetches several keys only within its last prefix", () => {
  const from = utf8("t/orders/g/1");
  const read = { scan: { from, to: after(from), reverse: false } } as Read;
  assert.deepEqual(scansFor([read], 1), [
    { from, to: "t0", limit: 1, reverse: false, readsAhead: "next" },
  ]);
  assert.deepEqual(scansFor([read], 2), [
    { from, to: "t/orders/g0", limit: 16, reverse: false, readsAhead: "next" },
  ]);
});

test("[PG-34] the executor's long scans stop before a large value", () => {
  const misses = Array.from("abcdefghijklmnop", (letter) => {
    const from = utf8(`q/jobs/j000${letter}`);
    return { scan: { from, to: after(from), reverse: false } } as Read;
  });
  const scans = sequentialScans(misses);
  assert.deepEqual(
    scans.map(({ readsAhead }) => readsAhead),
    ["next"],
  );
});
