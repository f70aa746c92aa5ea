/** Tests the rate limit middleware with each adapter. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as forExpress from "../../../src/sdk/http/express.ts";
import * as forFastify from "../../../src/sdk/http/fastify.ts";
import { rateLimit } from "../../../src/sdk/http/fetch.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import type { Limit, RateLimitOptions } from "../../../src/sdk/http/rate-limit.ts";
import { connect } from "../../../src/sdk/index.ts";
import { servers } from "./servers.ts";

const left = { "RateLimit-Policy": '"api";q=2;w=60', RateLimit: '"api";r=1;t=30' };
const limit: Limit = {
  allow: async (key) => {
    if (key === "ann") return { ok: true, headers: left };
    if (key === undefined) throw new Error("no key");
    const headers = { ...left, "Retry-After": "30" };
    const reason = key === "bob" ? "limited" : "outage";
    return { ok: false, reason, why: `${String(key)} has to wait`, headers };
  },
};

for (const [name, serve] of Object.entries(servers))
  describe(`rate limits with ${name}`, () => {
    test("[HTT-14] an exhausted limit returns 429, an outage returns 503, and RateLimit headers are set", async () => {
      await using q = await connect("memory:");
      const once = q.once("payments", { keepMs: 1_000, onUnknown: "rerun" });
      await using server = await serve(once, () => ({}), limit);
      const url = server.url.replace("payments", "limited");
      const send = (account?: string): Promise<Response> =>
        fetch(url, account === undefined ? {} : { headers: { "x-account": account } });
      const statuses = [];
      for (const account of ["ann", "bob", "cid"]) {
        const response = await send(account);
        statuses.push(response.status);
        const fields = response.headers.get("ratelimit")?.split(", ").toSorted();
        assert.deepEqual(fields, ['"all";r=9;t=1', left.RateLimit]);
        assert.equal(response.headers.get("retry-after"), account === "ann" ? null : "30");
        assert.equal(response.headers.get("x-outer"), name === "fetch" ? null : "yes");
        const { detail } = (await response.json()) as { readonly detail?: string };
        assert.equal(detail, account === "ann" ? undefined : `${account} has to wait`);
      }
      assert.deepEqual(statuses, [200, 429, 503]);
      assert.equal((await send()).status, 500, "a request without a key is an error");
    });
  });

test("[HTT-14] the key may be a number, such as the id of a user", async () => {
  await using q = await connect("memory:");
  const api = q.limit("api", { rate: "2/min", onOutage: "open" });
  const limited = rateLimit(api, { key: () => 42 }, () => new Response());
  assert.equal((await limited(new Request("http://a"))).status, 200);
});

test("[HTT-17] the limit gets cost and timeoutMs", async (t) => {
  const allow = t.mock.fn(limit.allow.bind(limit));
  for (const cost of [3, ({ method }: Request) => method.length]) {
    const limited = rateLimit(
      { allow },
      { key: () => "ann", cost, timeoutMs: 50 },
      () => new Response(),
    );
    await limited(new Request("http://a"));
    assert.deepEqual(allow.mock.calls.at(-1)?.arguments, ["ann", { cost: 3, timeoutMs: 50 }]);
  }
});

test("[HTT-17] an undefined key does not compile, and its error says what to do", async () => {
  await using q = await connect("memory:");
  const api = q.limit("api", { rate: "2/min", onOutage: "open" });
  type Key = ReturnType<RateLimitOptions<Request>["key"]>;
  assert.ok(true satisfies undefined extends Key ? false : true);
  const limited = rateLimit(api, { key: () => undefined as never }, () => new Response());
  await assert.rejects(limited(new Request("http://a")), /limit api: the key is undefined/);
});

test("[HTT-17] each adapter refuses an unknown option", () => {
  const options = { key: () => "ann", windowMs: 1_000 };
  for (const create of [
    () => rateLimit(limit, options, () => new Response()),
    () => forExpress.rateLimit(limit, options),
    () => forFastify.rateLimit(limit, options),
    () => forHono.rateLimit(limit, options),
  ])
    assert.throws(create, { code: "INVALID", message: /no option windowMs/ });
});
