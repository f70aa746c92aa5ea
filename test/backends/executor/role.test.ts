/** Tests in virtual time when a client becomes the executor, and when it stops. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../src/base/assert.ts";
import { NEVER, WHEN_CONTENDED } from "../../../src/backends/executor/role.ts";
import type { Client } from "../../support/executor/client.ts";
import { NEW_SCRIPT, OLD_PROCEDURES } from "../../support/executor/scripts.ts";
import { ALWAYS, Scene, UPDATE } from "./scenes.ts";

/** Returns the kinds of requests that the clients send in the next `forMs`. */
async function requestsOf(scene: Scene, clients: Client[], forMs: number): Promise<string[]> {
  for (const { requests } of clients) requests.length = 0;
  await scene.run(forMs);
  return [...new Set(clients.flatMap(({ requests }) => requests))].sort();
}

/** Lets three clients contend until one of them is the executor. */
async function elect(scene: Scene) {
  const clients = [scene.addClient(), scene.addClient(), scene.addClient()];
  const stop = scene.load(clients, 1);
  await scene.until(() => scene.store.holders.length > 0, 500);
  await scene.run(20);
  const callers = clients.filter(({ caller }) => !scene.store.holders.includes(caller));
  const executor = must(
    clients.find((client) => !callers.includes(client)),
    "an executor",
  );
  return { clients, executor, callers, stop };
}

test("[EXE-8] a lone client never becomes the executor, nor do clients that take turns", async () => {
  const scene = new Scene();
  const clients = [scene.addClient(), scene.addClient()] as const;
  for (let at = 0; at < 60; at++) {
    await scene.call(clients[at < 30 ? 0 : at % 2] as Client, UPDATE);
    assert.deepEqual(scene.store.holders, []);
    if (at >= 30) await scene.run(200);
  }
});

test("[EXE-8] [EXE-9] contention elects an executor, and it resigns when the store is quiet", async () => {
  const scene = new Scene();
  const { clients, callers, stop } = await elect(scene);
  assert.deepEqual(await requestsOf(scene, callers, 100), ["post"]);
  stop();
  await scene.until(() => scene.store.holders.length === 0, 2_100);
  assert.deepEqual(await requestsOf(scene, clients, 60_000), []);
  scene.history.check();
});

test("[EXE-9] contention elects an executor even if each client commits only a few times a second", async () => {
  const scene = new Scene();
  scene.latencyMs = 10;
  scene.load(
    Array.from({ length: 16 }, () => scene.addClient()),
    0,
  );
  await scene.until(() => scene.store.holders.length > 0, 2_000);
});

test("[EXE-8] contention that is long past elects no executor", async () => {
  const scene = new Scene();
  const client = scene.addClient({ ...WHEN_CONTENDED, claimsAt: 1 });
  await scene.call(client, UPDATE);
  await scene.call(scene.addClient(NEVER), [{ verb: "delete", key: "a/1" }]);
  // This round is refused. It turns out to have nothing to write, so no request follows it.
  await scene.call(client, [{ verb: "take", key: "a/1", end: "a/2" }]);
  await scene.run(60_000);
  await scene.call(client, UPDATE);
  assert.deepEqual(scene.store.holders, []);
});

test("[EXE-9] a client with the policy NEVER posts, but does not take the role", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  const clients = [await scene.addCaller(NEVER), await scene.addCaller(NEVER)];
  scene.load(clients, 20);
  assert.deepEqual(await requestsOf(scene, clients, 50), ["post"]);
  executor.machine.turnOff();
  await scene.run(1_300, () => scene.store.holders.some((name) => name !== executor.caller));
  assert.deepEqual(scene.store.holders, []);
  assert.equal(scene.history.calls.filter(({ error }) => error !== undefined).length, 0);
  assert.ok(!(await requestsOf(scene, clients, 50)).includes("post"));
});

test("[EXE-9] on Redis, a client without notifications resigns, and commits directly", async () => {
  const scene = new Scene();
  scene.hasBypass = true;
  const client = await scene.addExecutor();
  client.setNotified(false);
  await scene.until(() => scene.store.holders.length === 0, 100);
  await scene.addExecutor();
  await scene.call(client, UPDATE);
  assert.deepEqual((await scene.call(client, UPDATE)).requests, ["commit"]);
});

