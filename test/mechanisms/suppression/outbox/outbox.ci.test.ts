/** Tests the backend-independent behaviour of the outbox relay. */
import assert from "node:assert/strict";
import { Agent, createServer, get } from "node:http";
import { test } from "node:test";
import { connect, define } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { listen } from "../../../sdk/http/servers.ts";
import { until } from "../../../support/until.ts";

const Hooks = define.outbox<string>("hooks", { key: (payload) => payload.slice(0, 1) });

test("[BOX-2] [BOX-3] a message that gets a 500 is retried indefinitely and blocks only its own key", async () => {
  const { q, clock } = await virtual();
  const { id } = await q.outbox(Hooks).publish("a1");
  for (const payload of ["a2", "b1", "b2"]) await q.outbox(Hooks).publish(payload);
  const delivered: string[] = [];
  const refused: string[] = [];
  let isDown = true;
  q.outbox(Hooks).relay((message) => {
    const fails = isDown && message.payload === "a1";
    if (fails) refused.push(message.id);
    else delivered.push(message.payload);
    return new Response(null, { status: fails ? 500 : 204 });
  });
  await clock.advance(600_000);
  assert.deepEqual(delivered, ["b1", "b2"]);
  assert.ok(refused.length > 10 && refused.every((each) => each === id));
  assert.match((await q.outbox(Hooks).get(id))?.error ?? "", /status 500/);
  isDown = false;
  await clock.advance(120_000);
  assert.deepEqual(delivered, ["b1", "b2", "a1", "a2"]);
  await q.close();
});

test("[BOX-2] if the receiver never responds, the message is resent with a higher token", async () => {
  const { q, clock } = await virtual();
  await q.outbox(Hooks).publish("a1");
  const tokens: number[] = [];
  q.outbox(Hooks).relay(async ({ token, signal }) => {
    if (tokens.push(token) === 1)
      await new Promise((_resolve, reject) => signal.addEventListener("abort", reject));
  });
  await clock.advance(60_000);
  const [first = 0, second = 0, ...more] = tokens;
  assert.ok(second > first && more.length === 0, tokens.join());
  await q.close();
});

test("[BOX-1] message ids differ between outboxes, and explain does not list an outbox as a queue", async () => {
  await using q = await connect("memory:");
  assert.notDeepEqual(await q.outbox("a").publish(1), await q.outbox("b").publish(1));
  assert.deepEqual(
    (await q.explain("a")).map(({ kind }) => kind),
    ["outbox"],
  );
});

test("[BOX-2] the relay checks the status of a node:http response and frees the connection for reuse", async () => {
  const ports: unknown[] = [];
  const receiver = createServer((req, res) => {
    res.writeHead(ports.push(req.socket.remotePort) === 1 ? 500 : 200).end("body");
  });
  await using server = await listen(receiver);
  await using q = await connect("memory:");
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  await q.outbox(define.outbox("http", { retry: { minMs: 1 } })).publish(1);
  q.outbox("http").relay(() => new Promise((resolve) => get(server.url, { agent }, resolve)));
  await until(
    () => ports.length === 2,
    () => "the message was not resent",
  );
  assert.equal(ports[1], ports[0]);
});

test("[BOX-2] the error of a refused message shows the start of the response body", async () => {
  await using world = await virtual();
  const hooks = world.q.outbox("hooks", { retry: { attempts: 1 } });
  const { id } = await hooks.publish(1);
  hooks.relay(() => new Response(`{"missing":"zip"}${" ".repeat(1e6)}`, { status: 422 }));
  await world.clock.advance(100);
  assert.match((await hooks.get(id))?.error ?? "", /status 422: \{"missing":"zip"\}$/);
});

test("[BOX-3] after its last attempt a message is kept as failed, and the next one is sent", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Limited = define.outbox<number>("limited", { key: () => "k", retry: { attempts: 2 } });
  const { id } = await q.outbox(Limited).publish(500);
  await q.outbox(Limited).publish(204);
  const sent: number[] = [];
  q.outbox(Limited).relay(({ payload: status }) => {
    sent.push(status);
    return new Response(null, { status });
  });
  await clock.advance(10_000);
  assert.deepEqual(sent, [500, 500, 204]);
  assert.equal((await q.outbox(Limited).get(id))?.state, "failed");
});

test("the error for an invalid outbox option names the outbox", () => {
  assert.throws(() => define.outbox("a", { claimMs: 1 }), /outbox a: claimMs/);
});

