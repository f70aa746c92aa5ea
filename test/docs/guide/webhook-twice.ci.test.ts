/** Runs the programs in docs/guide/webhook-twice.md. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { startServer } from "../../../src/server/index.ts";
import { Recipe, type RunningProgram } from "./recipe.ts";
import { freePort } from "../../support/free-ports.ts";

const limits = { timeout: 120_000 };

/**
 * Returns the source of a stub module. Its function appends its first argument to the file `log`.
 */
function loggingStub(name: string): string {
  return `import { appendFileSync } from "node:fs";
    import { setTimeout } from "node:timers/promises";
    export async function ${name}(what, { key }) {
      appendFileSync("log", what + "\\n");
      await setTimeout(50);
      return { id: key };
    }`;
}

async function urlOf(running: RunningProgram): Promise<string> {
  await running.waitForOutput("listening on ");
  return `http://127.0.0.1:${/listening on (\d+)/.exec(running.output())?.[1]}`;
}

test("[DOC-17] a webhook delivered to two processes takes effect once", limits, async () => {
  using recipe = new Recipe("webhook-twice");
  const server = await startServer({ listen: "127.0.0.1:0" });
  const running = [await freePort(), await freePort()].map((port) =>
    recipe.run("webhooks.ts", { QUORATE_URL: server.url, PORT: String(port) }),
  );
  const urls = await Promise.all(running.map(urlOf));
  const deliver = async (url: string): Promise<number> => {
    const body = JSON.stringify({ id: "evt_1", orderId: "order 7" });
    const headers = { "content-type": "application/json" };
    const path = "/webhooks/payments";
    return (await fetch(url + path, { method: "POST", headers, body })).status;
  };
  assert.deepEqual(await Promise.all([...urls, ...urls].map(deliver)), [204, 204, 204, 204]);
  for (const each of running) each.child.kill();
  const outputs = await Promise.all(running.map((each) => each.waitForExit(null)));
  assert.deepEqual(outputs.join("").match(/shipping order \d+/g), ["shipping order 7"]);
  await server.close();
});

test(
  "[DOC-17] the guide's client makes one payment through the guide's middleware",
  limits,
  async () => {
    using recipe = new Recipe("webhook-twice", { "cards.js": loggingStub("charge") });
    const server = recipe.run("payments.ts", {
      QUORATE_URL: "memory:",
      PORT: String(await freePort()),
    });
    const PAYMENTS_URL = `${await urlOf(server)}/payments`;
    assert.match(
      await recipe.run("client.ts", { PAYMENTS_URL }).waitForExit(),
      /^201 {"id":"\w+"}\n$/,
    );
    assert.equal(readFileSync(join(recipe.folder, "log"), "utf8"), "4200\n");
    server.child.kill();
  },
);
