/** The menu, the sortable lists, and what the pages show of the past. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Browser } from "playwright-core";
import { connect, define, type Quorate, steps } from "../../src/sdk/index.ts";
import { type RunningServer, startServer } from "../../src/server/index.ts";
import { findProgram, launch, Tab } from "./browser.ts";

describe("lists and history", { skip: !findProgram("chromium") && "install chromium" }, () => {
  let browser: Browser;
  let server: RunningServer;
  let base: string;
  let q: Quorate;
  before(async () => {
    browser = await launch();
    server = await startServer({ listen: "127.0.0.1:0" });
    base = `${server.clientUrls[0]}/`;
    q = await connect(server.url);
  });
  after(async () => {
    for (const each of [browser, q, server]) await each.close();
  });

  test("[CONSOLE-31] unused kinds are folded and not read, and a list sorts beyond its first rows", async () => {
    const delayed = [...Array.from({ length: 60 }, (_, at) => `a${at}`), "y", "y"];
    await Promise.all(delayed.map((name) => q.queue(name).add(1, { delayMs: 600_000 })));
    await q.queue("z").add(1);
    await using tab = await Tab.open(browser);
    await tab.show(base, ["#/", "All 62 queues"]);
    const menu = tab.page.getByLabel("Pages").getByRole("link");
    assert.deepEqual(await menu.allInnerTexts(), ["Overview", "Wait graph", "Store", "Queues"]);
    assert.ok(!tab.requests.some((url) => url.includes("/v1/saga")));
    await menu.last().click();
    const first = tab.page.locator("tbody tr:first-child");
    for (const [column, name] of [
      ["Delayed", "y"],
      ["Delayed", "z"],
      ["Name", "a0"],
    ] as const) {
      await tab.button(column).click();
      await first.getByRole("link", { name, exact: true }).waitFor();
    }

    await tab.show(base, ["#/?namespace=empty", "Nothing needs attention"]);
    await tab.page.route("**/v1/kinds?*", (route) => route.abort());
    await tab.page.reload();
    await tab.sees("This page is incomplete");
  });

  test("[CONSOLE-32] a new tab shows the counts and the last ends of jobs that are not kept", async () => {
    const queue = q.queue("night");
    for (const id of ["first", "second", "third"]) await queue.add(1, { id });
    for (const { claimId } of (await queue.claim({ limit: 2 })).jobs) await queue.complete(claimId);
    await using tab = await Tab.open(browser);
    await tab.show(base, ["#/queue?name=night", "History by minute"]);
    await tab.sees(/Counts.*added 3.*done 2/);
    await tab.button("7 days").click();
    await tab.sees("History by hour");
    await tab.sees(/Counts.*added 3.*done 2/);
    await tab.link("Ended").click();
    await tab.sees("Took");
    const ids = await tab.page.locator("[data-label=Id]").allInnerTexts();
    assert.deepEqual(ids.sort(), ["first", "second"]);
  });

  test("[CONSOLE-33] a wait ends at a local time, and a dialog keeps the spelling of an id", async () => {
    const Trial = define.saga("trial");
    q.saga(Trial).work(steps(Trial).signal("paid", { timeoutMs: 259_200_000 }));
    await q.saga(Trial).start(null, { id: "initech" });
    await using tab = await Tab.open(browser);
    await tab.page.goto(`${base}#/saga?name=trial&id=initech`);
    await tab.sees(/until \d+ \w+ \d{4}/);
    await tab.button("Cancel").click();
    await tab.sees(/initech in saga trial/);
  });
});
