/** Tests cases of a round that the simulation does not reach, or only rarely. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { encodeCalls } from "../../../src/backends/executor/calls.ts";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { encodeArgs } from "../../../src/contract/json-data.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { SCRIPT } from "../../support/executor/scripts.ts";
import { Scene, UPDATE } from "./scenes.ts";

test("[EXE-1] byAge finds the oldest key of a range that is larger than a procedure may read", async () => {
  const scene = new Scene();
  const value = "v".repeat(1 << 20) as Bytes;
  for (let at = 29; at >= 10; at--) scene.store.write(`k${at}` as Bytes, value);
  const oldest = procedure(
    "test/key/oldest@1",
    (tx) => tx.byAge("k" as Bytes, "l" as Bytes, { limit: 1 })[0]?.key,
    String,
  );
  assert.equal((await scene.finish(scene.addClient().run(oldest, null))).result, "k29");
});

test("[EXE-5] a call does not fail for a lease that it needs only after a call that has failed", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  await scene.call(client, UPDATE);
  scene.store.endLease(1n);
  const calls = [
    scene.history.call(client, [
      { verb: "delete", key: "a/1" },
      { verb: "put", key: "a/2", lease: 1 },
    ]),
    scene.history.call(client, [{ verb: "create", key: "a/1", lease: 1 }]),
  ];
  const ended = await scene.finish(Promise.all(calls));
  assert.deepEqual(
    ended.map(({ error }) => error?.code),
    ["LEASE_NOT_FOUND", undefined],
  );
});

for (const role of ["alone", "the executor"] as const)
  test(`[EXE-7] a stream of calls that time out on their way starves no other call, if their client is ${role}`, async () => {
    const scene = new Scene();
    const executor = role === "alone" ? scene.addClient() : await scene.addExecutor();
    const caller = role === "alone" ? executor : await scene.addCaller();
    scene.delayMs = () => 10;
    const stamp = procedure("test/key/stamp@1", (tx) => tx.put("k" as Bytes, "v" as Bytes), String);
    let isDone = false;
    for (let ms = 0; ms < 300 && !isDone; ms++) {
      if (ms === 30) void scene.history.call(caller, UPDATE).then(() => (isDone = true));
      executor.run(stamp, null, { timeoutMs: 8 }).catch(() => {});
      await scene.run(1);
    }
    assert.ok(isDone);
  });

test("[EXE-7] a stream of calls that time out on their way starves no other call, if their client posts", async () => {
  const scene = new Scene();
  await scene.addExecutor();
  const caller = await scene.addCaller(NEVER);
  scene.delayMs = () => 10;
  caller.requests.length = 0;
  let isDone = false;
  for (let ms = 0; ms < 300 && !isDone; ms++) {
    if (ms === 30) void scene.history.call(caller, UPDATE).then(() => (isDone = true));
    void scene.history.call(caller, UPDATE, { timeoutMs: 8 });
    await scene.run(1);
  }
  assert.ok(isDone);
  assert.ok(!caller.requests.includes("commit"), "the executor has run the call");
});

test("[EXE-7] a post that its caller could not withdraw does not block the executor", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  scene.store.endLease(1n);
  const script = { id: "gone 0", steps: [{ verb: "put", key: "n", lease: 1 }] };
  const [name, args] = [SCRIPT.name, encodeArgs(script, SCRIPT.name)];
  const calls = encodeCalls([{ name, procedure: undefined, prefix: "" as Bytes, args }]);
  for (const sequence of [1, 2])
    scene.store.post({ caller: "gone", sequence, until: scene.now() + 2_000, calls });
  await scene.run(20);
  assert.ok((await scene.finish(scene.history.call(executor, UPDATE), 20)).reply);
});

for (const how of ["has deleted", "has found to be gone"])
  test(`[EXE-26] for 5 s, a row that the client ${how} fails its call but not the round`, async () => {
    const scene = new Scene();
    const client = scene.addClient();
    const steps = [...UPDATE, { verb: "deleteRow", key: "row/1" }] as const;
    if (how !== "has deleted") await scene.call(scene.addClient(), steps);
    await scene.call(client, steps);
    await scene.run(4_900);
    const stale = scene.history.call(client, steps);
    const { reply, requests } = await scene.call(client, UPDATE);
    assert.ok(reply);
    assert.deepEqual(requests, ["commit"]);
    assert.equal((await stale).error?.code, "KEY_NOT_FOUND");
    scene.history.check();
    // A restore brings the row back.
    scene.store.deletedRows.clear();
    await scene.run(100);
    assert.ok((await scene.call(client, steps)).reply);
  });

test("[EXE-7] a call that reads two large values ends although they change in turn", async () => {
  const scene = new Scene({ omitsValue: () => true });
  const client = scene.addClient(NEVER);
  const keys = ["a/1", "b/1"] as Bytes[];
  const steps = keys.map((key) => ({ verb: "get", key }) as const);
  await scene.call(client, steps);
  const sync = client.sync.bind(client);
  const locks: boolean[] = [];
  client.sync = (request, takesLock) => {
    if (!takesLock) scene.store.write(keys[locks.length % 2] as Bytes, "large" as Bytes);
    locks.push(takesLock);
    return sync(request, takesLock);
  };
  assert.ok((await scene.call(client, steps)).reply);
  assert.deepEqual(locks, [false, false, false], "three requests, without the commit lock");
});

const upload = procedure(
  "test/key/upload@1",
  (tx, value: string) => tx.put("large" as Bytes, value as Bytes),
  () => "",
);

test("[EXE-7] a large write commits at once although other keys keep changing", async () => {
  const scene = new Scene();
  const client = scene.addClient(NEVER);
  await scene.finish(client.run(upload, "small"));
  scene.delayMs = () => 10;
  client.requests.length = 0;
  let isDone = false;
  void client.run(upload, "x".repeat(1 << 20)).then(() => (isDone = true));
  for (let ms = 0; ms < 200 && !isDone; ms++) {
    scene.store.write("other" as Bytes, `${ms}` as Bytes);
    await scene.run(1);
  }
  assert.ok(isDone);
  assert.deepEqual(client.requests, ["commit"]);
});

test("[EXE-6] a renewal passes the calls that wait for a round", async () => {
  const scene = new Scene();
  const client = scene.addClient(NEVER);
  const calls = Array.from({ length: 3 }, () => client.run(upload, "new"));
  const renewal = client.run(upload, "renewal", { priority: "renew" });
  const results = await scene.finish(Promise.all([renewal, ...calls]));
  const revisions = results.map(({ revision }) => revision);
  assert.deepEqual(
    revisions,
    revisions.toSorted((a, b) => a - b),
  );
});
