/** Tests the bound on unused revisions, on which growing tokens depend after a failover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Headroom } from "./headroom.ts";

test("[EXE-23] rounds leave at most 32 revisions for each millisecond, and 256 in all", () => {
  const headroom = new Headroom();
  headroom.noteRound(200, 50);
  assert.deepEqual(
    [50, 51, 52, 1_000].map((nowMs) => headroom.at(nowMs)),
    [0, 32, 64, 256],
  );
});
