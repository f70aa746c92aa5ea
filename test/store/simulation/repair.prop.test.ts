/** Clusters under seeded faults whose disks are damaged as well. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { seeds } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as swarms from "./swarms.ts";

const runs = new OffThread<typeof swarms>(import.meta.resolve("./swarms.js"));
after(() => runs.end());

test("[REP-14] clusters under faults of which members are damaged one at a time are repaired, and lose nothing acknowledged", async (context) => {
  let [harmed, repaired, clusters] = [0, 0, 0];
  for (const seed of seeds({ count: 200, ms: 4_000 })) {
    clusters++;
    const found = await runs.call("damaged", seed);
    harmed += found.harmed;
    repaired += found.repaired;
  }
  context.diagnostic(`${harmed} times damaged, ${repaired} members with a file set aside`);
  assert.ok(
    clusters < 10 || repaired > clusters / 4,
    `${harmed} damages, ${repaired} repairs prove nothing`,
  );
});
