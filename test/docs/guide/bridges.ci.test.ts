/** Runs the programs in docs/guide/bridges.md. */
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

const BRIDGES = ["ttl", "compare-and-set", "fencing-token", "compensation", "sequence-number"];

for (const bridge of BRIDGES)
  test(
    `[BRIDGE-1] the programs without and with ${bridge} print the output shown in their comments`,
    { timeout: 60_000 },
    async () => {
      using recipe = new Recipe("bridges");
      await recipe.assertPrintsComments(`${bridge}-failure.mjs`);
      await recipe.assertPrintsComments(`${bridge}.mjs`);
    },
  );
