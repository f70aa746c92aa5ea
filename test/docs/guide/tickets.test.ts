/** Runs the programs in the inventory guides. */
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

for (const [page, program] of Object.entries({
  "sell-tickets": "tickets.mjs",
  "late-payment": "late.mjs",
}))
  test(`[INV-18] the program in ${page}.md prints the output shown in its comments`, async () => {
    using recipe = new Recipe(page);
    await recipe.assertPrintsComments(program);
  });
