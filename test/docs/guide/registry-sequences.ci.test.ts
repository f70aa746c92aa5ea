/** Runs the programs in docs/guide/registry.md and sequences.md. */
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

for (const [rules, page, program] of [
  ["[REG-1]", "registry", "discovery.mjs"],
  ["[GAPLESS-2]", "sequences", "numbers.mjs"],
] as const)
  test(`${rules} the program in ${page}.md prints the output shown in its comments`, async () => {
    using recipe = new Recipe(page);
    await recipe.assertPrintsComments(program, { QUORATE_URL: "memory:" });
  });
