/** Simulates the producers and readers of a topic under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateTopic } from "./simulation.ts";
import { sumOverSeeds } from "../../sum-over-seeds.ts";

test("[TOP-15] each event is stored once and in order, despite lost replies, kills, pauses and partitions", async (t) => {
  const sum = await sumOverSeeds(t, { count: Infinity, ms: 2_000 }, simulateTopic);
  assert.ok(sum.published > 0 && sum.refused > 0 && sum.unknown > 0, JSON.stringify(sum));
});
