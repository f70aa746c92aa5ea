/** The programs of the guides about waiting room and dispatch, executed as they are printed. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { freePorts } from "../../support/free-ports.ts";
import type { Running } from "../../docs/guide/recipe.ts";
import { Recipe } from "../../docs/guide/recipe.ts";

/** The program must have ended before its folder is removed. */
function killedAtEnd(running: Running): Running & AsyncDisposable {
  const end = async (): Promise<void> => {
    running.child.kill("SIGKILL");
    await running.ended(null);
  };
  return { ...running, [Symbol.asyncDispose]: end };
}

test("[WAI-13] the first program prints what its comments say, and the shop shows its waiting page", async () => {
  using recipe = new Recipe("waiting-room");
  const comments = readFileSync(join(recipe.folder, "line.mjs"), "utf8").match(/(?<=; \/\/ ).*\n/g);
  assert.equal(await recipe.run("line.mjs", {}).ended(), comments?.join(""));
  const [port] = await freePorts(1);
  await using shop = killedAtEnd(recipe.run("shop.mjs", { PORT: String(port) }));
  await shop.says("open /shop");
  const pageOf = async (user: string): Promise<string> =>
    (await fetch(`http://127.0.0.1:${port}/shop?user=${user}`)).text();
  assert.equal(await pageOf("ann"), "Choose your seats");
  assert.equal(await pageOf("bob"), "<h1>You are number 1</h1>");
});

test("[DIS-11] the first candidate is silent, and the driver in another process gets the ride", async () => {
  using recipe = new Recipe("dispatch");
  await using driver = killedAtEnd(recipe.run("driver.mjs", {}));
  assert.equal(await recipe.run("rider.mjs", {}).ended(), "bob is coming\n");
  await driver.says("driving to Main Station");
});
