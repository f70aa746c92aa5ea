/** Reads and writes of the quorum store: siblings, quorums, merging, and what it refuses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import { encode } from "../../../src/mesh/codec.ts";
import { PEERS } from "../../../src/mesh/peers.ts";
import { requestCodec } from "../../../src/mesh/quorum/messages.ts";
import { Placement } from "../../../src/mesh/quorum/placement.ts";
import { orSet, type OrSet } from "../../../src/sdk/structures/index.ts";
import {
  quorumStore,
  type CrdtQuorumStore,
  type MergingQuorumStore,
} from "../../../src/sdk/mesh.ts";
import { A, B, C, F, G, KEY, NEVER, started, valuesAt } from "./cluster.ts";

test("[QS-3] writes without each other's context are siblings, and a write replaces exactly what its read returned", async () => {
  const s = await started({}, "client");
  await s.run(s.at(A).put(KEY, "one"));
  const first = await s.run(s.at("client").get(KEY));
  await s.run(s.at(A).put(KEY, "two"));
  await s.run(s.at("client").put(KEY, "three", { context: first.context }));
  assert.deepEqual(await valuesAt(s, F), ["three", "two"]);

  const { context } = await s.run(s.at(B).get(KEY));
  await s.run(s.at(C).put(KEY, "four"));
  await s.run(s.at(G).delete(KEY, { context }));
  assert.deepEqual(await valuesAt(s, A), ["four"]);
});

test("[QS-2] a write waits until w storages have it", async () => {
  const s = await started();
  const flushMs = { [A]: 700, [B]: 100, [C]: 400 };
  for (const [host, ms] of Object.entries(flushMs))
    s.storage(host).nextWrite = () => ({ flushMs: ms, ackMs: 0 });
  for (const w of [1, 2, 3]) {
    const { storedAt } = await s.run(s.at(A).put(KEY, "value", { w }));
    assert.deepEqual(storedAt, [B, C, A].slice(0, w));
    await s.net.clock.advance(1_000);
  }
});

test("[QS-4] a write without its quorum is indefinite, names the missing replicas, and can appear later", async () => {
  const s = await started();
  s.kill(B, C);
  const message = new RegExp(`(?=.*${B}: )(?=.*${C}: )`);
  const unavailable = { code: "UNAVAILABLE", message };
  await assert.rejects(s.run(s.at(A).put(KEY, "maybe")), { ...unavailable, outcome: "indefinite" });
  await assert.rejects(s.run(s.at(A).get(KEY)), { ...unavailable, outcome: "definite" });
  await s.start(B, C);
  await s.until(s.isConnected);
  assert.deepEqual(await valuesAt(s, B), ["maybe"]);
});

test("[QS-4] a write whose coordinator dies is not repeated, so it does not become two versions", async () => {
  const s = await started({}, "client");
  s.storage(A).nextWrite = () => ({ flushMs: 5_000, ackMs: 0 });
  const failed = assert.rejects(s.at("client").put(KEY, "once", { w: 3 }), {
    outcome: "indefinite",
  });
  assert.ok(await s.until(() => s.total("keys") === 2));
  s.kill(A);
  await s.run(failed);
  assert.deepEqual(await valuesAt(s, B, { r: 2 }), ["once"]);
});

test("[QS-1] after a write has timed out at a paused coordinator, the next write chooses another", async () => {
  const s = await started({}, "client");
  await s.run(s.at("client").get(KEY, { r: 3 }));
  s.net.pause(A, 1_500);
  const timedOut = s.at("client").put(KEY, "slow", { timeoutMs: 500 });
  await assert.rejects(s.run(timedOut), { outcome: "indefinite" });
  await s.run(s.at("client").put(KEY, "next", { timeoutMs: 500 }));
  assert.deepEqual(await valuesAt(s, B, { r: 2 }), ["next"]);
});

test("[QS-5] [QS-6] a sloppy write that no owner has seen is missed by a strict read, until the hints are handed off", async () => {
  const s = await started({ quorum: "sloppy", antiEntropyMs: NEVER });
  s.net.partition([A, B, C], [F, G]);
  await s.until(
    () =>
      s
        .at(F)
        .explain()
        .replicas.filter(({ isInView }) => isInView).length === 2,
  );
  assert.deepEqual([...(await s.run(s.at(F).put(KEY, "hinted"))).storedAt].sort(), [F, G].sort());
  assert.deepEqual(await valuesAt(s, G, { r: 2 }), ["hinted"]);
  assert.deepEqual(await valuesAt(s, A, { quorum: "strict" }), []);
  assert.equal(s.total("hints"), 2);

  s.net.heal();
  assert.ok(await s.until(() => s.total("hints") === 0));
  assert.deepEqual(
    [A, B, C, F, G].map((host) => s.at(host).explain().keys),
    [1, 1, 1, 0, 0],
  );
});

test("[QS-11] merge resolves siblings, update writes the result back, and the schema checks each value", async () => {
  const merge = (siblings: readonly number[]): number => Math.max(...siblings);
  const s = await started<MergingQuorumStore<number>>({ merge, schema: z.number() });
  await s.run(Promise.all([s.at(A).put(KEY, 3), s.at(B).put(KEY, 7)]));
  assert.equal((await s.run(s.at(C).get(KEY))).value, 7);
  await s.run(s.at(F).update(KEY, (highest = 0) => highest + 1));
  assert.deepEqual((await s.run(s.at(C).get(KEY))).values, [8]);
  await assert.rejects(s.at(A).put(KEY, "9" as never), { code: "INVALID", message: /schema/ });
  await assert.rejects(s.run(s.at(A).update(KEY, () => assert.fail("mine"))), /mine/);
});

test("[QS-11] a CRDT keeps every update of one member, also concurrent ones and one on a stale read", async () => {
  const s = await started<CrdtQuorumStore<OrSet<string>>>({ crdt: orSet, r: 1, w: 1 }, "client");
  const add = (item: string): Promise<unknown> =>
    s.at("client").update(KEY, (set) => set.add(item));
  await s.run(add("a"));
  await s.net.clock.advance(100);
  await s.run(Promise.all([add("b"), add("c")]));
  await s.net.clock.advance(100);
  s.kill(B, C);
  await s.run(add("only on one owner"));
  s.kill(A);
  await s.start(B, C);
  await s.until(s.isConnected);
  await s.run(add("stale"));
  await s.start(A);
  await s.until(s.isConnected);
  await s.run(s.at(B).update(KEY, (set) => set.delete("a"), { r: 3, w: 3 }));
  const { value } = await s.run(s.at(C).get(KEY));
  assert.deepEqual(value.value, ["b", "c", "only on one owner", "stale"]);
});

test("[QS-11] neither a CRDT nor the context grows with the updates of one member", async () => {
  const s = await started<CrdtQuorumStore<OrSet<string>>>({ crdt: orSet });
  const sizeAfter = async (updates: number): Promise<number> => {
    for (let at = 0; at < updates; at++) await s.run(s.at(F).update(KEY, (set) => set.add("same")));
    const { value, context } = await s.run(s.at(F).get(KEY));
    return value.toBytes().length + context.length;
  };
  assert.equal(await sizeAfter(2), await sizeAfter(30));
});

test("[QS-12] invalid options, keys, values and contexts are refused before anything is written", async () => {
  const s = await started();
  const store = s.at(A);
  const { context } = await s.run(store.get("another key"));
  const open = (options: object): Promise<unknown> =>
    quorumStore(s.meshes.get(A) as never, "other", { replicas: [B, C], ...options });
  const refused: readonly [() => Promise<unknown>, RegExp][] = [
    [() => open({ replicas: [A] }), /has no storage/],
    [() => open({ replicas: [B, B] }), /twice/],
    [() => open({ n: 3 }), /n is 3/],
    [() => open({ storage: "file:data" }), /storage is "file:data"/],
    [() => open({ crdt: orSet, merge: () => 1 }), /crdt together with merge/],
    [() => open({ sloppy: true }), /no option sloppy/],
    [() => store.get(""), /the key is ""/],
    [() => store.get(KEY, { r: 4 }), /r is 4/],
    [() => store.get(KEY, { w: 1 } as never), /no option w/],
    [() => store.put(KEY, new Map() as never), /value is of type Map/],
    [() => store.put(KEY, undefined as never), /value is undefined/],
    [() => store.put(KEY, "value", { context }), /same key/],
    [() => store.delete(KEY, {} as never), /context is undefined/],
  ];
  for (const [call, message] of refused) await assert.rejects(call(), { code: "INVALID", message });
  assert.equal(s.total("keys"), 0);

  const signal = AbortSignal.abort("stop");
  await assert.rejects(s.run(store.get(KEY, { signal })), { code: "ABORTED", cause: "stop" });
  await store.close();
  await assert.rejects(store.get(KEY), { code: "CLOSED" });
});

test("[QS-12] a stored value that the schema refuses can be deleted with the context in the error", async () => {
  const s = await started();
  await s.run(s.at(A).put(KEY, "of an older release"));
  s.options = { ...s.options, schema: z.number() };
  await s.start("client");
  await s.until(s.isConnected);
  const error = await s.run(s.at("client").get(KEY)).catch((thrown: unknown) => thrown);
  assert.ok(QuorateError.is(error, "INVALID"));
  await s.run(s.at("client").delete(KEY, { context: String(error.details["context"]) }));
  assert.deepEqual(await valuesAt(s, "client"), []);
});

test("[QS-12] siblings have a size limit, and a write with their context frees the key", async () => {
  const s = await started();
  const large = "x".repeat(150_000);
  await s.run(s.at(A).put(KEY, large));
  await assert.rejects(s.run(s.at(A).put(KEY, large)), { code: "TOO_LARGE", outcome: "definite" });
  const { context } = await s.run(s.at(A).get(KEY));
  await s.run(s.at(A).put(KEY, large, { context }));
});

test("[QS-13] random and cut requests are counted and change nothing", async () => {
  const s = await started();
  await s.run(s.at(A).put(KEY, "kept", { w: 3 }));
  const random = prng(1);
  const placement = new Placement(s.options.replicas, 3).fingerprint;
  const merging = (counter: number): Uint8Array => {
    const versions = [{ replica: "w", counter, value: '"forged"' as never }];
    const command = { kind: "merge", record: { context: { w: 1 }, versions } } as const;
    return encode(requestCodec, { placement, key: KEY, command });
  };
  const bodies = [
    merging(2),
    ...Array.from(merging(1), (_, length) => merging(1).slice(0, length)),
    ...Array.from({ length: 200 }, (_, length) => Uint8Array.from({ length }, () => random.u32())),
  ];
  const peers = s.meshes.get(F)?.[PEERS] ?? assert.fail();
  const calls = bodies.map((body) => peers.call(A, "quorum/test", body, { timeoutMs: 1_000 }));
  await s.run(Promise.allSettled(calls));
  assert.equal(s.at(A).explain().malformed, bodies.length);
  assert.deepEqual(await valuesAt(s, A), ["kept"]);
});

test("[QS-15] watch throws LOST if its member loses its name, like the other loops", async () => {
  const s = await started({ replicas: [A, B] });
  const states = s.at(A).watch();
  await states.next();
  const ended = assert.rejects(async () => {
    for await (const _ of states);
  }, /LOST/);
  await s.net.start("test", "later", { name: A });
  await s.run(ended);
});

test("[QS-15] watch begins with the present state, and ends when the store closes", async () => {
  const s = await started();
  const states = s.at(A).watch();
  assert.equal((await states.next()).value?.keys, 0);
  await s.run(s.at(A).put(KEY, "value"));
  assert.equal((await s.run(states.next())).value?.keys, 1);
  await s.run(s.at(A).close());
  assert.equal((await s.run(states.next())).done, true);
});
