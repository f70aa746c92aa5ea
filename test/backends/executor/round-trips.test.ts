/** Counts the requests that a procedure call needs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { Interrupted } from "../../../src/backends/executor/port.ts";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import type { Step } from "../../support/executor/scripts.ts";
import { Scene, UPDATE } from "./scenes.ts";

const RELEASE = procedure(
  "test/key/release@1",
  (tx, key: string) => tx.delete(key as Bytes),
  String,
);
const write = (scene: Scene, key: string): void => scene.store.write(key as Bytes, "v" as Bytes);

test("[EXE-13] a direct call takes one round trip if its reads are known or guessed right", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  const requestsFor = async (step: Step) => (await scene.call(client, [step])).requests;
  assert.deepEqual(await requestsFor({ verb: "create", key: "a/1", lease: 1 }), ["commit"]);
  assert.deepEqual(await requestsFor({ verb: "get", key: "a/1" }), ["sync"]);
  write(scene, "b/1");
  assert.deepEqual(await requestsFor({ verb: "update", key: "a/1", lease: 1 }), ["commit"]);
  // The client loses track of the store, but still guesses the key that has its lease.
  for (let at = 0; at < 600; at++) write(scene, "b/1");
  assert.deepEqual(await requestsFor({ verb: "get", key: "n" }), ["sync"]);
  client.requests.length = 0;
  await scene.finish(client.run(RELEASE, "a/1"));
  assert.deepEqual(client.requests, ["commit"]);
  assert.equal(scene.store.kvs.get("a/1" as Bytes), undefined);
});

test("[EXE-13] a wrong guess or a changed key costs one more round trip", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  for (const cause of ["a wrong guess", "a changed key"]) {
    write(scene, "a/1");
    assert.deepEqual((await scene.call(client, UPDATE)).requests, ["commit", "commit"], cause);
  }
});

test("[EXE-13] calls that are made together share one round", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  await scene.call(client, UPDATE);
  client.requests.length = 0;
  const calls = Array.from({ length: 20 }, () => scene.history.call(client, UPDATE));
  await scene.finish(Promise.all(calls));
  assert.deepEqual(client.requests, ["commit"]);
  assert.equal(scene.store.history.length, 21);
});

test("[EXE-13] a call whose keys depend on the time ends after one fetch", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  const stamp = procedure(
    "test/key/stamp@1",
    (tx) => tx.put(`at-${tx.now}` as Bytes, "v".repeat(100_000) as Bytes),
    String,
  );
  await scene.finish(client.run(stamp, null));
  assert.deepEqual(client.requests, ["sync", "commit"]);
});

test("[EXE-14] a posted call takes one request of its caller, and one of the executor", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  const caller = await scene.addCaller();
  await scene.run(500);
  // The executor looks for posts now and then. The call comes between two looks.
  executor.requests.length = 0;
  await scene.until(() => executor.requests.length > 0, 100);
  await scene.run(10);
  executor.requests.length = 0;
  assert.deepEqual((await scene.call(caller, UPDATE)).requests, ["post"]);
  assert.deepEqual(executor.requests.slice(0, 1), ["commit"]);
});

test("[EXE-14] without its notifications, a posted call ends within 500 ms", async () => {
  const scene = new Scene();
  await scene.addExecutor();
  const caller = await scene.addCaller();
  scene.faultRates.set("lostNotice", 1_000);
  const { began, ended, requests } = await scene.call(caller, UPDATE);
  assert.deepEqual(requests, ["post", "inquire"]);
  assert.ok(ended !== undefined && ended.atMs - began.atMs < 500);
});

test("[EXE-15] a client that is refused again and again takes the commit lock, and commits", async () => {
  const scene = new Scene();
  const client = scene.addClient(NEVER);
  const interfere = (): void => {
    scene.server.withLock(() => write(scene, "a/1"));
    scene.machine.in(1, interfere);
  };
  interfere();
  assert.ok((await scene.call(client, UPDATE)).requests.length <= 5);
  assert.deepEqual((await scene.call(client, UPDATE)).requests, ["sync", "commit"]);
});

test("[EXE-15] a client whose read is cut off under the commit lock reads again without it", async () => {
  const scene = new Scene();
  const client = scene.addClient(NEVER);
  let isContended = true;
  const interfere = (): void => {
    scene.server.withLock(() => write(scene, "a/1"));
    if (isContended) scene.machine.in(1, interfere);
  };
  interfere();
  await scene.call(client, UPDATE);
  isContended = false;
  const sync = client.sync.bind(client);
  let cuts = 0;
  client.sync = (request, takesLock) =>
    takesLock ? (cuts++, Promise.reject(new Interrupted(false))) : sync(request, takesLock);
  assert.ok((await scene.call(client, UPDATE)).reply);
  assert.ok(cuts > 0);
});
