/** Tests members whose handlers hang, whose process is blocked, or whose queues are full. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { PEERS } from "../../../src/mesh/peers.ts";
import { faultyTransport, virtualNetwork } from "../../../src/testing/index.ts";
import { collect, ending, group } from "./fixture.ts";

async function pair() {
  const net = virtualNetwork();
  const log: string[] = [];
  const logger = { warn: (line: string) => log.push(line) };
  const [a, b] = await group(net, ["a", "b"], { logger });
  b.handle("echo", (payload) => payload);
  await net.clock.runUntil(a.request("b", "echo", 0));
  return { net, a, b, log };
}

test("[MESH-10] a handler that hangs stops no other, and the member names it", async () => {
  const { net, b, log } = await pair();
  const hung: (() => void)[] = [];
  b[PEERS].serve(
    "store",
    (body) => new Promise((end) => hung.push(() => end(body.subarray(0, 1)))),
  );
  const body = new Uint8Array(4 << 20);
  const store = () =>
    net.clock.runUntil(ending(b[PEERS].call("b", "store", body, { timeoutMs: 1 })));
  for (let count = 0; count < 34; count++) await store();
  assert.equal(await store(), "OVERLOADED definite overloaded");
  assert.equal(await net.clock.runUntil(b.request("b", "echo", 1)), 1);
  assert.deepEqual(log, ["mesh web: store refuses requests, because 33 have not ended"]);
  assert.match(b.explain().summary, /; store refuses requests/);
  for (const end of hung) end();
  await net.clock.settle();
  assert.equal(await store(), "TIMEOUT indefinite");
});

test("[MESH-10] the requests that wait for one slow handler leave room for others", async () => {
  const { net, a, b } = await pair();
  b.handle("slow", () => new Promise(() => {}));
  net.pause("b", 100);
  const slow = Array.from({ length: 4_097 }, () => ending(a.request("b", "slow", 1)));
  assert.equal(await slow.at(-1), "OVERLOADED definite overloaded");
  assert.equal(await net.clock.runUntil(a.request("b", "echo", 1)), 1);
});

test("[MESH-9] a result that finds no room is named as the cause", async () => {
  const { net, a, b } = await pair();
  const result = new Uint8Array(4 << 20);
  b[PEERS].serve("large", () => net.clock.sleep(10).then(() => result));
  const call = () =>
    ending(a[PEERS].call("b", "large", Uint8Array.of(), { timeoutMs: 9_000 }).then(() => "ok"));
  const endings = await net.clock.runUntil(Promise.all(Array.from({ length: 19 }, call)));
  assert.deepEqual(new Set(endings), new Set(["ok", "OVERLOADED indefinite result-dropped"]));
});

test("[MESH-6] a leave sends the broadcasts that wait, and counts those that it cannot", async () => {
  for (const count of [60, 200]) {
    const { net, a, b, log } = await pair();
    const heard = collect(b.broadcasts("news"));
    for (let at = 0; at < count; at++) a.broadcast("news", "x".repeat(900));
    await net.clock.runUntil(a.leave(), { withinMs: 2_001 });
    await net.clock.advance(100);
    assert.equal(heard.length + a.explain().lostMessages, count);
    assert.equal(/left before it could send/.test(log.join()), count > 60);
  }
});

test("[MESH-6] the log names each cause of lost broadcasts, and is not flooded", async () => {
  const { net, a, b, log } = await pair();
  collect(b.broadcasts({ name: "news", payload: z.string() }));
  b.broadcasts("news");
  for (let at = 0; at < 1_500; at++) a.broadcast("news", at);
  await net.clock.advance(3_000);
  for (let at = 0; at < 10; at++) a.broadcast("news", at);
  await net.clock.advance(1_000);
  for (const cause of [/queue is full \(100 /, /schema refuses/, /too slowly/])
    assert.match(log.join(), cause);
  assert.ok(log.length < 12, log.join("\n"));
});

test("[MESH-1] a member whose seed cannot reach it back names its own address", async () => {
  const net = virtualNetwork();
  await net.start("web", "a");
  const { joined } = await net.start("web", "b", { advertise: "b:1" });
  assert.match(joined.ok ? "" : joined.why, /a:7946 was reached, .* address b:1$/);
});

test("[MESH-20] the loss of faultyTransport delays requests and replies, and keeps their order", async () => {
  const net = virtualNetwork();
  const transport = faultyTransport(net.transport("a"));
  const [a, b] = [await net.start("web", "a", { transport }), await net.start("web", "b")];
  for (const [from, to] of [
    [a, b],
    [b, a],
  ] as const) {
    const runs: unknown[] = [];
    to.handle("run", (id) => runs.push(id));
    const timed = async (ids: readonly number[]): Promise<number> => {
      const startMs = net.clock.elapsedMs;
      await net.clock.runUntil(Promise.all(ids.map((id) => from.request(to.me, "run", id))));
      return net.clock.elapsedMs - startMs;
    };
    const ids = Array.from({ length: 200 }, (_, at) => at);
    transport.setLoss(0);
    assert.ok((await timed(ids)) < 200);
    transport.setLoss(0.1);
    await timed(ids);
    assert.deepEqual(runs, [...ids, ...ids]);
    const times: number[] = [];
    for (const id of ids.slice(0, 60)) times.push(await timed([id]));
    assert.ok(Math.min(...times) < 10 && Math.max(...times) >= 200, times.join());
  }
  transport.setLoss(1);
  const lost = ending(a.request("b", "run", 1, { timeoutMs: 2_000 }));
  assert.equal(await net.clock.runUntil(lost), "TIMEOUT indefinite");
  await net.clock.runUntil(a.leave(), { withinMs: 4_000 });
});

test("[MESH-20] faultyTransport refuses a cut that would cut nothing", () => {
  assert.throws(() => faultyTransport().cut("b"), { code: "INVALID" });
});