test("[EXE-10] an executor with a busy event loop loses the role to an idle client", async () => {
  const scene = new Scene();
  const busy = await scene.addExecutor();
  const idle = await scene.addCaller(ALWAYS);
  scene.load([busy, idle], 40);
  await scene.run(300);
  assert.deepEqual(scene.store.holders, [busy.caller]);
  scene.keepBusy(busy, Infinity, 200);
  await scene.until(() => scene.store.holders.includes(idle.caller), 1_000);
  await scene.run(1_000, () => !scene.store.holders.includes(idle.caller));
  assert.deepEqual(scene.store.holders, [idle.caller]);
});

for (const [blockMs, everyMs] of [
  [300, 3_000],
  [120, 1_000],
] as const)
  test(`[EXE-21] clients that block for ${blockMs} ms every ${everyMs} ms leave the role to a calm one`, async () => {
    const scene = new Scene();
    const blocking = [await scene.addExecutor(), await scene.addCaller(ALWAYS)];
    const blockInTurns = async (times: number): Promise<void> => {
      for (let at = 0; at < times; at++) {
        blocking[at % 2]?.machine.pause(blockMs);
        await scene.run(everyMs / 2);
      }
    };
    scene.load(blocking, 100);
    await blockInTurns(12);
    const calm = await scene.addCaller(ALWAYS);
    scene.load([calm], 100);
    await scene.until(() => scene.store.holders.includes(calm.caller), 100);
    await blockInTurns(4);
    assert.deepEqual(scene.store.holders, [calm.caller]);
  });

test("[EXE-21] a client that has blocked before its election loses the role before it blocks again", async () => {
  const scene = new Scene();
  const blocking = scene.addClient({ ...ALWAYS, claimsAt: 1 });
  await scene.call(blocking, UPDATE);
  blocking.machine.pause(300);
  await scene.run(400);
  await scene.call(scene.addClient(NEVER), UPDATE);
  await scene.call(blocking, UPDATE);
  assert.deepEqual(scene.store.holders, [blocking.caller]);
  const calm = await scene.addCaller();
  await scene.call(calm, UPDATE);
  assert.deepEqual(scene.store.holders, [calm.caller]);
});

// Just after its election, the executor still takes the commit lock for each round.
for (const [request, withinMs] of [
  ["sync", 550],
  ["commit", 450],
] as const)
  test(`[EXE-10] an executor that freezes during a ${request} is replaced within ${withinMs} ms`, async () => {
    const scene = new Scene();
    const { executor, callers } = await elect(scene);
    const isDue =
      request === "sync"
        ? (last: string[]) => last.at(-1) === "sync"
        : (last: string[]) => !last.includes("sync");
    await scene.until(() => isDue(executor.requests.slice(-3)), 200);
    executor.machine.pause(withinMs + 100);
    await scene.run(withinMs);
    const { holders } = scene.store;
    const others = callers.filter(({ caller }) => !holders.includes(caller));
    assert.equal(others.length, 1, "one of the callers is the executor");
    assert.deepEqual(await requestsOf(scene, others, 50), ["post"]);
    await scene.run(100);
    assert.deepEqual(scene.store.holders, holders, "the old executor does not take the role back");
    scene.history.check();
  });

test("[EXE-11] an executor that closes resigns, and the waiting callers go on at once", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  const caller = await scene.addCaller(NEVER);
  executor.machine.pause(10);
  const call = scene.history.call(caller, UPDATE);
  await scene.finish(executor.runner.drain(), 20);
  assert.deepEqual(scene.store.holders, []);
  assert.ok((await scene.finish(call, 20)).reply);
});

test("[EXE-14] a call whose posts stay unanswered is committed directly", async () => {
  const scene = new Scene();
  await scene.addExecutor();
  const caller = await scene.addCaller(NEVER);
  const { store } = scene;
  const post = store.post.bind(store);
  store.post = (given) => {
    const term = post(given);
    store.withdraw(given.caller, given);
    return term;
  };
  const { reply, requests } = await scene.call(caller, UPDATE);
  assert.ok(reply);
  assert.equal(requests.filter((kind) => kind === "post").length, 3);
  scene.history.check();
});

test("[EXE-12] an executor hands back a procedure that it lacks, and runs the rest of the post", async () => {
  const scene = new Scene();
  await scene.addExecutor(ALWAYS, OLD_PROCEDURES);
  const caller = await scene.addCaller();
  caller.requests.length = 0;
  const { history } = scene;
  const calls = [history.call(caller, UPDATE, {}, NEW_SCRIPT), history.call(caller, UPDATE)];
  const [unknown, known] = await scene.finish(Promise.all(calls), 20);
  assert.deepEqual([known?.reply?.revision, unknown?.reply?.revision], [3, 4]);
  assert.equal(caller.requests.filter((kind) => kind === "post").length, 1);
  history.check();
});
