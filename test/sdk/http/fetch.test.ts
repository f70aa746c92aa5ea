/** Tests idempotency keys in the adapters that use the Fetch API's requests and responses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import * as forFetch from "../../../src/sdk/http/fetch.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import { connect } from "../../../src/sdk/index.ts";
import { gate } from "../../mechanisms/assignment/queue/fixture.ts";
import { until } from "../../support/until.ts";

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

const POST = { method: "POST", headers: { "idempotency-key": "k" } };

for (const end of ["fails", "is cancelled", "is read"])
  test(`[HTT-10] the key of a stream over 1 MiB waits for its end, if the stream ${end}`, async () => {
    await using q = await connect("memory:");
    const [once, sent] = [q.once("o", hold), gate()];
    let steps = 0;
    async function* rows(): AsyncGenerator<Uint8Array> {
      yield new Uint8Array(2 << 20);
      await sent.opened;
      for (; steps < 9; steps++) yield new Uint8Array(1);
      if (end === "fails") throw new Error("the query failed");
    }
    const handler = (): Response => new Response(ReadableStream.from(rows()));
    const serve = forFetch.idempotent(once, { scope: () => "ann" }, handler);
    const response = await serve(new Request("http://shop/", POST));
    assert.equal((await once.get("ann/k"))?.state, "running");
    sent.open();
    if (end === "fails") await assert.rejects(response.arrayBuffer());
    else if (end === "is cancelled") await response.body?.cancel();
    else assert.equal((await response.arrayBuffer()).byteLength, (2 << 20) + 9);
    await until(
      async () => (await once.get("ann/k"))?.state === (end === "fails" ? "unknown" : "done"),
      () => "the key has another state",
    );
    assert.equal(steps, 9);
  });

test("[HTT-10] an endless stream without a client does not block timers, and is cancelled", async () => {
  await using q = await connect("memory:");
  const [once, cancelled, chunk] = [q.once("o", hold), gate(), new Uint8Array(1 << 16)];
  const order: string[] = [];
  const endless = new ReadableStream<Uint8Array>({
    pull: (controller) => controller.enqueue(chunk),
    cancel: () => (order.push("cancel"), cancelled.open()),
  });
  const serve = forFetch.idempotent(once, { scope: () => "ann" }, () => new Response(endless));
  const response = await serve(new Request("http://shop/", POST));
  setTimeout(() => order.push("timer"), 0);
  await response.body?.cancel();
  await cancelled.opened;
  assert.deepEqual(order, ["timer", "cancel"]);
  await until(
    async () => (await once.get("ann/k"))?.state === "unknown",
    () => "the outcome is not unknown",
  );
});

test("[HTT-4] a stream of strings is replayed as text", async () => {
  await using q = await connect("memory:");
  const handler = (): Response => new Response(ReadableStream.from(["paid ", "42 €"]) as never);
  const serve = forFetch.idempotent(q.once("o", hold), { scope: () => "ann" }, handler);
  await serve(new Request("http://shop/", POST));
  assert.equal(await (await serve(new Request("http://shop/", POST))).text(), "paid 42 €");
});

test("[HTT-1] a quoted key may have spaces and parameters, and QUERY needs no key", async () => {
  await using q = await connect("memory:");
  let runs = 0;
  const once = q.once("orders", { keepMs: 60_000, onUnknown: "rerun" });
  const handle = forFetch.idempotent(once, { scope: () => "all" }, () => Response.json(++runs));
  const send = async (method: string, key?: string): Promise<unknown> => {
    const headers = key === undefined ? {} : { "idempotency-key": key };
    return await (await handle(new Request("http://shop/", { method, headers }))).json();
  };
  assert.equal(await send("POST", '"order 7"'), 1);
  assert.equal(await send("POST", '"order 7";v=1'), 1);
  assert.equal(await send("QUERY"), 2);
});
