/** Simulates the appenders, followers and compactors of a document under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyTally, simulateDocument } from "./simulation.ts";
import { seeds } from "../../../support/effort.ts";

test("[DCM-13] nothing confirmed is lost and no page leaks, despite lost replies, kills, pauses and partitions", async (t) => {
  const tally = { ...emptyTally(), seeds: 0 };
  for (const seed of seeds({ count: Infinity, ms: 1_000 })) {
    await simulateDocument(seed, undefined, tally);
    tally.seeds++;
  }
  t.diagnostic(JSON.stringify(tally));
  assert.ok(tally.confirmed > 0 && tally.compactions > 0, JSON.stringify(tally));
});
