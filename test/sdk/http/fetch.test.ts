/** Tests idempotency keys in the adapters that use the Fetch API's requests and responses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import * as forFetch from "../../../src/sdk/http/fetch.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import { connect } from "../../../src/sdk/index.ts";

const hold = { keepMs: 86_400_000, onUnknown: "hold" } as const;

test("[HTT-7] a refusal frees the key only if it certainly refuses the same request", async () => {
  await using q = await connect("memory:");
  const [once, ann, all] = [q.once("o", hold), { scope: () => "ann" }, { key: () => "all" }];
  const full = q.limit("full", { rate: "1/h", onOutage: "closed" });
  const roomy = q.limit("roomy", { rate: "9/h", onOutage: "closed" });
  await full.allow("all");
  const app = new Hono().use(forHono.idempotent(once, ann));
  app.use((c, next) => ((c.req.raw = c.req.raw.clone()), next()), forHono.rateLimit(full, all));
  const inner = forFetch.rateLimit(full, all, () => assert.fail());
  const limited = forFetch.rateLimit(roomy, all, inner);
  const cases = [
    [app.fetch, undefined],
    [forFetch.idempotent(once, ann, (request) => limited(request)), undefined],
    // The handler has run, and passes on the refusal of another request.
    [forFetch.idempotent(once, ann, ({ url }) => limited(new Request(url))), "unknown"],
    [forFetch.idempotent(once, ann, (request) => limited(new Request(request))), "unknown"],
  ] as const;
  for (const [at, [serve, state]] of cases.entries()) {
    const init = { method: "POST", headers: { "idempotency-key": `k${at}` } };
    const { status } = await serve(new Request("http://shop/", init));
    assert.deepEqual([at, status, (await once.get(`ann/k${at}`))?.state], [at, 429, state]);
  }
});

test("[HTT-19] a Fetch replay drops the text of a status that allows no body", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", hold);
  const fail = (): Response => new Response(null, { status: 500 });
  const serve = forFetch.idempotent(once, { scope: () => "ann" }, fail);
  for (const status of [204, 205, 304]) {
    const init = { method: "POST", headers: { "idempotency-key": `k${status}` } };
    await serve(new Request("http://shop/", init));
    await once.resolve(`ann/k${status}`, { result: { status, text: "paid" } });
    const replay = await serve(new Request("http://shop/", init));
    assert.deepEqual([replay.status, replay.body], [status, null]);
  }
});
