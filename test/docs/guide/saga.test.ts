/** Runs the programs of the saga guide. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

const page = readFileSync(new URL("../../../../docs/guide/saga.md", import.meta.url), "utf8");
const outputs = [...page.matchAll(/```text\n([^]*?)```/g)].map(([, output]) => output);

test("[SAG-2] [SAG-11] the programs of the saga guide print what the guide shows", async () => {
  using recipe = new Recipe("saga");
  const printed = ["order.mjs", "trip.mjs"].map((name) => recipe.run(name, {}).waitForExit());
  assert.deepEqual(await Promise.all(printed), outputs);
});
