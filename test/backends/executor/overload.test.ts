/** Tests in virtual time that a backlog keeps rounds short, and keeps the executor. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { policyFor, Role, WHEN_CONTENDED } from "../../../src/backends/executor/role.ts";
import { FIRE_DEADLINE } from "../../../src/contract/deadline.ts";
import { procedure, procedureSet } from "../../../src/contract/procedure.ts";
import { SCRIPT } from "../../support/executor/scripts.ts";
import { ALWAYS, Scene, UPDATE } from "./scenes.ts";

for (const [cost, writes, runMs] of [
  ["write many keys", 64, 0],
  ["run long", 1, 3],
] as const)
  for (const how of ["committed directly", "posted"])
    test(`[EXE-19] a call waits for one round of deadlines that ${cost} and are ${how}`, async (t) => {
      const scene = new Scene();
      let spentMs = 0;
      const fire = procedure(
        FIRE_DEADLINE,
        (tx) => {
          spentMs += runMs;
          for (let at = 0; at < writes; at++) tx.put(`job/${at}` as Bytes, "v" as Bytes);
        },
        String,
      );
      const procedures = procedureSet([SCRIPT, fire]);
      if (how === "posted") await scene.addExecutor(ALWAYS, procedures);
      const client = await scene.addCaller(undefined, procedures);
      for (const { machine } of scene.clients)
        t.mock.method(machine.clock, "monotonicMs", () => machine.monotonicMs + spentMs);
      const before = scene.store.revision;
      const firing = Array.from({ length: 12 }, () => client.run(fire, null));
      await scene.call(client, UPDATE);
      const order = (await scene.finish(Promise.all(firing))).map((each) => each.revision - before);
      assert.deepEqual(order, [1, 2, 3, 4, 6, 7, 8, 9, 10, 11, 12, 13]);
    });

test("[EXE-20] an executor whose rounds are long and few does not resign", async () => {
  const scene = new Scene();
  const clients = [scene.addClient(), scene.addClient()];
  scene.load(clients, 1);
  await scene.until(() => scene.store.holders.length > 0, 500);
  scene.server.flushMs = 130;
  await scene.run(5_000);
  assert.ok(!clients.some(({ requests }) => requests.includes("resign")));
});

test("[EXE-20] an executor does not resign while several posts wait, although nobody writes", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor({ ...WHEN_CONTENDED, claimsAt: 0 });
  const sendPosts = (sequence: number): void => {
    if (scene.now() > 1_500) return;
    for (const caller of ["a", "b"])
      scene.store.post({ caller, sequence, until: scene.now() + 2_000, calls: "[]" });
    scene.machine.in(10, () => sendPosts(sequence + 1));
  };
  scene.latencyMs = 20;
  sendPosts(1);
  await scene.run(1_400);
  assert.ok(!executor.requests.includes("resign"));
  await scene.until(() => scene.store.holders.length === 0, 500);
});

test("[EXE-20] an executor that has not written for long stays only if its own calls wait in a backlog", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  const role = new Role(client, client.machine.clock, WHEN_CONTENDED);
  role.noteWriter(client.caller, 1);
  await scene.run(6_000);
  assert.equal(role.review(2, 1), false);
  assert.equal(role.review(2, 0), true, "it resigns without calls of its own");
  assert.equal(role.review(1, 1), true, "it resigns without a backlog");
});

for (const frozenMs of [60, 250, 500])
  test(`[EXE-28] functions without notifications that freeze for ${frozenMs} ms do not pass the role around`, async () => {
    const scene = new Scene();
    scene.hasNotifications = false;
    const executor = await scene.addExecutor();
    const functions = [await scene.addCaller(ALWAYS), await scene.addCaller(ALWAYS)];
    executor.machine.turnOff();
    for (const endsAt = scene.now() + 12_000; scene.now() < endsAt;) {
      for (const { machine } of functions) machine.pause(frozenMs);
      await scene.run(frozenMs);
      for (const each of functions) {
        assert.ok((await scene.call(each, UPDATE)).reply);
        assert.ok(!scene.store.holders.includes(each.caller));
      }
    }
  });

test("[EXE-28] a client without notifications takes the role after 1 s of steady calls, and keeps it in a pause", async () => {
  const scene = new Scene();
  scene.hasNotifications = false;
  const executor = await scene.addExecutor();
  const client = await scene.addCaller(ALWAYS);
  executor.machine.turnOff();
  await scene.run(100);
  const stop = scene.load([client], 40);
  const holds = (): boolean => scene.store.holders.includes(client.caller);
  await scene.run(990, holds);
  assert.ok(!holds());
  await scene.until(holds, 100);
  stop();
  await scene.run(200);
  await scene.call(client, UPDATE);
  assert.ok(holds());
});

test("[EXE-28] functions on Lambda and Vercel elect no executor, but a server beside them is elected", async () => {
  const scene = new Scene();
  const platforms = [{ AWS_LAMBDA_FUNCTION_NAME: "checkout" }, { VERCEL_REGION: "fra1" }];
  scene.load(
    platforms.map((env) => scene.addClient(policyFor(env))),
    1,
  );
  await scene.run(1_000, () => scene.store.holders.length > 0);
  assert.equal(scene.store.holders.length, 0);
  const server = scene.addClient(policyFor({}));
  scene.load([server], 1);
  await scene.until(() => scene.store.holders.includes(server.caller), 1_000);
});

/** Stores an empty post. Returns a function that reports whether it has an answer. */
function addPost(scene: Scene, caller: string, lifeMs: number): () => boolean {
  const post = { caller, sequence: 1, until: scene.now() + lifeMs, calls: "[]" };
  scene.store.post(post);
  return () => scene.store.inquire(caller, post).answer !== undefined;
}

