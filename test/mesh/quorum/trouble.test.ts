/** The quorum store with a busy key, a storage that hangs, and data of a newer release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { pnCounter, type PNCounter } from "../../../src/sdk/structures/index.ts";
import type { CrdtQuorumStore } from "../../../src/sdk/mesh.ts";
import { A, B, C, F, KEY, NEVER, started, valuesAt } from "./cluster.ts";

const counters = () => started<CrdtQuorumStore<PNCounter>>({ crdt: pnCounter });

test("[QS-11] concurrent updates of one member all count, and do not make the CRDT grow", async () => {
  const s = await counters();
  const increment = (): Promise<unknown> => s.at(F).update(KEY, (count) => count.increment());
  await s.run(Promise.all(Array.from({ length: 30 }, increment)));
  const { value, values } = await s.run(s.at(F).get(KEY));
  assert.deepEqual([value.value, values.length], [30, 1]);
  assert.ok(value.toBytes().length < 30);
});

test("[QS-11] an update that hangs holds up its key only until its timeout", async () => {
  const s = await counters();
  const increment = (options: object, key = KEY): Promise<unknown> =>
    s.run(s.at(A).update(key, (count) => count.increment(), options));
  void s.at(A).update(KEY, () => new Promise(() => {}), { timeoutMs: 1_000 });
  await increment({ timeoutMs: 100 }, "another key");
  await assert.rejects(increment({ timeoutMs: 100 }), { code: "TIMEOUT", outcome: "definite" });
  await assert.rejects(increment({ signal: AbortSignal.abort() }), { code: "ABORTED" });
  await increment({});
  assert.equal((await s.run(s.at(B).get(KEY))).value.value, 1);
});

test("[QS-4] a write that was never sent is definite", async () => {
  const s = await started();
  const aborted = s.at(A).put(KEY, "aborted", { signal: AbortSignal.abort() });
  await assert.rejects(s.run(aborted), { code: "ABORTED", outcome: "definite" });
  assert.deepEqual(await valuesAt(s, B), []);
  const c = await counters();
  let finish = (): void => {};
  const finished = new Promise<void>((resolve) => (finish = resolve));
  const slowly = (count: PNCounter) => finished.then(() => count.increment());
  const late = c.at(A).update(KEY, slowly, { timeoutMs: 100 });
  await c.net.clock.advance(200);
  finish();
  await assert.rejects(c.run(late), { code: "TIMEOUT", outcome: "definite" });
  assert.equal((await c.run(c.at(B).get(KEY))).value.value, 0);
});

test("[QS-4] a write passes over a coordinator whose storage hangs, and makes one version", async () => {
  const s = await started({ antiEntropyMs: NEVER });
  s.storage(A).nextWrite = () => ({ flushMs: 30_000, ackMs: 0 });
  await s.run(s.at(A).put(KEY, "first"));
  const { storedAt } = await s.run(s.at(A).put(KEY, "second"));
  assert.deepEqual(storedAt.toSorted(), [B, C].toSorted());
  s.storage(A).nextWrite = () => ({ flushMs: 1, ackMs: 0 });
  await s.net.clock.advance(31_000);
  assert.deepEqual(await valuesAt(s, B), ["first", "second"]);
});

test("[QS-13] a record of a newer release is not taken for missing, and is not overwritten", async () => {
  const s = await started({ replicas: [A] });
  await s.run(s.at(A).put(KEY, "paid"));
  const { kvs } = s.storage(A);
  const old = [...kvs.values()].find(({ key }) => key.endsWith(KEY)) ?? assert.fail();
  const newer = { ...old, value: "\x02 another layout" as Bytes };
  kvs.set(old.key, newer);
  await s.at(A).close();
  await s.open(A);
  await assert.rejects(s.run(s.at(A).get(KEY)), /newer format/);
  await assert.rejects(s.run(s.at(A).put(KEY, "new")), /newer format/);
  assert.equal(kvs.get(old.key), newer);
  await s.run(s.at(A).put("another key", "new"));
});
