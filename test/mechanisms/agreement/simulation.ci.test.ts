/** Simulates `transact` and two-phase commit under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateTransact } from "../../support/agreement/transact-simulation.ts";
import { simulateTwoPhase } from "../../support/agreement/two-phase-simulation.ts";
import { seeds } from "../../support/effort.ts";

for (const [title, simulateSeed] of [
  ["[TRANSACT-9] transactions are strictly serializable", simulateTransact],
  ["[TPC-12] transactions are atomic, and none stays in doubt", simulateTwoPhase],
] as const)
  test(`${title}, despite kills, pauses and partitions`, async (t) => {
    const sum = { seeds: 0, committed: 0, aborted: 0, unknown: 0 };
    for (const seed of seeds({ count: Infinity, ms: 3_000 })) {
      const outcomes = { seeds: 1, ...(await simulateSeed(seed)) };
      for (const name of ["seeds", "committed", "aborted", "unknown"] as const)
        sum[name] += outcomes[name];
    }
    t.diagnostic(JSON.stringify(sum));
    assert.ok(sum.committed > 0 && sum.aborted > 0, JSON.stringify(sum));
  });
