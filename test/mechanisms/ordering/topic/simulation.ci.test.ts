/** Simulates the producers and readers of a topic under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeds } from "../../../support/effort.ts";
import { simulateTopic } from "../../../support/ordering/topic-simulation.ts";

test("[TOP-15] each event is stored once and in order, despite lost replies, kills, pauses and partitions", async (t) => {
  const sum = { seeds: 0, published: 0, refused: 0, unknown: 0 };
  for (const seed of seeds({ count: Infinity, ms: 2_000 })) {
    const outcomes = { seeds: 1, ...(await simulateTopic(seed)) };
    for (const name of ["seeds", "published", "refused", "unknown"] as const)
      sum[name] += outcomes[name];
  }
  t.diagnostic(JSON.stringify(sum));
  assert.ok(sum.published > 0 && sum.refused > 0 && sum.unknown > 0, JSON.stringify(sum));
});
