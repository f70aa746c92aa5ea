/** Repair and clean-up of the quorum store, and replicas that return with other data or lists. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Replicas } from "../../support/quorum/replicas.ts";
import { A, B, C, F, G, KEY, NEVER, REPLICAS, started, valuesAt } from "./cluster.ts";

async function replace(s: Replicas, host: string, value: string): Promise<void> {
  const { context } = await s.run(s.at(host).get(KEY));
  await s.run(s.at(host).put(KEY, value, { context }));
}

async function remove(s: Replicas, host: string): Promise<string> {
  const { context } = await s.run(s.at(host).get(KEY));
  await s.run(s.at(host).delete(KEY, { context }));
  return context;
}

async function restart(s: Replicas, ...hosts: readonly string[]): Promise<void> {
  s.kill(...hosts);
  await s.start(...hosts);
  assert.ok(await s.until(s.isConnected));
}

test("[QS-7] a read repairs the stale owner, and writes to no other replica", async () => {
  const s = await started({ antiEntropyMs: NEVER });
  await s.run(s.at(A).put(KEY, "old", { w: 3 }));
  s.kill(C);
  await s.run(s.at(A).put(KEY, "value"));
  await restart(s, C);
  const written: string[] = [];
  for (const host of REPLICAS)
    s.storage(host).nextWrite = () => ({ flushMs: written.push(host), ackMs: 0 });
  await s.net.clock.advance(10_000);
  assert.equal(written.length, 0);
  await valuesAt(s, F, { r: 1 });
  await s.net.clock.advance(10_000);
  assert.deepEqual(written, [C]);
});

test("[QS-7] [QS-13] anti-entropy refills an empty replica and replaces an unreadable record, without any read", async () => {
  const s = await started();
  const keys = [KEY, ...Array.from({ length: 99 }, (_, at) => `key/${at}`)];
  await s.run(Promise.all(keys.map((key) => s.at(A).put(key, "value", { w: 3 }))));
  s.storage(C).kvs.clear();
  const { kvs } = s.storage(B);
  const damaged = [...kvs.values()].find(({ key }) => key.endsWith(KEY)) ?? assert.fail();
  kvs.set(damaged.key, { ...damaged, value: "damaged" as never });
  await restart(s, B, C);
  assert.ok(await s.until(() => s.total("keys") === 3 * keys.length));
  assert.equal(s.total("hints"), 0);
});

test("[QS-7] anti-entropy merges many differences although each read of a storage takes 20 ms", async () => {
  const s = await started({ replicas: [A, B] });
  const keys = Array.from({ length: 600 }, (_, at) => `key/${at}`);
  s.net.partition([A], [B]);
  for (const host of [A, B])
    await s.run(Promise.all(keys.map((key) => s.at(host).put(key, host, { w: 1 }))));
  await s.net.clock.advance(20_000);
  for (const host of [A, B]) s.storage(host).readMs = 20;
  s.net.heal();
  const healedAt = s.net.clock.now();
  const isCompared = (): boolean =>
    s
      .at(A)
      .explain()
      .replicas.some(({ comparedAt }) => Number(comparedAt) >= Number(healedAt));
  assert.ok(await s.until(isCompared, 30_000));
  assert.equal((await s.run(s.at(A).get("key/0", { r: 1 }))).values.length, 2);
});

test("[QS-8] tombstones that wait for one replica do not keep the others from being removed", async () => {
  const s = await started({ keepDeletedMs: 1_000, antiEntropyMs: NEVER });
  await s.run(s.at(B).close());
  const store = s.at(A);
  const keys = Array.from({ length: 1_000 }, (_, at) => `key/${at}`);
  const ofA = keys.filter((key) => store.owners(key)[0] === A);
  const waiting = ofA.filter((key) => store.owners(key).includes(B)).slice(0, 40);
  const free = ofA.filter((key) => !store.owners(key).includes(B)).slice(0, 20);
  const putAndDelete = async (key: string): Promise<void> => {
    await store.put(key, "value");
    await store.delete(key, { context: (await store.get(key)).context });
  };
  for (const each of [waiting, free]) await s.run(Promise.all(each.map(putAndDelete)));
  assert.equal(store.explain().tombstones, 60);
  assert.ok(await s.until(() => store.explain().tombstones === 40, 30_000));
});

test("[QS-8] [QS-9] an old deletion on a returning fallback does not remove a later write", async () => {
  const s = await started({ quorum: "sloppy", keepDeletedMs: 5_000 });
  for (let at = 1; at <= 5; at++) await replace(s, A, `old ${at}`);
  s.kill(C);
  await remove(s, A);
  assert.ok(await s.until(() => s.at(F).explain().tombstones === 1));
  s.kill(F);
  await restart(s, C);
  assert.ok(await s.until(() => s.total("keys") === 0), "the tombstone is cleaned up");

  await s.run(s.at(A).put(KEY, "new"));
  await s.start(F);
  assert.equal(s.at(F).explain().hints, 1);
  assert.ok(await s.until(() => s.total("hints") === 0));
  assert.deepEqual(await valuesAt(s, B, { quorum: "strict" }), ["new"]);
});

test("[QS-8] [QS-9] a context from before a clean-up does not delete a later write", async () => {
  const s = await started({ keepDeletedMs: 5_000 });
  for (let at = 1; at <= 5; at++) await replace(s, A, `old ${at}`);
  const context = await remove(s, A);
  assert.ok(await s.until(() => s.total("keys") === 0));
  await s.run(s.at(A).put(KEY, "new"));
  await s.run(s.at(B).delete(KEY, { context }));
  assert.deepEqual(await valuesAt(s, C), ["new"]);
});

for (const how of [
  "an empty storage",
  "an older storage",
  "a storage that was restored while it ran",
])
  test(`[QS-9] a replica with ${how} neither repeats a version nor replaces one that it has lost`, async () => {
    const s = await started({ antiEntropyMs: NEVER });
    await s.run(s.at(A).put(KEY, "first"));
    const backup = new Map(how === "an empty storage" ? [] : s.storage(A).kvs);
    await s.run(s.at(A).put(KEY, "lost here", { w: 3 }));
    s.storage(A).kvs = backup;
    if (!how.endsWith("ran")) await restart(s, A);
    await s.run(s.at(A).put(KEY, "new"));
    assert.deepEqual(await valuesAt(s, B), ["first", "lost here", "new"]);
  });

test("[QS-9] a fallback that has handed off its write does not replace it with its next one", async () => {
  const s = await started({ quorum: "sloppy" });
  for (const value of ["one", "two"]) {
    s.kill(A, B, C);
    await s.until(s.isConnected);
    await s.run(s.at(F).put(KEY, value));
    await restart(s, A, B, C);
    assert.ok(await s.until(() => s.total("hints") === 0));
  }
  assert.deepEqual(await valuesAt(s, A), ["one", "two"]);
});

test("[QS-8] a tombstone stays while an owner is away, so that owner does not bring the value back", async () => {
  const s = await started({ keepDeletedMs: 1_000 });
  await s.run(s.at(A).put(KEY, "deleted", { w: 3 }));
  s.kill(C);
  await remove(s, A);
  await s.net.clock.advance(60_000);
  assert.equal(s.total("tombstones"), 2);
  await restart(s, C);
  assert.ok(await s.until(() => s.total("keys") === 0));
});

test("[QS-8] the context of a live key grows with each restart of its writer, and shrinks after keepDeletedMs", async () => {
  const s = await started({ keepDeletedMs: 60_000 });
  const contextLength = async (): Promise<number> => (await s.run(s.at(B).get(KEY))).context.length;
  await replace(s, A, "value");
  const short = await contextLength();
  for (let restarts = 0; restarts < 3; restarts++) {
    await restart(s, A);
    await replace(s, A, "value");
  }
  assert.ok((await contextLength()) > 2 * short);
  await s.net.clock.advance(130_000);
  assert.ok((await contextLength()) <= short + 4);
  assert.deepEqual(await valuesAt(s, C), ["value"]);
});

test("[QS-1] the owners of a key stay the same when replicas die", async () => {
  const s = await started();
  s.kill(A, B);
  assert.ok(await s.until(s.isConnected));
  assert.deepEqual(s.at(G).owners(KEY), [A, B, C]);
});

test("[QS-10] replicas with different lists refuse each other, and all keys move when they agree again", async () => {
  const s = await started({ replicas: [A, B, C] });
  const keys = Array.from({ length: 30 }, (_, at) => `key/${at}`);
  await s.run(Promise.all(keys.map((key) => s.at(A).put(key, key))));
  s.options = { replicas: [C, F, G] };
  await restart(s, C, F, G);
  await assert.rejects(s.run(s.at(A).get(KEY, { r: 3 })), { message: /another list of replicas/ });
  assert.ok(s.at(C).explain().mismatched.includes(A));

  await restart(s, A, B);
  assert.ok(await s.until(() => s.total("hints") === 0));
  assert.deepEqual(
    [A, B, C, F, G].map((host) => s.at(host).explain().keys),
    [0, 0, 30, 30, 30],
  );
  s.kill(A, B, C);
  const reads = await s.run(Promise.all(keys.map((key) => s.at(F).get(key))));
  assert.deepEqual(
    reads.flatMap(({ values }) => values),
    keys,
  );
});

test("[QS-2] a storage that holds another replica's data is refused", async () => {
  const s = await started();
  s.kill(B);
  s.storage(B).kvs = s.storage(A).kvs;
  await assert.rejects(s.start(B), { code: "CONFIG", message: new RegExp(`the replica ${A}`) });
});

test("[QS-5] a replica that has lost its data does not hide a write from a strict read", async () => {
  const s = await started({ antiEntropyMs: NEVER });
  s.kill(C);
  await s.run(s.at(A).put(KEY, "acknowledged"));
  s.storage(A).kvs.clear();
  s.storage(B).readMs = 200;
  await restart(s, A, C);
  assert.deepEqual(await valuesAt(s, A, { r: 2 }), ["acknowledged"]);
});
