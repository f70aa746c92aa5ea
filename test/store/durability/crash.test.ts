/** Simulated power cuts at random points: the proof of durability. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { seeds } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as powerCuts from "./power-cuts.ts";

/** Worlds whose disk lies. */
const WORLDS = 5;

const worlds = new OffThread<typeof powerCuts>(import.meta.resolve("./power-cuts.js"));
after(() => worlds.end());

test("[DUR-1..4] power cuts at random points lose nothing acknowledged (one simulated node)", async () => {
  let crashes = 0;
  let acknowledgements = 0;
  for (const seed of seeds({ count: 2_000, ms: 5_000 })) {
    const found = await worlds.call("powerCuts", seed, true);
    crashes += found.crashes;
    acknowledgements += found.acknowledgements;
  }
  assert.ok(
    acknowledgements > crashes,
    `only ${acknowledgements} acknowledgements: the load is too thin to prove anything`,
  );
});

test("[DUR-5] the same test fails when the disk does not keep what O_DSYNC promises", async () => {
  let lost = 0;
  for (let seed = 1; seed <= WORLDS; seed++)
    await worlds.call("powerCuts", seed, false).catch((error: Error) => {
      assert.match(error.message, /^seed \d+, power cut/);
      lost++;
    });
  assert.ok(lost >= 0.8 * WORLDS, `the loss was seen in ${lost} of ${WORLDS} worlds`);
});
