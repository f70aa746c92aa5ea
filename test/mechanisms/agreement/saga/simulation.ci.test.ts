/** Runs the simulation of sagas. `--effort 100` runs up to 300 seeds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { searchForBug } from "../../../system/injected-bugs/search.ts";
import { SEEDS } from "../../../system/injected-bugs/seeds.ts";
import { INJECTED_BUGS } from "../../../system/injected-bugs/table.ts";
import { runSagas } from "./simulation.ts";
import { sumOverSeeds } from "../../sum-over-seeds.ts";

test("[SAG-23] every run ends whole or compensated despite kills, pauses and partitions", async (t) => {
  const sum = await sumOverSeeds(t, { count: 3 * EFFORT_FACTOR, ms: 4_000 }, runSagas);
  assert.ok(sum.done + sum.compensated > 0);
});

for (const bug of INJECTED_BUGS.filter(({ swarm }) => swarm === "sagas"))
  test(`[SAG-23] the simulation finds bug ${bug.id}: ${bug.title}`, async () => {
    const finding = await searchForBug(bug, SEEDS[bug.id] ?? 1, 50);
    assert.match(finding?.violation ?? "not found", /is compensated, but|after its pivot/);
  });
