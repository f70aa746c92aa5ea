/** Simulates `transact` and two-phase commit under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateTransact } from "./transact/simulation.ts";
import { simulateTwoPhase } from "./two-phase/simulation.ts";
import { sumOverSeeds } from "../sum-over-seeds.ts";

for (const [title, simulateSeed] of [
  ["[TRANSACT-9] transactions are strictly serializable", simulateTransact],
  ["[TPC-12] transactions are atomic, and none stays in doubt", simulateTwoPhase],
] as const)
  test(`${title}, despite kills, pauses and partitions`, async (t) => {
    const sum = await sumOverSeeds(t, { count: Infinity, ms: 3_000 }, simulateSeed);
    assert.ok(sum.committed > 0 && sum.aborted > 0, JSON.stringify(sum));
  });
