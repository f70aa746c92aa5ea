/** Compiles and runs the application of docs/guide/nestjs.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { bin, createProject } from "./project.ts";
import { assertLimits, assertReplays, post } from "./requests.ts";

/** The e-mail to `slow` takes until shortly after SIGTERM. */
const MAILER = `import { once } from "node:events";
  import { setTimeout } from "node:timers/promises";
  export async function send(to: string) {
    console.log("sending to " + to);
    if (to === "slow") await once(process, "SIGTERM").then(() => setTimeout(300));
  }`;

const compilerOptions = {
  ...{ module: "nodenext", target: "ES2025", strict: true, skipLibCheck: true, types: ["node"] },
  ...{ experimentalDecorators: true, emitDecoratorMetadata: true, isolatedModules: true },
};

test("[FRW-5] the application limits and replays requests, and finishes its job at SIGTERM", async (t) => {
  using project = await createProject("nestjs", {
    "package.json": "{}",
    "tsconfig.json": JSON.stringify({ compilerOptions }),
    "mailer.ts": MAILER,
  });
  await project.run(bin("tsc"), {}).waitForExit();
  const server = await startServer({ listen: "127.0.0.1:0" });
  const q = await connect(server.url);
  const PORT = String(await freePort());
  const app = project.run("main.js", { QUORATE_URL: server.url, PORT });
  t.after(async () => {
    app.child.kill("SIGKILL");
    await q.close();
    await server.close();
  });
  const url = `http://127.0.0.1:${PORT}/invites`;
  await until(() => fetch(url).catch(() => false), app.output);

  await assertReplays(201, () => post(url, "ann", "1", { to: "bob" }));
  assert.equal((await post(url, "ann", "1", { to: "cy" })).status, 422);
  // The guard runs first, so it also refuses a request whose response is stored.
  await assertLimits(() => post(url, "ann", "1", { to: "bob" }));
  await app.waitForOutput("sending to bob");

  const emails = q.queue("emails", { keepResultMs: 600_000 });
  await emails.setPolicy();
  const { id } = await emails.add({ to: "slow" });
  await app.waitForOutput("sending to slow");
  app.child.kill("SIGTERM");
  const output = await app.waitForExit(null);
  assert.equal((await emails.get(id))?.state, "done");
  assert.deepEqual(output.match(/sending to \w+/g), ["sending to bob", "sending to slow"]);
});
