/** Simulates the groups of a topic under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeds } from "../../../support/effort.ts";
import { simulateConsumers } from "../../../support/ordering/consumer-simulation.ts";

test("[CON-2] [CON-3] [CON-9] each event has its effect once and in order, despite lost replies, kills, pauses and partitions", async (t) => {
  const sum = { seeds: 0, events: 0 };
  for (const seed of seeds({ count: Infinity, ms: 2_000 })) {
    sum.events += await simulateConsumers(seed);
    sum.seeds++;
  }
  t.diagnostic(JSON.stringify(sum));
  assert.ok(sum.events > 0);
});
