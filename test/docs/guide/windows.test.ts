/** Runs the program of the windows guide. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

const page = readFileSync(new URL("../../../../docs/guide/windows.md", import.meta.url), "utf8");

test("[WND-1] [WND-2] the program of the windows guide prints what the guide shows", async () => {
  using recipe = new Recipe("windows");
  assert.equal(
    await recipe.run("clicks.mjs", {}).waitForExit(),
    /```text\n([^]*?)```/.exec(page)?.[1],
  );
});
