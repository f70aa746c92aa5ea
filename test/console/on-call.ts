/** What a person on call does, starting from the first page of `quorate serve --demo`. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import axe from "axe-core";
import type { Route } from "playwright-core";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { Shell } from "../cli/shell.ts";
import { isLong } from "../support/effort.ts";
import { until } from "../support/until.ts";
import { type OpenTab, type Tab, VIEWS } from "./browser.ts";

const LOCKS = isLong ? 5_000 : 500;
const FIRST_LOAD_BYTES_MAX = 300_000;

export async function assertAccessible(
  { page }: Tab,
  ignored: readonly unknown[] = [],
): Promise<void> {
  await page.evaluate(`globalThis.axe ?? (() => { ${axe.source} })(), undefined`);
  const found = await page.evaluate<axe.Result[]>(
    "axe.run({ resultTypes: ['violations'] }).then((result) => result.violations)",
  );
  assert.deepEqual(
    found
      .filter(({ impact }) => !ignored.includes(impact))
      .map(({ id, nodes }) => `${page.url()} ${id}: ${nodes[0]?.html}`),
    [],
  );
}

export function onCall(open: OpenTab): void {
  describe("on call for the demo shop", () => {
    const shell = new Shell();
    let base: string;
    let q: Quorate;
    const startDemo = async () => {
      const running = shell.start("quorate serve --demo --output json");
      const started = JSON.parse(await running.until(/}\n/)) as { url: string; dataDir: string };
      return { running, ...started };
    };
    before(async () => {
      const { url } = await startDemo();
      base = `${url.replace("quorate:", "http:")}/`;
      q = await connect(url, { service: "filler" });
    });
    after(async () => {
      await q.close();
      await shell.close();
    });
    const firstPage = async (): Promise<Tab> => {
      const tab = await open();
      await tab.show(base, ["", "Needs attention"]);
      return tab;
    };

    test("[CONSOLE-2] the first page loads at most 300 kB, all from its own origin", async (t) => {
      await using tab = await open();
      await tab.show(base, VIEWS.overview);
      const sizes = await tab.page.evaluate<[string, number][]>(
        "performance.getEntries().map((each) => [each.name, each.transferSize ?? 0])",
      );
      // The page repeats its requests for data. Each counts once.
      const bytes = [...new Map(sizes).values()].reduce((sum, size) => sum + size, 0);
      t.diagnostic(`first load: ${bytes} bytes`);
      assert.ok(bytes > 50_000 && bytes <= FIRST_LOAD_BYTES_MAX, `${bytes} bytes`);
      assert.deepEqual(
        tab.requests.filter((url) => !url.startsWith(base)),
        [],
      );
    });

    test("[CONSOLE-3] every page passes axe, light and dark, and fits a phone", async () => {
      await using tab = await open();
      for (const [at, view] of Object.values(VIEWS).entries()) {
        await tab.page.setViewportSize({ width: 1280, height: 800 });
        await tab.show(base, view);
        const schemes = ["light", "dark"] as const;
        for (const colorScheme of schemes.filter((_, each) => isLong || each === at % 2)) {
          await tab.page.emulateMedia({ colorScheme });
          await assertAccessible(tab);
        }
        await tab.page.setViewportSize({ width: 360, height: 700 });
        assert.equal(await tab.page.evaluate("document.documentElement.scrollWidth"), 360, view[0]);
      }
    });

    test("[CONSOLE-4] one click shows why a job failed, and two more retry it", async () => {
      await using tab = await firstPage();
      await tab.link(/emails 12 failed/).click();
      const row = tab.page.locator("tr", { hasText: "reminder/order-981" });
      await row.getByText("connect ETIMEDOUT").waitFor();
      await using details = await open();
      await details.show(base, VIEWS.job);
      for (const text of ["connect ETIMEDOUT", "at sendEmail", "rendered the template"])
        await details.sees(text);
      await row.getByRole("button", { name: "Retry" }).click();
      await tab.button("Retry").click();
      await details.sees("Attempt 1 succeeded");
      assert.equal((await q.queue("emails").get("reminder/order-981"))?.state, "done");
    });

    test("[CONSOLE-4] one click shows the stuck saga, and two more repair it", async () => {
      await using tab = await firstPage();
      await tab.link(/place-order run order-1003: /).click();
      const row = tab.page.locator("tr", { hasText: "order-1003" });
      await row.getByText("accounting: 503").waitFor();
      await row.getByRole("button", { name: "Retry" }).click();
      await tab.button("Retry").click();
      await tab.sees("Retry: done");
      await tab.show(base, [VIEWS.stuck[0], "all steps are done"]);
      assert.equal((await q.saga("place-order").result("order-1003")).ok, true);
    });

    test("[CONSOLE-4] one click shows a deadlock", async () => {
      await using tab = await firstPage();
      await tab.link(/Deadlock/).click();
      // The first page also says "probably a deadlock", so only the figure shows that the click has worked.
      const arrows = tab.page.locator("svg .bad .note");
      await arrows.first().waitFor();
      await tab.sees("Probably a deadlock");
      const labels = await arrows.allTextContents();
      assert.deepEqual(labels.sort(), ["waits for customers/7", "waits for orders/42"]);
    });

    test("[TOP-16] the events of a topic are shown page by page", async () => {
      const events = Array.from({ length: 50 }, (_, at) => ({ payload: `event ${at}.` }));
      await q.topic("paged").publishMany(events);
      await using tab = await open({ viewport: { width: 1280, height: 400 } });
      await tab.show(base, ["#/topic?name=paged", "event 49."]);
      for (const [button, text] of [
        ["Older", "event 10."],
        ["Oldest", "event 0."],
        ["Newer", "event 39."],
      ] as const) {
        await tab.button(button).click();
        await tab.sees(text);
        assert.ok((await tab.page.evaluate<number>("scrollY")) > 0, "the page must not jump");
      }
    });

    test("[CONSOLE-5] an action on many jobs says how many, asks, and changes only those", async () => {
      await using tab = await open();
      const failed = async (): Promise<number> => (await q.queue("emails").explain()).failed;
      await tab.show(base, ["#/queue?name=emails", "Retry 8"]);
      await tab.button("Delete all").click();
      await tab.sees("This affects 11 failed jobs. It cannot be undone.");
      await assertAccessible(tab);
      await tab.page.keyboard.press("Escape");
      assert.equal(await failed(), 11);

      await tab.button("Retry 8").click();
      await tab.sees("This affects 8 jobs");
      await tab.button("Retry 8").click();
      await until(
        async () => (await failed()) === 3,
        () => "8 jobs to be retried",
      );

      await tab.page.getByLabel("Search jobs").fill("LESLIE@typo");
      await tab.page.locator("tbody:has(input):not(:has(tr + tr))").getByRole("checkbox").check();
      await tab.button("Delete 1").click();
      await tab.button("Delete 1").click();
      await tab.sees("Delete 1: done");
      assert.equal(await q.queue("emails").get("reminder/order-984"), undefined);
      assert.equal(await failed(), 2);
    });

    test("[CONSOLE-15] five kinds show their policy, and an override is set and cleared", async () => {
      await q.outbox("hooks", { timeoutMs: 7_000 }).publish(1);
      await using tab = await open();
      const policy = tab.page.locator("section:has(h2:text-is('Policy'))");
      for (const [fragment, text] of [
        ["#/outbox?name=hooks", "7 s"],
        [VIEWS.saga[0], "400 ms"],
        [VIEWS.schedule[0], "*/10"],
        [VIEWS.topic[0], "60 min"],
        [VIEWS.tenants[0], "Per tenant"],
      ] as const) {
        await tab.page.goto(base + fragment);
        await policy.getByText(text).waitFor();
      }
      await tab.button("Override").click();
      await tab.page.locator("dialog [name=rate]").fill("7/min");
      await tab.button("Override").click();
      await tab.sees("7/min");
      assert.deepEqual((await q.queue("imports").explain()).override, { rate: "7/min" });
      for (const _ of [1, 2]) await tab.button("Clear override").click();
      await tab.sees("Clear override: done");
      assert.equal((await q.queue("imports").explain()).override, undefined);
    });

    test("[CONSOLE-16] actions on a tenant change no other, and a queue can be deleted", async () => {
      const jobs = q.queue("shared");
      const add = (...all: string[]) => jobs.addMany(all.map((tenant) => ({ payload: 1, tenant })));
      await add("big", "small");
      for (const { claimId } of (await jobs.claim({ limit: 2 })).jobs)
        await jobs.fail(claimId, "no", { final: true });
      await add("big", "big", "small");
      await using tab = await open();
      await tab.show(base, ["#/queue?name=shared", "Largest tenants"]);
      for (const name of ["Pause", "Resume"]) {
        await tab.page.locator("tr", { hasText: "big" }).getByRole("button", { name }).click();
        await tab.sees(`${name}: done for tenant big`);
        const { paused, pausedTenants = [] } = await jobs.explain();
        assert.deepEqual([paused, pausedTenants], [false, name === "Pause" ? ["big"] : []]);
      }
      await tab.link("big").click();
      for (const [state, name, count] of [
        ["failed", "Retry all", 1],
        ["ready", "Cancel all", 3],
      ] as const) {
        await tab.page.getByLabel("States").getByRole("link", { name: state }).click();
        await tab.button(name).click();
        await tab.sees(`This affects all ${state} jobs of tenant big.`);
        await tab.button(name).click();
        await tab.sees(`Count: ${count}.`);
      }
      await tab.sees("No jobs here");
      await tab.button("Delete queue").click();
      await tab.page.getByRole("dialog").getByText("1 ready, 1 failed").waitFor();
      await tab.button("Delete queue").click();
      await tab.sees("Nothing is stored for this queue");
    });

    test("[CONSOLE-6] a kind without a page of its own has forms, lists and buttons", async () => {
      await using tab = await open();
      await tab.show(base, ["#/latch?name=warm", "Nothing is stored for this latch"]);
      await tab.button("All methods").click();
      await tab.page.getByRole("button", { name: "Count down" }).click();
      await tab.page.getByLabel("how many countdowns open it").fill("3");
      await tab.button("Count down").click();
      await tab.sees("Count: 2.");
      await tab.button("Delete").click();
      await tab.sees("It cannot be undone.");
      await tab.button("Delete").click();
      await tab.sees("Nothing is stored for this latch");

      await q.inventory("concert").stock(["A1"]);
      await q.inventory("concert").hold(["A1"], { for: "ann", holdMs: 600_000 });
      await tab.show(base, ["#/inventory?name=concert", "ann"]);
      await tab.page
        .locator("tr", { hasText: "ann" })
        .getByRole("button", { name: "Void" })
        .click();
      await tab.button("Void").click();
      await tab.sees(/"state": "voided"/);
      assert.ok((await q.inventory("concert").hold(["A1"], { for: "bob", holdMs: 1_000 })).ok);
    });

    test("[CONSOLE-12] the first page shows the trouble of inner namespaces", async () => {
      const tenants = q.namespace("tenants");
      await tenants.namespace("acme").namespace("eu").queue("invoices").add(1);
      await using tab = await open();
      await tab.show(base, ["#/?namespace=tenants", "Needs attention (1)"]);
      await tab.link(/invoices .*in namespace tenants \/ acme \/ eu/).click();
      await tab.sees("1 ready");
      await tenants.namespace("acme").namespace("eu").queue("invoices").cancel("#1");
      await Promise.all(
        Array.from({ length: 21 }, (_, at) => tenants.namespace(`t${at}`).counter("c").add(1)),
      );
      await tab.show(base, ["#/?namespace=tenants", "Some namespaces were not fully checked"]);
    });

    test("[CONSOLE-12] without a response, an action may have happened, and nothing looks well", async () => {
      await using tab = await open();
      await tab.show(base, ["#/?namespace=staging", "Nothing needs attention"]);
      await tab.page.route("**/v1/config?*", (route) => route.abort());
      await tab.sees("This page is incomplete or out of date");
      assert.equal(await tab.page.getByText("Nothing needs attention").count(), 0);

      await tab.page.route("**/v1/schedule/pause?*", async (route) => {
        await route.fetch();
        await route.abort();
      });
      await tab.show(base, VIEWS.schedule);
      await tab.button("Pause").click();
      await tab.sees("It may have happened");
      assert.equal(await tab.page.getByRole("dialog").getByRole("button").innerText(), "Close");
      await tab.sees("None while it is paused");
    });

    test("[CONSOLE-12] a read or an action that the server never answers times out", async () => {
      await q.queue("silent").add(1, { id: "one" });
      await using tab = await open();
      await tab.show(base, ["#/queue?name=silent&id=one", "Payload"]);
      await tab.page.evaluate(
        "{ const timeout = AbortSignal.timeout; AbortSignal.timeout = () => timeout.call(AbortSignal, 1_000); }",
      );
      await tab.page.route("**/v1/queue/{get,pause}?*", () => {});
      await tab.sees("The server does not respond");
      await tab.show(base, ["#/queue?name=silent", "Pause"]);
      await tab.button("Pause").click();
      await tab.sees("It may have happened");
    });

    test("[CONSOLE-12] a bulk action reports an unknown outcome, also in another namespace", async () => {
      for (const id of ["a", "b"]) await q.queue("doubtful").add(1, { id });
      await using tab = await open();
      const held: Route[] = [];
      await tab.page.route("**/v1/queue/cancel?*", (route) => void held.push(route));
      await tab.show(base, ["#/queue?name=doubtful&state=ready", "Pause"]);
      for (const at of [0, 1])
        await tab.page.locator("tbody").getByRole("checkbox").nth(at).check();
      await tab.button("Cancel 2").click();
      await tab.button("Cancel 2").click();
      await until(
        () => held.length === 2,
        () => "both calls",
      );
      await tab.show(base, ["#/?namespace=staging", "Nothing needs attention"]);
      await held[0]?.fulfill({ status: 403, json: { outcome: "definite", detail: "denied" } });
      await held[1]?.abort();
      await tab.sees("It may have happened");
    });

    test("[CONSOLE-1] changes of an object do not make the page repeat a slow request sooner", async () => {
      const slowMs = 400;
      await using tab = await open();
      const began: number[] = [];
      await tab.page.route("**/v1/counter?name=busy", async (route) => {
        began.push(performance.now());
        await delay(slowMs);
        await route.continue().catch(() => {});
      });
      await tab.page.goto(`${base}#/counter?name=busy`);
      await until(
        async () => (await q.counter("busy").add(1), began.length >= 3),
        () => `${began.length} requests`,
      );
      const [first = 0, , third = 0] = began;
      assert.ok(third - first >= 2 * 5 * slowMs, `${third - first} ms`);
    });

    test(`[CONSOLE-4] the keyboard alone finds who holds orders/42 among ${LOCKS} locks`, async () => {
      const names = Array.from({ length: LOCKS }, (_, at) => `orders/${at}`);
      for (let at = 0; at < LOCKS; at += 250)
        await Promise.all(names.slice(at, at + 250).map((name) => q.lock(name).tryAcquire()));
      await using tab = await firstPage();
      await tab.page.keyboard.type("/orders/42");
      // Once the demo has run for five minutes, the line also reports the wait as trouble.
      await tab.link(/orders\/42 (a caller has waited .+, )?held by billing/).waitFor();
      await tab.page.keyboard.press("Enter");
      await tab.page
        .locator("section", { hasText: "Holders" })
        .getByText(/^billing@/)
        .waitFor();
      await tab.sees(/^behind billing@/);
    });

    test("[HIS-52] the demo has the order that the search suggests, and logs an action", async () => {
      const { running, url } = await startDemo();
      await using shop = await connect(url);
      await until(
        async () => (await shop.find("order-42")).items.length === 3,
        () => "the key, the run and the job",
      );
      await fetch(`${url.replace("quorate:", "http:")}/v1/queue/pause`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: '{"name":"documents"}',
      });
      await shop.close();
      running.signal("SIGINT");
      assert.match((await running.ended).stderr, /"action":"pause"/);
    });

    test("[CONSOLE-10] the demo deletes its store when it stops", async () => {
      const { running, dataDir } = await startDemo();
      assert.ok(existsSync(dataDir));
      running.signal("SIGINT");
      const { code, stderr } = await running.ended;
      assert.deepEqual(
        { code, stderr, isLeft: existsSync(dataDir) },
        { code: 0, stderr: "", isLeft: false },
      );
    });
  });
}
