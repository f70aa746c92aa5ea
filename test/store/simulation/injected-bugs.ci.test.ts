/**
 * Tests that the simulations find the injected bugs. The `long` test tier checks every bug. The
 * other tiers check every tenth, and X1.
 */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { isLong } from "../../support/effort.ts";
import { SEEDS } from "../../system/injected-bugs/seeds.ts";
import { INJECTED_BUGS } from "../../system/injected-bugs/table.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as swarms from "./swarms.ts";

/**
 * The number of consecutive seeds to try per bug. After a change to the store, the recorded seed
 * may no longer find the bug.
 */
const SEEDS_MAX = 150;

const runs = new OffThread<typeof swarms>(import.meta.resolve("./swarms.js"));
after(() => runs.end());

test("[PLANT-1] every injected bug has a unique id and a recorded seed", () => {
  assert.deepEqual(INJECTED_BUGS.map(({ id }) => id).sort(), Object.keys(SEEDS).sort());
});

const checked = INJECTED_BUGS.filter(({ id }, index) => isLong || index % 10 === 0 || id === "X1");
for (const { id, title } of checked) {
  test(`[PLANT-2] the simulation finds bug ${id}: ${title}`, async (t) => {
    const finding = await runs.call("findBug", id, SEEDS_MAX);
    assert.ok(finding, `not found; renew its seed with: npm run injected-bugs -- --only ${id}`);
    t.diagnostic(`seed ${finding.seed}: ${finding.violation}`);
  });
}
