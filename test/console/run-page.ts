/** The page of a run with rounds, items and children. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { consoleHandler } from "../../src/console/index.ts";
import { connect } from "../../src/sdk/index.ts";
import { stuckOnboarding } from "../mechanisms/agreement/saga/stuck-onboarding.ts";
import type { OpenTab } from "./browser.ts";
import { assertAccessible } from "./on-call.ts";

export const RUN_VIEW = ["#/saga?name=onboard&id=acme", "27 of 30 items done"] as const;

export async function serveRun(onInvite?: (name: string) => unknown) {
  const q = await connect("memory:");
  const runs = await stuckOnboarding(q, onInvite);
  const { node } = consoleHandler(q, { authorize: () => ({ access: "write" }), redact: ["token"] });
  const server = createServer(node).listen(0, "127.0.0.1");
  await once(server, "listening");
  const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const close = (): Promise<void> => (server.close().closeAllConnections(), q.close());
  return { base, runs, [Symbol.asyncDispose]: close };
}

export function runPage(open: OpenTab): void {
  test("[CONSOLE-17] a run shows its redacted items page by page, and skips one or all that fail", async () => {
    await using served = await serveRun();
    await using tab = await open({ bypassCSP: true, viewport: { width: 360, height: 700 } });
    await tab.show(served.base, RUN_VIEW);
    for (const text of ["3 rounds done", "Time limit", '{"name":"user-27","token":"[redacted]"}'])
      await tab.sees(text);
    await assertAccessible(tab);
    assert.equal(await tab.page.evaluate("document.documentElement.scrollWidth"), 360);
    await tab.link("Done 27").click();
    await tab.link("Next page").click();
    await tab.sees('{"link":"/join/user-26","token":"[redacted]"}');
    assert.deepEqual(await tab.page.locator("[data-label=Index]").allTextContents(), ["25", "26"]);
    assert.doesNotMatch(await tab.page.content(), /sesame/);

    await tab.link("Failed 1").click();
    // The list of items can be newer than the run, whose etag the buttons carry. The counts are the run's.
    for (const [button, effect, next] of [
      ["Skip item 27", "continue without this item of invite", /^Skipped 1$/],
      [
        "Skip invite",
        "run the remaining items, and skip each that has failed",
        "all steps are done",
      ],
    ] as const) {
      await tab.button(button).click();
      await tab.sees(effect);
      await tab.button(button).click();
      await tab.sees(next);
    }
    const run = await served.runs.get("acme");
    assert.deepEqual(run?.steps.at(-1)?.items?.states, { done: 28, skipped: 2 });
  });

  test("[CONSOLE-17] parent and child link to each other, and a running step shows its progress", async () => {
    let isHeld = false;
    let release = (): void => {};
    const released = new Promise<void>((resolve) => (release = resolve));
    await using served = await serveRun((name) => isHeld && name === "user-5" && released);
    using _ = { [Symbol.dispose]: release };
    isHeld = true;
    await served.runs.start(null, { id: "globex" });
    await using tab = await open({ bypassCSP: true, colorScheme: "dark" });
    await tab.show(served.base, ["#/saga?name=onboard", "Retry all"]);
    const filter = tab.page.getByLabel("May still need this step");
    await filter.fill("other");
    await tab.sees("No runs here");
    await filter.fill("invite");
    await tab.link("acme").waitFor();
    assert.equal(await tab.button("Retry all").count(), 0);

    await tab.show(served.base, ["#/saga?name=onboard&id=globex", "Send approved"]);
    await tab.link(/^billing /).click();
    await tab.sees("Its success is provisional");
    await assertAccessible(tab);
    await tab.link("onboard globex").click();
    await tab.sees("Send approved");
    await served.runs.signal("globex", "approved", true);
    await tab.sees("5 of 30 items done");

    await served.runs.compensate("acme");
    await tab.show(served.base, [RUN_VIEW[0], "undo import"]);
    await tab.sees("2 of 2 items compensated");
    // Its first round has failed once.
    assert.match(await tab.page.locator(".timeline > li").first().innerText(), /^import\s+done/);
  });
}
