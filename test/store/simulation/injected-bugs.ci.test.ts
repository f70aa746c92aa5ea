/**
 * Tests that the general checks find the injected bugs. The `long` test tier checks every bug. The
 * other tiers check every tenth of the simulated bugs, and those of `ALWAYS`.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { editedText } from "../../backends/injected-bugs.ts";
import { isLong } from "../../support/effort.ts";
import { type findBug, reasonToSkip } from "../../system/injected-bugs/search.ts";
import { SEEDS } from "../../system/injected-bugs/seeds.ts";
import { INJECTED_BUGS, isInModel } from "../../system/injected-bugs/table.ts";
import { OffThread } from "../../support/off-thread.ts";

/**
 * The number of consecutive seeds to try per bug. After a change to the store, the recorded seed
 * may no longer find the bug.
 */
const SEEDS_MAX = 150;
const ALWAYS = new Set(["X1", "SQL3", "LUA2"]);

const runs = new OffThread<{ findBug: typeof findBug }>(
  import.meta.resolve("../../system/injected-bugs/search.js"),
);
after(() => runs.end());

test("[PLANT-1] every injected bug has a unique id and a recorded seed", () => {
  assert.deepEqual(INJECTED_BUGS.map(({ id }) => id).sort(), Object.keys(SEEDS).sort());
});

test("[PLANT-4] each edit matches the shipped SQL or Lua in exactly one place", () => {
  for (const bug of INJECTED_BUGS) if ("edit" in bug) editedText(bug.swarm, bug.edit);
  assert.throws(() => editedText("redis", ["no such text", ""]), /has 0 matches/);
});

test("[PLANT-5] the page of verification counts the bugs in models apart", () => {
  const inModels = INJECTED_BUGS.filter(isInModel).length;
  const counts = `${INJECTED_BUGS.length - inModels} bugs in shipped code, and ${inModels} in`;
  assert.ok(readFileSync("docs/internals/verification.md", "utf8").includes(counts), counts);
});

const checked = INJECTED_BUGS.filter(
  (bug, index) => isLong || ALWAYS.has(bug.id) || (index % 10 === 0 && !("edit" in bug)),
);
for (const bug of checked) {
  const { id, title } = bug;
  test(`[PLANT-2] a check finds bug ${id}: ${title}`, { skip: reasonToSkip(bug) }, async (t) => {
    const finding = await runs.call("findBug", id, SEEDS_MAX);
    assert.ok(finding, `not found; renew its seed with: npm run injected-bugs -- --only ${id}`);
    t.diagnostic(`seed ${finding.seed}: ${finding.violation}`);
  });
}
