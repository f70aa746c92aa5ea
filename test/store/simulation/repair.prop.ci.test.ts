/** Randomized simulation of clusters, with disk corruption in addition to the other faults. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { seeds } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as swarms from "./swarms.ts";

const runs = new OffThread<typeof swarms>(import.meta.resolve("./swarms.js"));
after(() => runs.end());

test("[REP-14] when one member at a time is corrupted, the cluster repairs it and loses no acknowledged write", async (context) => {
  let [corruptions, repaired, clusters] = [0, 0, 0];
  const isCovered = (): boolean => clusters < 10 || repaired > clusters / 4;
  const simulate = async (seed: number): Promise<void> => {
    clusters++;
    const found = await runs.call("simulateCorruption", seed);
    corruptions += found.corruptions;
    repaired += found.repaired;
  };
  for (const seed of seeds({ count: 200, ms: 4_000 })) await simulate(seed);
  // A slow machine has a small sample, which can miss the share by chance. New seeds enlarge it.
  while (!isCovered() && clusters < 200) await simulate(clusters + 1);
  context.diagnostic(`${corruptions} corruptions, ${repaired} members repaired`);
  assert.ok(isCovered(), `too little coverage: ${corruptions} corruptions, ${repaired} repairs`);
});
