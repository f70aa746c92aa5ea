/** Runs the programs in the inventory guides. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

for (const [page, program] of Object.entries({
  "sell-tickets": "tickets.mjs",
  "late-payment": "late.mjs",
}))
  test(`[INV-18] the program in ${page}.md prints the output shown in its comments`, async () => {
    using recipe = new Recipe(page);
    const source = readFileSync(join(recipe.folder, program), "utf8");
    const expected = [...source.matchAll(/console\.log.* \/\/ (.*)/g)].map(([, line]) => line);
    assert.deepEqual((await recipe.run(program, {}).waitForExit()).trimEnd().split("\n"), expected);
  });
