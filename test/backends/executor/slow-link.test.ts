/** Tests in virtual time what clients do differently if each round trip is long. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { once } from "../../../src/mechanisms/suppression/once/once.ts";
import { virtual } from "../../../src/testing/index.ts";
import { wrapped } from "../../support/wrapped.ts";
import { Scene, UPDATE } from "./scenes.ts";

test("[EXE-34] refusals from before its election do not make an executor take the commit lock", async () => {
  const scene = new Scene();
  scene.latencyMs = 200;
  const client = scene.addClient();
  const interfere = (): void => {
    if (scene.store.holders.length > 0) return;
    scene.server.withLock(() => scene.store.write("a/1" as Bytes, "v" as Bytes));
    scene.machine.in(50, interfere);
  };
  interfere();
  for (let left = 5; left > 0 && scene.store.holders.length === 0; left--)
    await scene.call(client, UPDATE);
  assert.deepEqual(scene.store.holders, [client.caller]);
  const { requests } = await scene.call(client, UPDATE);
  assert.deepEqual(requests, ["commit"]);
});

for (const [latencyMs, isTaken] of [
  [200, true],
  [1, false],
] as const)
  test(`[EXE-34] at ${2 * latencyMs} ms, a round ${isTaken ? "takes" : "leaves"} a second post that arrives during its fetch`, async () => {
    const scene = new Scene();
    scene.latencyMs = latencyMs;
    const { runner, requests } = await scene.addExecutor();
    const message = { sequence: 1, until: scene.now() + 10_000, calls: "[]" };
    const large = "v".repeat(100_000) as Bytes;
    scene.store.write("b/1" as Bytes, "c/1" as Bytes);
    const follow = procedure(
      "test/follow@1",
      (tx) => tx.put(tx.get("b/1" as Bytes)?.value ?? ("b/1" as Bytes), large),
      String,
    );
    requests.length = 0;
    const call = runner.run(follow, null);
    for (const [at, caller] of ["first", "second"].entries()) {
      await scene.until(() => requests.length > at, 2_000);
      scene.store.post({ ...message, caller });
    }
    await scene.finish(call);
    assert.deepEqual(requests.slice(0, 3), ["sync", "sync", "commit"]);
    assert.equal(scene.store.inquire("second", message).answer !== undefined, isTaken);
  });

test("[EXE-34] one slow commit does not make a link slow", async () => {
  const scene = new Scene();
  const client = await scene.addExecutor();
  for (const [flushMs, isSlow] of [
    [1_200, false],
    [1_200, true],
    [1, false],
  ] as const) {
    scene.server.flushMs = flushMs;
    await scene.call(client, UPDATE);
    assert.equal(client.runner.hasSlowLink, isSlow);
  }
});

test("[EXE-34] a job and an idempotent call keep their claims if each renewal waits 4 s in a slow queue", async () => {
  await using world = await virtual();
  const { clock, q } = world;
  let delayMs = 0;
  const lost: boolean[] = [];
  const on = wrapped(q, (inner) => ({
    hasSlowQueue: () => true,
    run: (...all) => clock.sleep(delayMs).then(() => inner.run(...all)),
  }));
  await q.queue("long").add(1);
  const hold = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
    await clock.sleep(1_000);
    delayMs = 4_000;
    await clock.sleep(30_000);
    delayMs = 0;
    lost.push(signal.aborted);
  };
  queue(on, "long", { claimMs: 10_000 }).work(hold);
  const call = once(on, "long", { keepMs: 60_000, onUnknown: "rerun" }).run("k", hold);
  await Promise.all([call, clock.advance(40_000)]);
  assert.deepEqual(lost, [false, false]);
});

for (const isSlow of [true, false])
  test(`[EXE-36] after many changes, a client with ${isSlow ? "slow" : "quick"} downloads ${isSlow ? "gives up" : "keeps"} the role and the changes`, async () => {
    const scene = new Scene({ changesMax: 512 });
    const client = await scene.addExecutor();
    client.downloadsSlowly = isSlow;
    const readAfterChanges = async (changed: string, value: string): Promise<number> => {
      const before = client.syncedChanges;
      for (let n = 0; n < 100; n++) scene.store.write(`${changed}/${n}` as Bytes, value as Bytes);
      const read = procedure("test/read@1", (tx) => tx.get("b/1" as Bytes)?.value, String);
      const { result } = await scene.finish(client.runner.run(read, null));
      assert.equal(result, changed === "b" ? value : undefined);
      await scene.run(200);
      return client.syncedChanges - before;
    };
    assert.equal(await readAfterChanges("other", "v"), 100);
    assert.deepEqual(scene.store.holders, isSlow ? [] : [client.caller]);
    assert.equal(await readAfterChanges("b", "first"), 100);
    assert.equal(await readAfterChanges("b", "second"), isSlow ? 0 : 100);
  });

test("[EXE-36] a slow client skips changes that fill its link, even if it reads none of them", async () => {
  const scene = new Scene({ changesMax: 512 });
  const client = await scene.addExecutor();
  client.downloadsSlowly = true;
  for (const expected of [300, 0]) {
    const before = client.syncedChanges;
    for (let n = 0; n < 300; n++) scene.store.write(`other/${n}` as Bytes, "v" as Bytes);
    await scene.call(client, [{ verb: "get", key: "n" }]);
    await scene.run(200);
    assert.equal(client.syncedChanges - before, expected);
  }
});

test("[EXE-36] a client that skips the changes follows a chain of reads without the lock or its neighbours", async () => {
  const scene = new Scene({ changesMax: 512 });
  const client = await scene.addExecutor();
  client.downloadsSlowly = true;
  for (let n = 0; n < 300; n++)
    scene.store.write(`chain/${n}` as Bytes, `chain/${n + 50}` as Bytes);
  await scene.call(client, [{ verb: "get", key: "n" }]);
  await scene.run(200);
  const [sync, locks, pages] = [client.sync.bind(client), [] as boolean[], [] as number[]];
  client.sync = (request, takesLock) => {
    locks.push(takesLock);
    pages.push(...request.scans.map(({ limit = Infinity }) => limit));
    return sync(request, takesLock);
  };
  const follow = procedure(
    "test/follow@1",
    (tx) => {
      let key = "chain/0" as Bytes;
      for (let kv = tx.get(key); kv !== undefined; kv = tx.get(key)) key = kv.value;
      return key;
    },
    String,
  );
  assert.equal((await scene.finish(client.runner.run(follow, null))).result, "chain/300");
  assert.deepEqual([new Set(locks), new Set(pages)], [new Set([false]), new Set([1])]);
});
