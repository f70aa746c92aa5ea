import assert from "node:assert/strict";
import { test } from "node:test";
import { toBeat, type Clock } from "./clock.ts";

test("[RDG-19] pauses that begin at different times end together, and none is longer", () => {
  const endOf = (now: number) => now + toBeat({ monotonicMs: () => now } as Clock, 1_000);
  assert.deepEqual([0, 1, 99, 100, 150].map(endOf), [1_000, 1_000, 1_000, 1_100, 1_100]);
});
