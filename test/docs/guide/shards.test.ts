/** Runs the program in docs/guide/shards.md. */
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

test("[SHA-3] [SHA-4] the program in shards.md prints the output shown in its comments", async () => {
  using recipe = new Recipe("shards");
  await recipe.assertPrintsComments("carts.mjs");
});
