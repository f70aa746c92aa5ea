/** The swarms find injected bugs: every tenth, in long runs all. `npm run injected-bugs` measures how soon. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { INJECTED_BUGS } from "../../support/injected-bugs/table.ts";
import { isLong } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as swarms from "./swarms.ts";

/** More than any of them needs from where its search begins, while the swarm stays as it is. */
const SEEDS_MAX = 150;

const rows = INJECTED_BUGS.filter(({ swarm }) => swarm !== "none").filter(
  (_, at) => isLong || at % 10 === 0,
);

const hunts = new OffThread<typeof swarms>(import.meta.resolve("./swarms.js"));
after(() => hunts.end());

test("[PLANT-1] every row is planted, or says why not, and has an id of its own", () => {
  assert.equal(new Set(INJECTED_BUGS.map(({ id }) => id)).size, INJECTED_BUGS.length);
  for (const row of INJECTED_BUGS) assert.ok(row.swarm !== "none" || row.why.length > 40, row.id);
});

for (const row of rows) {
  test(`[PLANT-2] ${row.id} is found: ${row.title}`, async (t) => {
    const { seeds, what } = await hunts.call("planted", row.id, SEEDS_MAX);
    assert.ok(seeds !== undefined, `not within ${SEEDS_MAX} seeds`);
    t.diagnostic(`seed ${seeds}: ${what.split("\n")[0]}`);
  });
}
