/** Stops the worker of docs/guide/shutdown.md. The console's tests stop the page's servers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Recipe } from "./recipe.ts";

test("[FRW-9] at SIGTERM, the guide's worker finishes its job and exits", async () => {
  using recipe = new Recipe("shutdown");
  const worker = recipe.run("worker.ts", { QUORATE_URL: "memory:" });
  await worker.waitForOutput("sending");
  worker.child.kill("SIGTERM");
  assert.equal(await worker.waitForExit(null), "sending to ann\nsent\n");
});
