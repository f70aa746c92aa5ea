/** Simulates a group under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateGroup } from "./simulation.ts";
import { SEEDS } from "../../../system/injected-bugs/seeds.ts";
import { INJECTED_BUGS } from "../../../system/injected-bugs/table.ts";
import { sumOverSeeds } from "../../sum-over-seeds.ts";

test("[GRP-17] owners never overlap, tokens grow and the group converges, despite kills, pauses and partitions", async (t) => {
  const sum = await sumOverSeeds(t, { count: Infinity, ms: 2_000 }, async (seed) => ({
    ownerships: await simulateGroup(seed),
  }));
  assert.ok(sum.ownerships >= 8 * sum.seeds);
});

for (const bug of INJECTED_BUGS)
  if (bug.swarm === "groups")
    test(`[GRP-17] the simulation finds an injected bug: ${bug.title}`, () =>
      assert.rejects(simulateGroup(SEEDS[bug.id] ?? 1, bug.wrap), /expectation at/));
