/** A person goes on working while an action waits for its response. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Route } from "playwright-core";
import { connect } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { until } from "../support/until.ts";
import type { OpenTab } from "./browser.ts";
import { prepareAdd, submit } from "./repeats.ts";

const BUSY = { status: 429, json: { code: "OVERLOADED", outcome: "definite", detail: "is busy" } };

export function overlaps(open: OpenTab): void {
  /** Returns a tab whose first `times` calls of `method` wait until the test answers them. */
  async function setUp(t: TestContext, method: string, times = 1) {
    const server = await startServer({ listen: "127.0.0.1:0" });
    const [q, tab, held] = [await connect(server.url), await open(), [] as Route[]];
    t.after(async () => {
      for (const each of [tab.page, q, server]) await each.close();
    });
    await q.counter("sales").add(1);
    for (const name of ["a", "b"]) await q.queue(name).add(1);
    await tab.page.route(`**/v1/${method}?*`, (route) => void held.push(route), { times });
    const heldCall = async (): Promise<Route> => {
      await until(
        () => held.length === times,
        () => `a call of ${method}`,
      );
      return held[0] ?? assert.fail();
    };
    const calls = (): number => tab.requests.filter((url) => url.includes(`/${method}?`)).length;
    return { q, tab, heldCall, calls, base: `${server.clientUrls[0]}/` };
  }

  /** Returns a tab whose dialogs foresee no refusal. One that saw a change would disable its button. */
  async function setUpWithoutChecks(t: TestContext) {
    const all = await setUp(t, "queue/pause");
    await all.tab.page.route("**/v1/check*", (route) => route.fulfill(BUSY));
    return all;
  }

  test("[CONSOLE-12] a late outcome waits until the open form is finished", async (t) => {
    const { q, tab, base, heldCall } = await setUp(t, "queue/pause");
    await tab.show(base, ["#/queue?name=a", "Pause"]);
    await tab.button("Pause").click();
    await prepareAdd(tab, base);
    await (await heldCall()).abort();
    await tab.page.getByText("Pause…").waitFor({ state: "detached" });
    assert.match(await tab.page.getByRole("dialog").innerText(), /For counter sales/);
    await submit(tab, "Add");
    await tab.sees("Done.");
    await tab.button("Close").click();
    await tab.sees("It may have happened");
    assert.match(await tab.page.getByRole("dialog").innerText(), /For queue a/);
    assert.equal(await q.counter("sales").get(), 3);
  });

  test("[CONSOLE-12] a slow action ignores a second click, but not a click on another object", async (t) => {
    const { q, tab, base, calls } = await setUp(t, "queue/pause");
    await tab.show(base, ["#/queue?name=a", "Pause"]);
    for (const _ of [1, 2]) await tab.button("Pause").click();
    await tab.show(base, ["#/counter?name=sales", "counter"]);
    await tab.page.getByRole("heading", { name: "sales" }).waitFor();
    await tab.show(base, ["#/queue?name=b", "Pause"]);
    await tab.button("Pause").click();
    await tab.sees("Pause: done for queue b");
    assert.deepEqual([calls(), (await q.queue("b").explain()).paused], [2, true]);
  });

  test("[CONSOLE-12] Escape stops an action on many items, and its outcome stays on the screen", async (t) => {
    const { q, tab, base, heldCall, calls } = await setUp(t, "queue/cancel", 4);
    await q.queue("many").addMany([1, 2, 3, 4, 5, 6].map((payload) => ({ payload })));
    await tab.show(base, ["#/queue?name=many&state=ready", "Pause"]);
    for (const at of [0, 1, 2, 3, 4, 5])
      await tab.page.locator("tbody").getByRole("checkbox").nth(at).check();
    for (const _ of [1, 2]) await tab.button("Cancel 6").click();
    await heldCall();
    await tab.page.keyboard.press("Escape");
    await tab.sees("It may have happened");
    assert.equal(calls(), 4);
  });

  test("[CONSOLE-12] a new dialog does not replay the result of one that was closed", async (t) => {
    const { q, tab, base, heldCall } = await setUp(t, "counter/add");
    await prepareAdd(tab, base);
    await tab.button("Add").click();
    const call = await heldCall();
    await call.fetch().then(() => call.fulfill(BUSY));
    await tab.sees("is busy");
    await tab.button("Close").click();
    await prepareAdd(tab, base);
    await submit(tab, "Add");
    assert.equal(await q.counter("sales").get(), 5);
  });

  test("[CONSOLE-12] the outcome of an action survives a new sign-in", async (t) => {
    const { tab, base, heldCall } = await setUp(t, "counter/add");
    await prepareAdd(tab, base);
    await tab.button("Add").click();
    const call = await heldCall();
    await tab.page.route("**/v1/counter?*", (route) => route.fulfill({ status: 401, json: {} }));
    await tab.sees("Sign in to Quorate");
    await call.abort();
    await tab.sees("It may have happened");
  });

  test("[CONSOLE-12] a click counts again if another action has come between", async (t) => {
    const { q, tab, base, heldCall } = await setUp(t, "queue/pause");
    await tab.show(base, ["#/queue?name=a", "Pause"]);
    await tab.button("Pause").click();
    await (await heldCall()).fetch();
    await tab.button("Resume").click();
    await tab.button("Pause").click();
    await tab.sees("Pause: done");
    assert.equal((await q.queue("a").explain()).paused, true);
  });

  test("[CONSOLE-12] typing does not close an outcome that arrives meanwhile", async (t) => {
    const { tab, base, heldCall } = await setUp(t, "queue/pause");
    await tab.show(base, ["#/queue?name=a", "Pause"]);
    await tab.button("Pause").click();
    await (await heldCall()).abort();
    await tab.sees("It may have happened");
    await tab.page.keyboard.type("a b\n");
    assert.equal(await tab.page.getByRole("dialog").count(), 1);
  });

  test("[CONSOLE-12] an action on all jobs says that it takes newer jobs, and goes on without the console", async (t) => {
    const { tab, base, heldCall } = await setUp(t, "queue/cancelAll");
    await tab.show(base, ["#/queue?name=a&state=ready", "Cancel all"]);
    await tab.button("Cancel all").click();
    await tab.sees("Items that arrive meanwhile can be affected too");
    await tab.button("Cancel all").click();
    await heldCall();
    await tab.button("Stop waiting").click();
    await tab.sees("It may still be running");
  });

  test("[CONSOLE-12] a refused action cannot be repeated from the page of another namespace", async (t) => {
    const { q, tab, base, heldCall } = await setUp(t, "queue/cancelAll");
    await q.namespace("prod").queue("a").add(1);
    await tab.show(base, ["#/queue?namespace=prod&name=a&state=ready", "Cancel all"]);
    for (const _ of [1, 2]) await tab.button("Cancel all").click();
    await (await heldCall()).fulfill(BUSY);
    await tab.sees("is busy");
    await tab.show(base, ["#/counter?name=sales", "sales"]);
    const dialog = tab.page.getByRole("dialog");
    assert.deepEqual(await dialog.getByRole("button").allInnerTexts(), ["Close"]);
    assert.match(await dialog.innerText(), /namespace prod/);
  });

  test("[CONSOLE-12] one gesture does not both open a question and answer it", async (t) => {
    const { tab, base, calls } = await setUp(t, "queue/cancel");
    await tab.page.clock.install();
    await tab.show(base, ["#/queue?name=a&id=%231", "Payload"]);
    await tab.button("Cancel").focus();
    await tab.page.clock.pauseAt(Date.now() + 600_000);
    await tab.page.keyboard.press("Enter");
    await tab.page.keyboard.down("Enter");
    await tab.page.clock.resume();
    await tab.page
      .getByRole("dialog")
      .getByRole("button", { name: "Cancel" })
      .click({ trial: true });
    // The key is still down, so this is a repetition.
    await tab.page.getByLabel("Reason").focus();
    await tab.page.keyboard.down("Enter");
    assert.deepEqual([await tab.button("Close").count(), calls()], [1, 0]);
  });

  test("[CONSOLE-12] after a denial, the main button repeats the action with its key", async (t) => {
    const { q, tab, base, heldCall } = await setUp(t, "counter/add");
    await prepareAdd(tab, base);
    await tab.button("Add").click();
    const call = await heldCall();
    const json = { code: "PERMISSION_DENIED", outcome: "definite", detail: "may only read" };
    await call.fetch().then(() => call.fulfill({ status: 403, json }));
    await tab.sees("Add without a key");
    await submit(tab, "Add");
    assert.equal(await q.counter("sales").get(), 3);
  });

  test("[CONSOLE-12] a held key starts one action, and does not close its outcome", async (t) => {
    const { tab, base, heldCall, calls } = await setUp(t, "queue/resume");
    await tab.show(base, ["#/queue?name=a", "Pause"]);
    await tab.button("Pause").focus();
    await tab.page.keyboard.down("Enter");
    await tab.button("Resume").focus();
    await tab.page.keyboard.down("Enter");
    assert.deepEqual([await tab.page.getByText("Resume…").count(), calls()], [0, 0]);
    await tab.page.keyboard.up("Enter");
    await tab.button("Resume").click();
    await (await heldCall()).fulfill(BUSY);
    await tab.sees("is busy");
    await tab.page.route("**/v1/queue/resume?*", () => {});
    await tab.button("Resume").click();
    await tab.page.keyboard.down("Escape");
    await tab.sees("It may have happened");
    await tab.page.keyboard.down("Escape");
    assert.equal(await tab.page.getByRole("dialog").count(), 1);
  });

  test("[CONSOLE-12] a question about a job does not apply to a later job with its number", async (t) => {
    const { q, tab, base } = await setUpWithoutChecks(t);
    await tab.show(base, ["#/queue?name=a&state=ready", "Select these"]);
    for (const name of ["Select these", "Cancel 1"]) await tab.button(name).click();
    // A store that has lost its writes numbers the jobs from the start.
    for (const { key } of (await q.kv.range({ prefix: "q/a/" })).entries) await q.kv.delete(key);
    await q.queue("a").add(2);
    await tab.button("Cancel 1").click();
    await tab.sees("has changed since");
    assert.equal((await q.queue("a").get("#1"))?.state, "ready");
  });

  test("[CONSOLE-12] deleting a failed message does not cancel it after someone has retried it", async (t) => {
    const { q, tab, base } = await setUpWithoutChecks(t);
    const outbox = q.outbox("mail");
    await outbox.publish(1, { id: "m" });
    const [job] = (await outbox.claim()).messages;
    await outbox.fail(job?.claimId ?? "", "no such host", { final: true });
    await tab.show(base, ["#/outbox?name=mail&id=m", "no such host"]);
    await tab.button("Delete").click();
    await outbox.retry("m");
    await tab.button("Delete").click();
    await tab.sees("has changed since");
    assert.equal((await outbox.get("m"))?.state, "ready");
  });

  test("[CONSOLE-12] cancelling selected jobs spares one that has started since", async (t) => {
    const { q, tab, base } = await setUpWithoutChecks(t);
    await q.queue("a").add(2);
    await tab.show(base, ["#/queue?name=a&state=ready", "Select these"]);
    for (const name of ["Select these", "Cancel 2"]) await tab.button(name).click();
    const [job] = (await q.queue("a").claim()).jobs;
    await tab.button("Cancel 2").click();
    await tab.sees("1 of 2 items changed");
    assert.equal((await q.queue("a").complete(job?.claimId ?? "")).ok, true);
  });

  test("[CONSOLE-12] a form shows an invalid option that was folded away", async (t) => {
    const { tab, base } = await setUp(t, "queue/pause");
    await tab.show(base, ["#/queue?name=a", "Pause"]);
    await tab.button("Add").click();
    const dialog = tab.page.getByRole("dialog");
    await dialog.locator("[name=payload]").fill("1");
    await dialog.getByText("Options", { exact: true }).click();
    await dialog.locator("[name=retry]").fill("{x");
    await dialog.getByText("Options", { exact: true }).click();
    await tab.button("Add").click();
    await dialog.locator("[name=retry]").waitFor();
  });
}
