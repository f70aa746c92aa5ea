/** Tests in virtual time the calls that bypass the executor, and the executor's rounds beside them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { INDEPENDENT, SIBLING, type Step } from "../../support/executor/scripts.ts";
import { Scene, UPDATE } from "./scenes.ts";

const OWN: readonly Step[] = [{ verb: "update", key: "b/1" }];

async function start() {
  const scene = new Scene();
  scene.hasBypass = true;
  const executor = await scene.addExecutor();
  const caller = await scene.addCaller(NEVER);
  const requestsOfOwn = async () => (await scene.call(caller, OWN, {}, INDEPENDENT)).requests;
  return { scene, executor, caller, requestsOfOwn };
}

/** Changes `key` each ms, for `forMs`. */
function keepWriting(scene: Scene, key: string, forMs: number): void {
  for (let ms = 0; ms < forMs; ms++)
    scene.machine.in(ms, () => scene.store.write(key as Bytes, "v" as Bytes));
}

test("[EXE-22] an independent call takes one round trip while its client's post waits for a frozen executor", async () => {
  const { scene, executor, caller, requestsOfOwn } = await start();
  executor.machine.pause(300);
  assert.deepEqual(await requestsOfOwn(), ["commit"]);
  const posted = scene.history.call(caller, UPDATE);
  await scene.run(10);
  assert.deepEqual(await requestsOfOwn(), ["commit"]);
  assert.equal(scene.history.pending.length, 1);
  assert.ok((await scene.finish(posted)).reply);
  scene.history.check();
});

test("[EXE-6] [EXE-22] a contended primitive uses the executor for 5 s, and then does not overtake its post", async () => {
  const { scene, executor, caller, requestsOfOwn } = await start();
  keepWriting(scene, "b/1", 15);
  assert.deepEqual(await requestsOfOwn(), ["commit", "commit", "commit", "post"]);
  await scene.run(4_800);
  executor.machine.pause(300);
  const posted = requestsOfOwn();
  scene.machine.in(250, () => void scene.history.call(caller, OWN, {}, SIBLING));
  assert.equal((await posted)[0], "post");
  await scene.until(() => scene.history.pending.length === 0, 50);
  assert.deepEqual(await requestsOfOwn(), ["commit"]);
  scene.history.check();
});

test("[EXE-23] the executor's rounds survive commits to other keys, and use no headroom without them", async () => {
  const { scene, executor, caller } = await start();
  // The second call sees a revision of its own round.
  const callTwice = async (times: number): Promise<void> => {
    for (let left = times; left > 0; left--)
      await scene.finish(
        Promise.all([UPDATE, UPDATE].map((each) => scene.history.call(caller, each))),
      );
  };
  keepWriting(scene, "b/1", 200);
  await callTwice(5);
  executor.requests.length = 0;
  await callTwice(10);
  assert.deepEqual(executor.requests, Array(10).fill("commit"));
  await callTwice(200);
  const { revision } = scene.store;
  await callTwice(1);
  assert.equal(scene.store.revision, revision + 2);
  scene.history.check();
});

test("[EXE-14] an executor does not look for posts that its backend announces", async () => {
  const { scene, executor, caller } = await start();
  executor.requests.length = 0;
  await scene.call(caller, UPDATE);
  await scene.run(50);
  assert.deepEqual(executor.requests, ["commit"]);
});

test("[EXE-22] independent calls use the executor only if they take most of the time", async () => {
  const { scene, requestsOfOwn } = await start();
  for (const [pauseMs, request] of [
    [5, "commit"],
    [0, "post"],
  ] as const) {
    for (let left = 100; left > 0; left--) {
      await requestsOfOwn();
      await scene.run(pauseMs);
    }
    assert.deepEqual(await requestsOfOwn(), [request]);
  }
});

test("[EXE-22] a client that has posted does not take the commit lock for earlier refusals", async () => {
  const scene = new Scene();
  scene.hasBypass = true;
  const client = scene.addClient(NEVER);
  keepWriting(scene, "a/1", 15);
  assert.ok((await scene.call(client, UPDATE)).requests.includes("sync"));
  const executor = await scene.addExecutor();
  assert.ok((await scene.call(client, UPDATE)).requests.includes("post"));
  await scene.finish(executor.runner.drain());
  assert.ok(!(await scene.call(client, UPDATE)).requests.includes("sync"));
});

test("[EXE-23] a posted read takes neither a revision nor the commit lock", async () => {
  const { scene, executor, caller } = await start();
  keepWriting(scene, "b/1", 200);
  executor.requests.length = 0;
  for (let left = 10; left > 0; left--) await scene.call(caller, [{ verb: "get", key: "a/1" }]);
  assert.ok(!executor.requests.includes("sync"));
  assert.equal(scene.store.revision, scene.store.history.length + 1);
  scene.history.check();
});

test("[EXE-33] a renewal takes one round trip while its client's post waits for a frozen executor", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  const caller = await scene.addCaller(NEVER);
  executor.machine.pause(300);
  const posted = scene.history.call(caller, UPDATE);
  await scene.run(10);
  const options = { priority: "renew" } as const;
  assert.deepEqual((await scene.call(caller, OWN, options)).requests, ["commit"]);
  assert.equal(scene.history.pending.length, 1);
  assert.ok((await scene.finish(posted)).reply);
  scene.history.check();
});

test("[EXE-22] a client whose commit was slow posts its independent calls too", async () => {
  const { scene, requestsOfOwn } = await start();
  const { latencyMs } = scene;
  scene.latencyMs = 150;
  assert.deepEqual(await requestsOfOwn(), ["commit"]);
  scene.latencyMs = latencyMs;
  await scene.run(1_000);
  assert.equal((await requestsOfOwn())[0], "post");
  await scene.run(5_000);
  assert.ok(!(await requestsOfOwn()).includes("post"));
});
