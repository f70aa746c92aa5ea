/** Simulates the groups of a topic under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateConsumers } from "./simulation.ts";
import { sumOverSeeds } from "../../../sum-over-seeds.ts";

test("[CON-2] [CON-3] [CON-9] each event has its effect once and in order, despite lost replies, kills, pauses and partitions", async (t) => {
  const sum = await sumOverSeeds(t, { count: Infinity, ms: 2_000 }, async (seed) => ({
    events: await simulateConsumers(seed),
  }));
  assert.ok(sum.events > 0);
});
