/** Five incidents among 200 queues on PostgreSQL, as a person on call meets them in Chromium. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { define, type Quorate, steps } from "../../src/sdk/index.ts";
import { onPostgres } from "../backends/postgres/fixture.ts";
import { Shell } from "../cli/shell.ts";
import { until } from "../support/until.ts";
import { findProgram, launch, Tab } from "./browser.ts";
import { assertAccessible } from "./on-call.ts";

const [slowMs, retry] = [1_000, { attempts: 1 }];
const viewport = { width: 1280, height: 720 };
const many = <T>(length: number, payloadOf: (at: number) => T) =>
  Array.from({ length }, (_, at) => ({ payload: payloadOf(at) }));

/** These queues come first by name, and 20 of them have one failed job. */
async function addOtherQueues(q: Quorate): Promise<void> {
  for (let at = 0; at < 198; at++) {
    const queue = q.queue(`a-${at}`);
    await queue.add(at);
    for (const { claimId } of (await queue.claim()).jobs)
      await (at < 20 ? queue.fail(claimId, "no", { final: true }) : queue.complete(claimId));
  }
}

/** Returns a function that ends the outage of the services which the handlers call. */
async function causeIncidents(q: Quorate, hung: Quorate): Promise<() => void> {
  let isDown = true;
  const call = (error: string) => (isDown ? Promise.reject(new Error(error)) : undefined);
  const emails = q.queue<string>("emails", { retry });
  await emails.addMany(many(60, (at) => (at < 40 ? "smtp timeout" : "no such mailbox")));
  emails.work(({ payload }) => call(payload));

  const Order = define.saga("order", { retry });
  q.saga(Order).work(steps(Order).pivot("charge", { run: () => call("the bank is down") }));
  await (await q.saga(Order).start(null, { id: "order-42" })).result();

  await hung.lock("ledger", { slowMs }).acquire();
  void Promise.allSettled([1, 2, 3].map(() => q.lock("ledger", { slowMs }).acquire()));

  const imports = q.queue<string>("imports", { tenant: String, slowMs });
  for (let at = 0; at < 20; at++)
    await imports.addMany(many(1_000, () => (at < 19 ? "acme" : "globex")));
  imports.work(() => sleep(1_000), { concurrency: 1 });

  const views = q.topic(define.topic<number>("views", { partitions: 4, key: String, slowMs }));
  await views.publishMany(many(5_000, Number));
  views.work(() => {}, { group: "audit" });
  views.work(() => sleep(1_000), { group: "reports" });
  await until(
    async () => (await emails.explain()).failed === 60 && (await views.explain()).trouble,
    () => "the incidents",
  );
  return () => void (isDown = false);
}

describe("in a browser", { skip: !findProgram("chromium") && "install chromium" }, () =>
  onPostgres("five incidents among 200 queues", 1, (test) =>
    test("[CONSOLE-30] all are on the first screen, with cause and remedy close by", async ({
      client,
      url,
    }) => {
      const q = await client(url, { logger: { warn: () => {} } });
      await addOtherQueues(q);
      const endOutage = await causeIncidents(q, await client(url, { service: "billing" }));
      await using shell = new Shell();
      const running = shell.start(`quorate console --listen 127.0.0.1:0 --url '${url}'`);
      const [base = ""] = /http:\S+/.exec(await running.until(/\^C stops/)) ?? [];
      await using browser = await launch();
      await using tab = await Tab.open(browser, { viewport });
      const openIncident = async (name: string): Promise<void> => {
        await tab.show(base, ["#/", "All 200 queues"]);
        await tab.link(name).click();
      };

      await tab.show(base, ["#/", "Needs attention (25)"]);
      for (const name of [
        "queue emails",
        "saga order",
        "lock ledger",
        "topic views",
        "queue imports",
      ]) {
        const box = await tab.link(name).boundingBox();
        assert.ok(box && box.y + box.height <= viewport.height, name);
      }
      await assertAccessible(tab);
      endOutage();

      await openIncident("queue emails");
      for (const text of ["smtp timeout", "no such mailbox"]) await tab.sees(text);
      await tab.button("Retry 40").click();
      await tab.button("Retry 40").click();
      await tab.sees("Count: 40.");
      assert.equal((await q.queue("emails").explain()).failed, 20);

      await openIncident("saga order");
      await tab.link("order-42").click();
      await tab.sees("the bank is down");
      await tab.button("Compensate").waitFor();
      for (const _ of [1, 2]) await tab.button("Retry").click();
      await tab.sees("all steps are done");

      await openIncident("lock ledger");
      await tab.sees(/^billing@.*pid/);
      await tab.page.getByTitle("This would be refused").click();
      await tab.sees("restart that process");
      await tab.page.keyboard.press("Escape");

      await openIncident("topic views");
      await tab.sees(
        /and [1-9][\d.]* ended per minute\. The handler takes 1(\.\d)? s\..*drains in/,
      );
      await tab.sees("Group reports can handle 4 partitions at once: add workers");
      await assertAccessible(tab);

      await openIncident("queue imports");
      await tab.sees(/The backlog of 19,9\d\d .*drains in/);
      await tab.sees("Tenant acme has the most work");
      await tab.page
        .locator("tr", { hasText: "acme" })
        .getByRole("button", { name: "Pause" })
        .click();
      await tab.sees("Pause: done for tenant acme");
      assert.deepEqual((await q.queue("imports").explain()).pausedTenants, ["acme"]);
    }),
  ),
);
