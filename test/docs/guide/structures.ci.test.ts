import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

for (const page of ["structures", "resilience"])
  test(
    `[STRUCT-6] the programs in ${page}.md print the output shown in their comments`,
    { timeout: 120_000 },
    async () => {
      using recipe = new Recipe(page);
      const programs = readdirSync(recipe.folder);
      assert.ok(programs.length > 1);
      for (const program of programs) {
        const comments = readFileSync(join(recipe.folder, program), "utf8").matchAll(
          /^console\.log.*; \/\/ (.*\n)/gm,
        );
        assert.equal(
          await recipe.run(program, { FORCE_COLOR: "0" }).waitForExit(),
          [...comments].map(([, line]) => line).join(""),
        );
      }
    },
  );