test("[BOX-6] an operator sees a message that keeps failing, pauses the outbox and sends it at once", async () => {
  await using world = await virtual({ strict: true });
  const hooks = world.q.outbox("hooks");
  let isDown = true;
  const sent: unknown[] = [];
  hooks.relay(({ payload }) => (isDown ? Promise.reject(new Error("down")) : sent.push(payload)));
  await hooks.publish(1);
  await world.clock.advance(600_000);
  const { kind, trouble = "" } = await hooks.explain();
  assert.match(`${kind}: ${trouble}`, /^outbox: a message has failed \d+ times \(Error: down\)$/);
  isDown = false;
  await hooks.pause();
  assert.equal(await hooks.retryAll(), 1);
  await world.clock.advance(100);
  assert.deepEqual(sent, []);
  await hooks.resume();
  await world.clock.advance(100);
  assert.deepEqual(sent, [1]);
});

test("[BOX-8] new messages pass any number of older ones whose receiver hangs", async () => {
  await using world = await virtual();
  const box = world.q.outbox("o", { timeoutMs: 1_000, retry: { minMs: 100, maxMs: 100 } });
  for (let n = 0; n < 6; n++) await box.publish("hangs");
  let sent = 0;
  box.relay(({ payload }) => (payload === "hangs" ? new Promise(() => {}) : sent++), {
    concurrency: 2,
    onError: () => {},
  });
  await world.clock.advance(5_000);
  for (let n = 0; n < 10; n++) await box.publish("healthy");
  await world.clock.advance(1_100);
  assert.equal(sent, 10);
});

test("[BOX-6] a message whose receiver hangs is trouble during its attempts too", async () => {
  await using world = await virtual();
  const box = world.q.outbox("o", { timeoutMs: 1_000, retry: { minMs: 0, maxMs: 0 } });
  await box.publish("hangs");
  box.relay(() => new Promise(() => {}), { onError: () => {} });
  await world.clock.advance(132_500);
  const { running, trouble = "" } = await box.explain();
  assert.equal(running, 1);
  assert.match(trouble, /a message has failed 1\d times \(.*TIMEOUT/);
});

test("[BOX-8] a message that has failed is sent again during a backlog", async () => {
  await using world = await virtual();
  const box = world.q.outbox("o");
  for (let n = 0; n < 20; n++) await box.publish(n, { id: `m${n}` });
  box.relay(
    async ({ id, attempt }) => {
      await world.clock.sleep(1_000);
      assert.ok(id !== "m0" || attempt > 2);
    },
    { concurrency: 1, onError: () => {} },
  );
  await world.clock.advance(12_000);
  assert.equal(await box.get("m0"), undefined);
});

test("[WRK-5] a message that kills each relay lets the others pass", async () => {
  await using world = await virtual();
  const [box, claimed] = [world.q.outbox("o"), [] as unknown[]];
  for (const payload of ["kills", "healthy"]) await box.publish(payload);
  for (let starts = 0; starts < 6; starts++) {
    claimed.push((await box.claim({ limit: 1, claimMs: 1_000 })).messages[0]?.payload);
    await world.clock.advance(20_000);
  }
  assert.equal(claimed.indexOf("healthy"), 5);
});

for (const [what, failuresOf, failMs] of [
  ["while later ones keep failing once", (n: number) => (n < 4 ? 2 : n % 2), 100],
  ["soon after a slow failure", (n: number) => Number(n < 4), 3_000],
  ["beside one that always fails", (n: number) => (n === 4 ? Infinity : Number(n < 4) * 3), 100],
] as const)
  test(`[BOX-8] under a lasting backlog, messages are sent again ${what}`, async () => {
    await using world = await virtual();
    const box = world.q.outbox<number>("o", { retry: { minMs: 0, maxMs: 0 } });
    const unsent = new Set([0, 1, 2, 3]);
    for (let n = 0; n < 12; n++) await box.publish(n);
    box.relay(
      async ({ payload, attempt }) => {
        if (attempt === 1) await box.publish(payload + 12);
        const fails = attempt <= failuresOf(payload);
        await world.clock.sleep(fails ? failMs : 100);
        if (fails) throw new Error("refused");
        unsent.delete(payload);
      },
      { concurrency: 4, onError: () => {} },
    );
    await world.clock.advance(7_000);
    assert.deepEqual([...unsent], []);
  });

test("[BOX-3] publish refuses a message for which key returns undefined", async () => {
  await using world = await virtual();
  const options = { key: () => undefined as never };
  for (const box of [world.q.outbox("a", options), world.q.outbox(define.outbox("b", options))])
    await assert.rejects(box.publish(1), { code: "INVALID", message: /key is undefined/ });
});
