/** Runs the programs in docs/guide/consumers.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

test("[CON-3] [CON-8] the programs in consumers.md print what the page says", async () => {
  using recipe = new Recipe("consumers");
  const output = await recipe.run("billing.mjs", { QUORATE_URL: "memory:" }).waitForExit();
  assert.equal(output, "charge ann 500\ncharge ann 700\n");
  await recipe.assertPrintsComments("totals.mjs");
});
