/** The search on PostgreSQL, and the log of what a person then does. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { consoleHandler } from "../../src/console/index.ts";
import { onPostgres } from "../backends/postgres/fixture.ts";
import { receiveWebhook } from "../mechanisms/find/order.ts";
import { until } from "../support/until.ts";
import type { OpenTab } from "./browser.ts";
import { assertAccessible } from "./on-call.ts";

export function searchPage(open: OpenTab): void {
  onPostgres("the search", 1, (test) =>
    test("[HIS-41] [HIS-50] an id leads to a webhook's key, job and run, and a change is logged", async ({
      client,
      pool,
      url,
    }) => {
      const lines: string[] = [];
      const q = await client(url, { logger: { warn: () => {}, info: (line) => lines.push(line) } });
      const authorize = () => ({ access: "write", namespace: "shop", user: "ann" }) as const;
      const server = createServer(consoleHandler(q, { authorize, redact: ["card"] }).node);
      await once(server.listen(0, "127.0.0.1"), "listening");
      using _ = { [Symbol.dispose]: () => server.close().closeAllConnections() };
      const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
      await receiveWebhook(q.namespace("shop"), pool, "evt_1");

      await using tab = await open({ bypassCSP: true });
      await tab.show(base, ["#/search?search=acme", "tenant/acme/billing"]);
      await tab.page.getByLabel("Find an id or a name").fill("evt_1");
      await tab.link(/once stripe done/).waitFor();
      await assertAccessible(tab);
      for (const name of [
        /once stripe done/,
        /queue tenant.acme.billing ready/,
        /saga ship running/,
      ]) {
        await tab.link(name).click();
        await tab.sees("[redacted]");
        assert.doesNotMatch(await tab.page.content(), /sesame/);
        await tab.page.goBack();
      }

      // Programs call `add` all the time, so only the console's call is logged.
      await q.namespace("shop").counter("seats").add(1);
      await tab.page.goto(`${base}#/counter?name=seats`);
      await tab.button("All methods").click();
      await tab.page.getByRole("button", { name: /^Add/ }).click();
      await tab.page.getByRole("dialog").getByLabel(/^By/).fill("2");
      await tab.button("Add").click();
      await until(
        () => lines.length > 0,
        () => "a line in the log",
      );
      assert.deepEqual(lines, [
        'operator: user=ann action=add object="counter seats" namespace=shop outcome=ok',
      ]);
    }),
  );
}
