/** Stops the programs of docs/guide/shutdown.md while a tab shows their console. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrowserContext } from "playwright-core";
import { connect } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { Recipe } from "../docs/guide/recipe.ts";
import { Caller } from "../protocol/secured.ts";
import { freePort } from "../support/free-ports.ts";
import { until } from "../support/until.ts";

/** The request, the job and a poll of the tab all run until after SIGTERM. The job ends last. */
const PAYMENTS = `import { once } from "node:events";
  import { setTimeout } from "node:timers/promises";
  const stopping = once(process, "SIGTERM");
  let isCharging = false;
  async function outlast(what, ms, signal) {
    console.log(what);
    await stopping;
    await setTimeout(ms, undefined, { signal });
    return "finished";
  }
  export async function authorize({ headers }) {
    if (isCharging && headers.get("user-agent").includes("Chrome")) await outlast("polling", 10);
    return { access: "write" };
  }
  export const charge = (id, { signal }) =>
    ((isCharging = true), outlast("charging", 200, signal).then(() => ({ charged: true })));
  export const sendReceipt = ({ signal }) => outlast("sending", 1_500, signal);`;

export function guest(openProfile: () => Promise<BrowserContext>): void {
  for (const program of ["express.ts", "fastify.ts"])
    test(`[FRW-9] [DOC-13] at SIGTERM, ${program} finishes a request and a job, and exits beside an open tab`, async (t) => {
      using recipe = new Recipe("shutdown", { "payments.js": PAYMENTS });
      const server = await startServer({ listen: "127.0.0.1:0" });
      t.after(() => server.close());
      await using q = await connect(server.url);
      const port = await freePort();
      const base = `http://127.0.0.1:${port}`;
      const app = recipe.run(program, { QUORATE_URL: server.url, PORT: `${port}` });
      t.after(() => app.child.kill("SIGKILL"));
      const receipts = q.queue("receipts", { keepResultMs: 60_000 });
      await receipts.add(1, { id: "first" });
      await receipts.add(2, { id: "second" });
      await app.waitForOutput("listening");
      assert.equal((await fetch(`${base}/ops`)).status, 200);
      await using profile = await openProfile();
      const page = await profile.newPage();
      await page.goto(`${base}/ops/#/queue?name=receipts`);
      await page.getByRole("button", { name: "Pause", exact: true }).waitFor();
      const caller = new Caller(`${base}/ops`);
      const stream = await caller.fetch("events?kind=queue&name=receipts");
      const poll = caller.post("queue/claim", { name: "empty", waitMs: 60_000 });
      const charge = (): Promise<Response> => fetch(`${base}/orders/7/charge`, { method: "POST" });
      const running = charge();
      for (const line of ["sending", "charging", "polling"]) await app.waitForOutput(line);
      assert.equal((await charge()).status, 409);

      app.child.kill("SIGTERM");
      // This is well before the program would close the remaining connections by force.
      await until(
        () => app.child.exitCode !== null,
        () => "the exit",
        15_000,
      );
      await app.waitForExit();
      assert.deepEqual(await (await running).json(), { charged: true });
      assert.equal((await poll).body["code"], "SHUTDOWN");
      assert.match(await stream.text(), /event: end\ndata: .*"SHUTDOWN"/);
      assert.equal((await receipts.get("first"))?.state, "done");
      assert.equal((await receipts.get("second"))?.state, "ready");
      assert.equal((await q.lock(["order", "7"]).tryAcquire()).ok, true);
    });
}
