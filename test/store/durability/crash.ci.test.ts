/** Tests durability with simulated power cuts at random points. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { seeds } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as powerCuts from "./power-cuts.ts";

/** The number of simulations with a disk that ignores O_DSYNC. */
const SIMULATIONS = 5;

const worker = new OffThread<typeof powerCuts>(import.meta.resolve("./power-cuts.js"));
after(() => worker.end());

test("[DUR-1..4] power cuts at random points lose no acknowledged write", async () => {
  let crashes = 0;
  let acknowledgements = 0;
  for (const seed of seeds({ count: 2_000, ms: 5_000 })) {
    const found = await worker.call("powerCuts", seed, true);
    crashes += found.crashes;
    acknowledgements += found.acknowledgements;
  }
  assert.ok(
    acknowledgements > crashes,
    `only ${acknowledgements} acknowledgements: the load is too low to prove anything`,
  );
});

test("[DUR-5] the power-cut test detects a disk that ignores O_DSYNC", async () => {
  let lost = 0;
  for (let seed = 1; seed <= SIMULATIONS; seed++)
    await worker.call("powerCuts", seed, false).catch((error: Error) => {
      assert.match(error.message, /^seed \d+, power cut/);
      lost++;
    });
  assert.ok(
    lost >= 0.8 * SIMULATIONS,
    `data loss was detected in ${lost} of ${SIMULATIONS} simulations`,
  );
});
