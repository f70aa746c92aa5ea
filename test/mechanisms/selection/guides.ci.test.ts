/** Runs the programs of the waiting room and the dispatch as printed. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { freePorts } from "../../support/free-ports.ts";
import { Recipe, type RunningProgram } from "../../docs/guide/recipe.ts";

/** Kills the program on disposal, because it must exit before its folder is removed. */
function killOnDispose(running: RunningProgram): RunningProgram & AsyncDisposable {
  const end = async (): Promise<void> => {
    running.child.kill("SIGKILL");
    await running.waitForExit(null);
  };
  return { ...running, [Symbol.asyncDispose]: end };
}

test("[WAI-13] the guide's waiting room prints the documented output, and its shop serves a waiting page", async () => {
  using recipe = new Recipe("sell-tickets");
  const comments = readFileSync(join(recipe.folder, "line.ts"), "utf8").match(/(?<=; \/\/ ).*\n/g);
  assert.equal(await recipe.run("line.ts", {}).waitForExit(), comments?.join(""));
  const [port] = await freePorts(1);
  await using shop = killOnDispose(recipe.run("shop.ts", { PORT: String(port) }));
  await shop.waitForOutput("open /shop");
  const pageOf = async (user: string): Promise<string> =>
    (await fetch(`http://127.0.0.1:${port}/shop?user=${user}`)).text();
  assert.equal(await pageOf("ann"), "Choose your seats");
  assert.equal(await pageOf("bob"), "<h1>You are number 1</h1>");
});

test("[DIS-11] the guide's driver gets the ride after the first candidate fails to respond", async () => {
  using recipe = new Recipe("dispatch");
  await using driver = killOnDispose(recipe.run("driver.ts", {}));
  assert.equal(await recipe.run("rider.ts", {}).waitForExit(), "bob is coming\n");
  await driver.waitForOutput("driving to Main Station");
});
