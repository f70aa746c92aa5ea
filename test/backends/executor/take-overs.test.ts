/** Tests in virtual time that load causes no take-over, and that one take-over causes no other. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { Role, WHEN_CONTENDED } from "../../../src/backends/executor/role.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import type { Client } from "../../support/executor/client.ts";
import { ALWAYS, Scene, UPDATE } from "./scenes.ts";

/** Makes two rounds of `client` fail, so that its next rounds take the commit lock. */
async function refuseTwice(scene: Scene, client: Client): Promise<void> {
  await scene.call(client, UPDATE);
  for (const value of ["1", "2"]) {
    scene.store.write("a/1" as Bytes, value as Bytes);
    await scene.call(client, UPDATE);
  }
  assert.deepEqual((await scene.call(client, UPDATE)).requests, ["sync", "commit"]);
}

test("[EXE-21] the time that an executor spends on rounds does not make it busy", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  const role = new Role(client, client.machine.clock, ALWAYS);
  for (let round = 0; round < 20; round++) {
    role.observe({ holder: client.caller, silentMs: 0, lagMs: 0, slowness: 1 });
    // The calls take a third of the round. Its messages and the mirror take the rest.
    role.noteWork(60);
    client.machine.pause(180);
    await scene.run(185);
  }
  assert.equal(role.renewal?.lagMs, 0);
});

for (const [depth, unlocked] of [
  [4, 4],
  [12, 9],
] as const)
  test(`[EXE-24] an executor fetches ${unlocked} of ${depth} dependent keys before it takes the commit lock`, async (t) => {
    const scene = new Scene({ pageKeysMax: 1 });
    for (let at = 0; at < depth; at++)
      scene.store.write(`k${at}/x` as Bytes, `k${at + 1}/x` as Bytes);
    const follow = procedure(
      "test/key/follow@1",
      (tx) => {
        let key = "k0/x" as Bytes;
        for (let at = 0; at < depth; at++) key = tx.get(key)?.value ?? key;
        tx.put("a/1" as Bytes, key);
      },
      String,
    );
    const executor = await scene.addExecutor();
    await refuseTwice(scene, executor);
    const sync = t.mock.method(executor, "sync");
    await scene.finish(executor.run(follow, null));
    const fetches = sync.mock.calls
      .map((call) => call.arguments)
      .filter(([{ scans }]) => scans.length > 0);
    // The first key arrives with the refusal of a round that has guessed it.
    assert.equal(1 + fetches.filter(([, takesLock]) => !takesLock).length, unlocked);
  });

test("[EXE-24] a new executor does not take the commit lock for refusals from before it posted", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  await refuseTwice(scene, client);
  const executor = await scene.addExecutor();
  assert.ok((await scene.call(client, UPDATE)).requests.includes("post"));
  executor.machine.turnOff();
  await scene.call(client, UPDATE);
  assert.deepEqual(scene.store.holders, [client.caller]);
  assert.deepEqual((await scene.call(client, UPDATE)).requests, ["commit"]);
});

test("[EXE-24] each take-over that soon follows another adds 1 to the slowness, up to 5 and for 10 s", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  const role = new Role(client, client.machine.clock, ALWAYS);
  const seen: number[] = [];
  for (const [at, afterMs] of [0, 500, 2_000, 500, 500, 500, 500, 500].entries()) {
    await scene.run(afterMs);
    role.observe({ holder: `other ${at}`, silentMs: 0, lagMs: 0, slowness: 25 });
    seen.push(role.sharedSlowness);
  }
  assert.deepEqual(seen, [1, 1, 1, 2, 3, 4, 5, 5]);
  await scene.run(9_999);
  assert.equal(role.patienceMs, 2_000);
  await scene.run(1);
  assert.equal(role.patienceMs, 400);
});

test("[EXE-8] [EXE-24] take-overs do not delay the resignation of an executor without work", async () => {
  const scene = new Scene();
  const client = scene.addClient();
  const role = new Role(client, client.machine.clock, WHEN_CONTENDED);
  for (const holder of ["a", "b", "c", client.caller])
    role.observe({ holder, silentMs: 0, lagMs: 0, slowness: 1 });
  role.noteWriter(client.caller, 1);
  await scene.run(1_000);
  assert.ok(role.review(0, 0));
});
