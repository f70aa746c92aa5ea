/** Runs the programs in docs/guide/topics.md. */
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

test("[TOP-1] [TOP-5] the programs in topics.md print the output shown in their comments", async () => {
  using recipe = new Recipe("topics");
  await Promise.all(
    ["orders.mjs", "importer.mjs"].map((name) => recipe.assertPrintsComments(name)),
  );
});