test("[EXE-30] a post that would expire before the commit does not delay another post", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  scene.server.flushMs = 50;
  const call = scene.history.call(executor, UPDATE);
  await scene.run(25);
  addPost(scene, "late", 50);
  const isAnswered = addPost(scene, "patient", 2_000);
  await scene.finish(call);
  await scene.until(isAnswered, 75);
});

test("[EXE-30] a round takes a post with little time left if no other post waits", async () => {
  const scene = new Scene();
  const executor = await scene.addExecutor();
  scene.server.flushMs = 50;
  await scene.call(executor, UPDATE);
  scene.server.flushMs = 1;
  await scene.until(addPost(scene, "late", 25), 25);
});

test("[EXE-30] a round without posts takes one that arrives during its fetch", async () => {
  const scene = new Scene();
  const { run, requests } = await scene.addExecutor();
  const large = "v".repeat(100_000) as Bytes;
  const put = procedure("test/large@1", (tx) => tx.put("b/1" as Bytes, large), String);
  requests.length = 0;
  const call = run(put, null);
  await scene.until(() => requests.includes("sync"), 10);
  const isAnswered = addPost(scene, "a", 2_000);
  await scene.finish(call);
  assert.ok(isAnswered());
});

const jobKey = (at: number): Bytes => `job/${at.toString(16).padStart(6, "0")}` as Bytes;

for (const [length, readsAhead] of [
  [32, true],
  [8, false],
] as const)
  test(`[EXE-31] after ${length} neighbouring keys, the executor ${readsAhead ? "reads" : "does not read"} ahead`, async () => {
    const scene = new Scene({ pageKeysMax: 4_000 });
    for (let at = 0; at < 1_024; at++) scene.store.write(jobKey(at), "v" as Bytes);
    const { run, requests } = await scene.addExecutor();
    const take = procedure(
      "test/take@1",
      (tx, at: number) => {
        if (tx.get(jobKey(at))) tx.delete(jobKey(at));
      },
      String,
    );
    await scene.finish(Promise.all(Array.from({ length }, (_, at) => run(take, at))));
    requests.length = 0;
    await scene.finish(run(take, 1_023));
    assert.deepEqual(requests, readsAhead ? ["commit"] : ["sync", "commit"]);
  });

for (const [lateMs, patienceMs] of [
  [20, 1_600],
  [400, 400],
] as const)
  test(`[EXE-32] a client whose timers run ${lateMs} ms late gives a slow executor ${patienceMs} ms`, async () => {
    const scene = new Scene();
    const client = scene.addClient();
    const { clock } = client.machine;
    const after: typeof clock.after = (ms, fire) => clock.after(ms + lateMs, fire);
    const role = new Role(client, { ...clock, after }, ALWAYS);
    const term = { holder: "other", silentMs: 0, lagMs: 20, slowness: 4 };
    for (let news = 0; news < 10; news++) {
      role.observe(term);
      await scene.run(500);
    }
    assert.equal(role.patienceMs, patienceMs);
    role.observe({ ...term, slowness: 1 });
    assert.equal(role.patienceMs, 400);
  });

test("[EXE-20] an executor with slow commits stays, although no other client has posted yet", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  const role = new Role(client, client.machine.clock, WHEN_CONTENDED);
  role.noteWriter(client.caller, 1);
  role.noteCommit(300);
  assert.equal(role.review(0, 1), false);
  await scene.run(3_100);
  assert.equal(role.review(0, 0), true, "it resigns after a period without work");
});
