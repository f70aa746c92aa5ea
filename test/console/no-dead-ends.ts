/** The actions that would be refused, the edit of a job, and the page of a limit. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import * as z from "zod";
import { consoleHandler } from "../../src/console/index.ts";
import { connect, define, steps } from "../../src/sdk/index.ts";
import { isLong } from "../support/effort.ts";
import { times } from "../support/shorthands.ts";
import type { OpenTab } from "./browser.ts";
import { assertAccessible } from "./on-call.ts";

export async function serve(redact = ["card"]) {
  const q = await connect("memory:", { service: "billing", logger: { warn: () => {} } });
  const { node } = consoleHandler(q, { authorize: () => ({ access: "write" }), redact });
  const server = createServer(node).listen(0, "127.0.0.1");
  await once(server, "listening");
  const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const close = (): Promise<void> => (server.close().closeAllConnections(), q.close());
  return { base, q, [Symbol.asyncDispose]: close };
}

export function noDeadEnds(open: OpenTab): void {
  test("[HIS-61] a lock that is not revocable names the process to restart, and asks for no reason", async () => {
    await using served = await serve();
    await served.q.lock("hung").acquire();
    await using tab = await open();
    await tab.show(served.base, ["#/lock?name=hung", "Holders"]);
    await tab.page.getByTitle("This would be refused").click();
    await tab.sees(/billing@.* \(pid \d+\) did not acquire it as revocable: restart that process/);
    assert.equal(await tab.page.getByLabel("Reason").count(), 0);
    assert.ok(await tab.button("Revoke").isDisabled());
    await assertAccessible(tab);
  });

  test("[HIS-61] a signal that the workers refuse keeps its button", async () => {
    await using served = await serve();
    const Order = define.saga("order", { signals: { approval: z.boolean() } });
    const runs = served.q.saga(Order);
    runs.work(
      steps(Order)
        .signal("approval")
        .step("ship", { run: () => {} }),
    );
    await runs.start(null, { id: "a" });
    await served.q.saga("order").signal("a", "approval", "yes");
    await using tab = await open();
    await tab.show(served.base, ["#/saga?name=order&id=a", "does not match"]);
    await tab.button("Send approval").click();
    await tab.page.getByLabel("Value").fill("true");
    await tab.button("Send approval").click();
    await tab.sees("all steps are done");
  });

  test("[HIS-64] an edit keeps the values that the console hides, and those that a list shortens", async () => {
    await using served = await serve();
    const payload = { to: "ann@typo", card: "sesame", text: "Hello. ".repeat(300) };
    const jobs = served.q.queue<typeof payload>("emails", { key: ({ to }) => to.slice(0, 3) });
    await jobs.add(payload, { id: "a" });
    await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "no such host", { final: true });
    await using tab = await open();
    await tab.show(served.base, ["#/queue?name=emails&id=%231", "no such host"]);
    await tab.button("Edit and retry").click();
    const field = tab.page.locator("textarea");
    const shown = await field.inputValue();
    assert.doesNotMatch(shown, /sesame/);
    await field.fill(shown.replace("card", "pin"));
    await tab.sees("the hidden value is not known");
    await assertAccessible(tab);
    await field.fill(shown.replace("typo", "example.com"));
    await tab.button("Edit and retry").click();
    await tab.sees("Edit and retry: done for a in queue emails");
    assert.deepEqual((await jobs.get("a"))?.payload, { ...payload, to: "ann@example.com" });
    await jobs.complete((await jobs.claim()).jobs[0]?.claimId ?? "");
    await tab.sees(/The last job with the id a ended as done/);
  });

  test("[CONSOLE-32] a paused queue shows no time in which it drains", async () => {
    await using served = await serve();
    await served.q.queue("held").add(1);
    await served.q.queue("held").pause();
    await using tab = await open();
    await tab.show(served.base, ["#/queue", "Drains in"]);
    await tab.page.locator("[data-label='Drains in']", { hasText: "paused" }).waitFor();
  });

  test("[PRO-13] the page of a limit asks for the key to reset if keys are masked", async () => {
    await using served = await serve();
    const api = served.q.limit("api", {
      rate: "1/d",
      algorithm: "sliding-log",
      onOutage: "closed",
    });
    await api.allow("sesame");
    await using tab = await open();
    await tab.show(served.base, ["#/limit?name=api", "[redacted]"]);
    assert.doesNotMatch(await tab.page.content(), /sesame/);
    assert.equal(await tab.page.locator("tbody").getByRole("button").count(), 0);
    await tab.button("Reset").click();
    await tab.page.locator("dialog [name=key]").fill('"sesame"');
    await tab.button("Preview").click();
    await tab.button("Reset").click();
    await tab.sees("Reset: done");
    assert.equal((await api.allow("sesame")).ok, true);
  });

  if (!isLong) return;
  test("[HIS-66] the page of a limit finds a limited key among many, and resets it", async () => {
    await using served = await serve([]);
    const api = served.q.limit("api", { rate: "5/d", onOutage: "closed" });
    await times(1_100, (at) => api.allow(`user-${at}`, { timeoutMs: 30_000 }));
    for (const key of ["ann", "zoe/1"]) await api.allow(key, { cost: 5 });
    await using tab = await open();
    await tab.show(served.base, ["#/limit?name=api", "Token bucket"]);
    await assertAccessible(tab);
    await tab.button("Search further").click();
    await tab.page.locator("tr", { hasText: "zoe/1" }).getByRole("button").click();
    await tab.button("Reset").click();
    await tab.sees("Reset: done");
    assert.deepEqual([(await api.allow("zoe/1")).ok, (await api.allow("ann")).ok], [true, false]);
  });
}
