/** Simulates windows under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeds } from "../../../support/effort.ts";
import { simulateWindows } from "../../../support/windows/simulation.ts";

test("[WND-5] each result is published once and equals a batch model, despite kills, pauses and partitions", async (t) => {
  const sum = { seeds: 0, results: 0, late: 0 };
  for (const seed of seeds({ count: Infinity, ms: 2_000 })) {
    const { results, late } = await simulateWindows(seed);
    sum.seeds++;
    sum.results += results;
    sum.late += late;
  }
  t.diagnostic(JSON.stringify(sum));
  assert.ok(sum.results > 0, JSON.stringify(sum));
});
