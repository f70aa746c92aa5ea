/** `q.find` on PostgreSQL, and for a user with few permissions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Permission, protocolHandler } from "../../../src/protocol/index.ts";
import type { FindResult, Quorate } from "../../../src/sdk/index.ts";
import { onPostgres } from "../../backends/postgres/fixture.ts";
import { Caller, serverWithUsers } from "../../protocol/secured.ts";
import { linesOf, placeOrder, receiveWebhook } from "./order.ts";

const WEBHOOK = ["once stripe done", "queue tenant/acme/billing ready", "saga ship running"];

async function findAs(q: Quorate, permission: Permission, query: string): Promise<FindResult> {
  const { fetch } = protocolHandler(q, { authorize: () => permission, redact: ["card"] });
  const text = await (await fetch(new Request(`http://localhost/v1/find?${query}`))).text();
  assert.doesNotMatch(text, /sesame/);
  return JSON.parse(text) as FindResult;
}

onPostgres("find on PostgreSQL", 1, (test) => {
  test("[HIS-41] another process finds a webhook's key, job and run right after their commit", async ({
    client,
    pool,
  }) => {
    const [app, support] = [await client(), await client()];
    // Each namespace is new, so its objects have no key at the time of the commit.
    for (const [namespace, search] of Object.entries({
      sdk: () => support.namespace("sdk").find("evt_1"),
      http: () => findAs(support, { access: "read", namespace: "http" }, "id=evt_1"),
    })) {
      await receiveWebhook(app.namespace(namespace), pool, "evt_1");
      const found = await search();
      assert.deepEqual([linesOf(found).toSorted(), found.skipped], [WEBHOOK, []]);
    }
  });

  test("[HIS-43] a tenant finds nothing outside its namespace", async ({ client, pool }) => {
    const q = await client();
    for (const each of [q, q.namespace("acme")]) await receiveWebhook(each, pool, "evt_1");
    for (const query of ["id=evt_1", "id=evt_1&namespace=acme", "id=evt_1&namespace=../acme"])
      assert.deepEqual(await findAs(q, { access: "read", namespace: "acm" }, query), {
        ok: true,
        items: [],
        skipped: [],
      });
    assert.equal(
      (await findAs(q, { access: "read", namespace: "acme" }, "id=evt_1")).items.length,
      3,
    );
  });
});

test("[HIS-42] a user who may only read finds its items, and learns what it may not search", async () => {
  await using server = await serverWithUsers();
  await placeOrder(server.q.namespace("shop"), "a");
  const own = (await server.reader.send("find?id=a")).body as unknown as FindResult;
  assert.deepEqual([own.items.length, own.skipped], [7, []]);
  const stranger = new Caller(server.writer.url, server.token, "namespace=shop");
  const other = (await stranger.send("find?id=a")).body as unknown as FindResult;
  assert.deepEqual(other.items, []);
  assert.ok(other.skipped.includes("objects of the kind queue: permission denied"));
});
