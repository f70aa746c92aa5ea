/** Clusters of whole drivers under seeded faults. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { SEED, seeds } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as swarms from "./swarms.ts";

const runs = new OffThread<typeof swarms>(import.meta.resolve("./swarms.js"));
after(() => runs.end());

test("[REP-18] clusters under faults lose nothing acknowledged, do nothing twice, agree, and go on once healed", async (context) => {
  const total = { acknowledged: 0, crashes: 0, kills: 0, cuts: 0, changes: 0, transfers: 0 };
  const checked = {
    failures: 0,
    harms: 0,
    writes: 0,
    ends: 0,
    ownerships: 0,
    resources: 0,
    events: 0,
  };
  let [healedMs, clusters] = [0, 0];
  for (const seed of seeds({ count: 400, ms: 6_000 })) {
    clusters++;
    const report = await runs.call("cluster", seed);
    for (const what of Object.keys(total) as (keyof typeof total)[]) total[what] += report[what];
    for (const what of Object.keys(checked) as (keyof typeof checked)[])
      checked[what] += report.checked[what] ?? 0;
    checked.failures += report.failures.length;
    checked.harms += report.harms;
    healedMs = Math.max(healedMs, report.healedMs);
  }
  context.diagnostic(`${JSON.stringify({ ...total, ...checked })}, healed within ${healedMs} ms`);
  if (clusters < 40) return;
  for (const [what, times] of Object.entries({ ...total, ...checked }))
    assert.ok(
      times > clusters / 40,
      `${what}: ${times} times in ${clusters} clusters prove nothing`,
    );
});

test("[REP-18] a seed replays exactly", async () => {
  for (const seed of [SEED, SEED + 1])
    assert.deepEqual(await runs.call("cluster", seed), await runs.call("cluster", seed));
});
