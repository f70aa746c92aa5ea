/** Simulates windows under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateWindows } from "./simulation.ts";
import { sumOverSeeds } from "../../sum-over-seeds.ts";

test("[WND-5] each result is published once and equals a batch model, despite kills, pauses and partitions", async (t) => {
  const sum = await sumOverSeeds(t, { count: Infinity, ms: 2_000 }, simulateWindows);
  assert.ok(sum.results > 0, JSON.stringify(sum));
});
