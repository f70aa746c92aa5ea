/** Tests many windows of the console, which share the six connections of a browser. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { consoleHandler } from "../../src/console/index.ts";
import { connect } from "../../src/sdk/index.ts";
import { upTo } from "../support/shorthands.ts";
import { until } from "../support/until.ts";
import { findProgram, launch } from "./browser.ts";

const skip = findProgram("chromium") === undefined && "install chromium";

test(
  "[CONSOLE-1] ten windows of one profile stay current and send an action, over plain HTTP/1.1",
  { skip },
  async (t) => {
    await using q = await connect("memory:");
    const { node } = consoleHandler(q, { authorize: () => ({ access: "write" }) });
    const server = createServer(node).listen(0, "127.0.0.1");
    t.after(() => server.close().closeAllConnections());
    await once(server, "listening");
    const base = `http://ops.example:${(server.address() as AddressInfo).port}/`;
    await using browser = await launch("--host-resolver-rules=MAP *.example 127.0.0.1");
    const profile = await browser.newContext();
    const windows = [];
    for (const at of upTo(10)) {
      const [page, queue] = [await profile.newPage(), q.queue(`q${at}`)];
      await queue.add(1);
      await page.goto(`${base}#/queue?name=q${at}`);
      const button = (name: string) => page.getByRole("button", { name, exact: true });
      await button("Pause").waitFor();
      windows.push({ page, queue, button });
    }
    for (const { queue } of windows) await queue.pause();
    for (const { page, button } of windows) {
      await button("Resume").waitFor();
      assert.deepEqual(await page.evaluate("[document.hidden, isSecureContext]"), [false, false]);
    }
    await windows[0]?.button("Resume").click();
    await until(
      async () => !(await q.queue("q0").explain()).paused,
      () => "the action",
      5_000,
    );
  },
);
