/** The programs of the guides about inventories, executed as they are printed. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

for (const [page, program] of Object.entries({
  "sell-tickets": "tickets.mjs",
  "late-payment": "late.mjs",
}))
  test(`[INV-18] the program in ${page}.md prints what its comments say`, async () => {
    using recipe = new Recipe(page);
    const source = readFileSync(join(recipe.folder, program), "utf8");
    const promised = [...source.matchAll(/console\.log.* \/\/ (.*)/g)].map(([, line]) => line);
    assert.deepEqual((await recipe.run(program, {}).ended()).trimEnd().split("\n"), promised);
  });
