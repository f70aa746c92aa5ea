/**
 * The console behind a proxy, inside an application, and over PostgreSQL.
 *
 * Source: felixmosh/bull-board#217 and #788.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import express from "express";
import { consoleHandler } from "../../src/console/index.ts";
import { connect } from "../../src/sdk/index.ts";
import { onPostgres } from "../backends/postgres/fixture.ts";
import { Shell } from "../cli/shell.ts";
import { serverWithUsers } from "../protocol/secured.ts";
import { until } from "../support/until.ts";
import type { OpenTab, Tab } from "./browser.ts";
import { nginxMissing, startNginx } from "./nginx.ts";

/**
 * Changes a latch just after the page has polled it, which is the worst moment. The page rests after
 * a slow request, so a busy machine needs several tries.
 */
async function assertLive(tab: Tab, countDown: () => Promise<number>): Promise<void> {
  const tookMs: number[] = [];
  while (tookMs.length < 15 && tookMs.every((ms) => ms >= 1_000)) {
    await tab.page.waitForResponse(/v1\/latch\?/);
    const count = await countDown();
    const beganMs = performance.now();
    const shown = tab.page.locator("dd").getByText(String(count), { exact: true });
    // `waitFor` would look only twice a second.
    await until(
      () => shown.isVisible(),
      () => `the count ${count}`,
    );
    tookMs.push(performance.now() - beganMs);
  }
  assert.ok(Math.min(...tookMs) < 1_000, `a change showed after ${tookMs.join(", ")} ms`);
  assert.ok(!tab.requests.some((url) => url.includes("/v1/events")), "the page holds a stream");
}

export function mounts(open: OpenTab): void {
  test(
    "[CONSOLE-1] behind nginx, a user signs in, reloads a deep link, and sees changes",
    { skip: nginxMissing },
    async () => {
      await using server = await serverWithUsers();
      await using nginx = await startNginx(
        `location /ops/quorate/ { proxy_pass ${server.writer.url}/; }`,
      );
      const base = `http://127.0.0.1:${nginx.port}/ops/quorate/`;
      const latch = server.q.namespace("acme").latch("a/../b", { count: 100 });
      await latch.countDown();
      await using tab = await open();
      await tab.show(base, ["#/latch?namespace=acme&name=a/../b", "Sign in to Quorate"]);
      for (const [password, outcome] of [
        ["wrong", "the password is wrong"],
        ["secret", "99"],
      ] as const) {
        await tab.page.getByLabel("User").fill("writer");
        await tab.page.getByLabel("Password").fill(password);
        await tab.button("Sign in").click();
        await tab.sees(outcome);
      }
      await tab.page.reload();
      await assertLive(tab, () => latch.countDown());
      await tab.show(base, ["#/store?namespace=acme", "latch a/../b"]);
      await tab.show(base, ["#/", "You may not read all of this"]);
      await tab.button("Sign out").click();
      await tab.sees("Sign in to Quorate");
      assert.deepEqual(
        tab.requests.filter((url) => !url.startsWith(base)),
        [],
      );
    },
  );

  test("[CONSOLE-1] [CONSOLE-9] in Express, without a trailing slash, a token gives a redacted view", async (t) => {
    await using q = await connect("memory:");
    const { node } = consoleHandler(q, {
      authorize: ({ headers }) =>
        headers.get("authorization") === "Bearer sesame" ? { access: "write" } : undefined,
      readOnly: true,
      redact: ["card"],
    });
    const server = express().use(express.json()).use("/admin/q", node).listen(0, "127.0.0.1");
    t.after(() => server.close().closeAllConnections());
    await once(server, "listening");
    const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}/admin/q`;
    await q.queue("charges").add({ card: "4242 4242", cents: 1_200 });
    const latch = q.latch("warm", { count: 100 });
    await latch.countDown();

    await using tab = await open();
    await tab.show(base, ["#/queue?name=charges", "Sign in to Quorate"]);
    await tab.button("Use a token").click();
    await tab.page.getByLabel("Bearer token").fill("sesame");
    await tab.button("Sign in").click();
    await tab.sees('{"card":"[redacted]","cents":1200}');
    await tab.sees("read-only");
    await tab.page.getByLabel("Search jobs").fill("4242 4242");
    await tab.sees("No jobs match");
    await tab.page.getByLabel("Search jobs").fill("1200");
    await tab.sees('"cents":1200');
    assert.deepEqual(await tab.page.locator("main button").allTextContents(), [
      "All methods",
      "6 hours",
      "7 days",
    ]);
    await tab.page.goto(`${base}#/latch?name=warm`);
    await assertLive(tab, () => latch.countDown());
    assert.deepEqual(
      tab.requests.filter((url) => !url.startsWith(base)),
      [],
    );
  });

  onPostgres("quorate console", 1, (test) =>
    test("[CONSOLE-9] a role that can only read sees the pages, and no button that writes", async (fixture) => {
      const { client, pool, schema, url } = fixture;
      const q = await client(url, { service: "billing" });
      await q.lock("orders/42").acquire();
      await q.queue("emails").add({ to: "ada" }, { id: "welcome" });
      await q.saga("place-order").start({}, { id: "order-1" });
      await pool.query(`create role oncall login; grant usage on schema ${schema} to oncall;
        grant select on all tables in schema ${schema} to oncall`);
      await using shell = new Shell();
      const reader = url.replace("test@", "oncall@");
      const running = shell.start(`quorate console --listen 127.0.0.1:0 --url '${reader}'`);
      const [base = ""] = /http:\S+/.exec(await running.until(/\^C stops/)) ?? [];
      await using tab = await open();
      for (const view of [
        ["#/", "Needs attention (2)"],
        ["#/lock?name=orders/42", "held by billing@"],
        ["#/queue?name=emails", "welcome"],
        ["#/queue?name=emails&id=welcome", "No worker has started it"],
        ["#/saga?name=place-order&id=order-1", "No worker has begun this run"],
        ["#/waits", "No process is waiting"],
        ["#/search?search=order-1", "place-order"],
        ["#/store", "queue emails"],
      ] as const) {
        await tab.show(base, view);
        assert.equal(
          await tab.page.getByText(/Cannot load|incomplete|out of date/).count(),
          0,
          view[0],
        );
        assert.equal(
          await tab.page.getByRole("button", { name: /Pause|Cancel|Revoke/ }).count(),
          0,
        );
      }
      await tab.sees("read-only");
    }),
  );
}
