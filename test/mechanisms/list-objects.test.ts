/** Tests `q.list` and the list of namespaces. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { descriptors } from "../../src/mechanisms/descriptors.ts";
import { EXPLAINABLE, explainOne, type Primitive } from "../../src/mechanisms/explain.ts";
import { listNamespaces } from "../../src/mechanisms/list-objects.ts";
import { connect } from "../../src/sdk/index.ts";
import { Primitives } from "../../src/sdk/quorate.ts";
import { virtual } from "../../src/testing/index.ts";
import { EFFORT_FACTOR } from "../support/effort.ts";
import { take } from "../support/shorthands.ts";
import { wrapped } from "../support/wrapped.ts";
import { SAMPLES } from "./tables.ts";

const namesOf = async (items: AsyncIterable<{ readonly name: string }>): Promise<string[]> =>
  (await take(items)).map(({ name }) => name);

/** Returns `q` with a count of the range requests that it sends, and of the keys that they return. */
function counting(q: Primitives): { q: Primitives; reads: number; keys: number } {
  const { keyspace } = q.commitment;
  const call: Keyspace["call"] = async (request, options) => {
    const reply = await keyspace.call(request, options);
    counted.reads++;
    if ("kvs" in reply) counted.keys += (reply.kvs as readonly unknown[]).length;
    return reply;
  };
  const counted = { q: new Primitives(wrapped(q, () => ({ call })).commitment), reads: 0, keys: 0 };
  return counted;
}

test(
  "[LST-1] an object of every kind is found, in its own namespace only",
  { timeout: 30_000 },
  async () => {
    await using q = await connect("memory:");
    const tenant = q.namespace("acme/eu");
    for (const { name } of descriptors) await SAMPLES[name]?.write(tenant, `my-${name}`);
    const found = await take(tenant.list());
    assert.deepEqual(
      [...new Set(found.map(({ kind }) => kind))],
      descriptors.map(({ name }) => name).filter((name) => name !== "locks"),
    );
    for (const kind of EXPLAINABLE.map(({ name }) => name as Primitive)) {
      const [listed] = await take(tenant.list({ kind, prefix: `my-${kind}` }));
      assert.equal((await explainOne(tenant, kind, listed?.name ?? ""))?.kind, kind);
      assert.equal(await explainOne(tenant, kind, "other"), undefined);
    }
    assert.deepEqual(await take(q.list()), []);
    assert.deepEqual(await namesOf(listNamespaces(q)), ["acme/eu"]);
  },
);

test("[LST-2] pages of any size give each object once, whatever its name", async () => {
  // In virtual time, the ages in two listings are equal.
  await using world = await virtual();
  const { q } = world;
  const names = ["%", "%2F", "a b", "a/", "a/b", "a-b", "a", "a0", "é", "😀"];
  for (const name of names) {
    await q.queue(name).add(1);
    await q.counter(name).add(1);
    await q.namespace(name).namespace("inner").counter("c").add(1);
  }
  assert.deepEqual(await namesOf(q.list()), [...names, ...names]);
  for (const limit of [1, 3, 10])
    for (const list of [q.list.bind(q), listNamespaces.bind(undefined, q)]) {
      const paged: { name: string; cursor: string }[] = [];
      for (let size = limit; size === limit;) {
        const page = await take<(typeof paged)[0]>(list({ limit, after: paged.at(-1)?.cursor }));
        paged.push(...page);
        size = page.length;
      }
      assert.deepEqual(paged, await take<unknown>(list()));
    }
  assert.deepEqual(await namesOf(listNamespaces(q, { prefix: "a/" })), ["a/", "a/b"]);
  assert.deepEqual(await namesOf(q.list({ kind: "queue", prefix: "%" })), ["%", "%2F"]);
  const [{ cursor: after } = assert.fail()] = await take(q.list({ kind: "counter" }));
  const invalid = [{ kind: "queue", after }, { after: "x" }, { limit: 0 }, { kind: "mutex" }];
  for (const options of [...invalid, { prefix: 1 }, { state: "failed" }])
    await assert.rejects(take(q.list(options as never)), { code: "INVALID" });
});

test("[LST-2] the keys of other programs neither appear nor stop a listing", async () => {
  await using q = await connect("memory:");
  for (const key of ["counter/plain", "counter//value", "counter/%41/value", "counter/bad/value"])
    await q.kv.put(key, "text");
  await q.counter("good").add(1);
  assert.deepEqual(await namesOf(q.list({ limit: 1 })), ["good"]);
});

test("[LST-3] a page costs the same, however much is stored", async () => {
  await using q = await connect("memory:");
  // With `--effort 100`: 5,000 locks and 300,000 jobs.
  const [locks, jobs] = [Math.min(5_000, 500 * EFFORT_FACTOR), 3_000 * EFFORT_FACTOR];
  await Promise.all(Array.from({ length: locks }, (_, i) => q.lock(["orders", i]).acquire()));
  for (let added = 0; added < jobs; added += 1_000)
    await Promise.all(Array.from({ length: 1_000 }, () => q.queue("big").add(1)));
  await q.queue("small").add(1);
  for (const [kind, count] of [
    ["lock", 10],
    ["queue", 2],
  ] as const) {
    const counted = counting(q);
    assert.equal((await take(counted.q.list({ kind, limit: 10 }))).length, count);
    assert.ok(counted.reads <= 30 && counted.keys <= 400, `${counted.reads}, ${counted.keys}`);
  }
  const counted = counting(q);
  await counted.q.list({ kind: "lock" }).next();
  assert.ok(counted.reads <= 70, `${counted.reads} reads for the first object`);
});
