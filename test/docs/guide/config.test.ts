/** Runs the program in docs/guide/config.md. */
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

test("[CFG-2] [CFG-5] the program in config.md prints the output shown in its comments", async () => {
  using recipe = new Recipe("config");
  await recipe.assertPrintsComments("flags.mjs", { QUORATE_URL: "memory:" });
});
