/** Runs the program in the guide of groups as printed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Recipe } from "../../../docs/guide/recipe.ts";

test("[GRP-18] a second poller takes two partitions, and gets the rest when the first stops", async (t) => {
  using recipe = new Recipe("groups");
  const first = recipe.run("poller.ts", {});
  t.after(() => first.child.kill("SIGKILL"));
  await first.waitForOutput("id % 4 = 3");
  const second = recipe.run("poller.ts", {});
  t.after(() => second.child.kill("SIGKILL"));
  await second.waitForOutput("id % 4 = 3");
  await first.waitForOutput("released partition 3");
  assert.doesNotMatch(first.output(), /released partition [01]/);
  first.child.kill("SIGINT");
  await first.waitForOutput("released partition 0");
  await second.waitForOutput("id % 4 = 0");
  second.child.kill("SIGINT");
  await Promise.all([first.waitForExit(null), second.waitForExit(null)]);
});
