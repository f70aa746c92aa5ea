/** Tests the stored policy of a topic through deployments, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { define, type TopicOptions } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { payloadsOf } from "./topics.ts";

const HOUR_MS = 3_600_000;
const sorted = (all: readonly number[]): number[] => all.toSorted((a, b) => a - b);

test("[TOP-12] [TOP-17] old, new, one old pod again, rollback and newer delete no event", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const old = { partitions: 2, retention: { ageMs: 100_000 } };
  const fresh = { partitions: 2, retention: { ageMs: HOUR_MS }, key: () => "k" };
  const newer = { ...fresh, retention: { latestPerKey: true } } as const;
  const handled: number[] = [];
  let published = 0;
  for (const [releases, policy] of [
    [[old], { ...old, key: false }],
    [[old, fresh], { ...fresh, key: true }],
    [[fresh, old], { ...fresh, key: true }],
    [[old], { ...fresh, key: false }],
    [[newer], { ...fresh, key: true }],
  ] as [TopicOptions<number>[], { key: boolean }][]) {
    const pods = [];
    for (const options of releases) {
      const pod = (await world.another("pod")).q;
      const orders = pod.topic<number>("orders", options);
      orders.work(({ payload }) => void handled.push(payload), { group: "billing" });
      pods.push({ pod, orders });
    }
    for (const _ of upTo(5)) {
      for (const { orders } of pods) await orders.publish(published++);
      await clock.advance(15_000);
    }
    assert.deepEqual((await q.topic("orders").explain()).policy, policy);
    if (policy.key) await assert.rejects(q.topic("orders").publish(-1), /without a key/);
    else await q.topic("orders").publish(published++);
    for (const { pod } of pods) await clock.runUntil(pod.close());
  }
  assert.deepEqual(sorted(await payloadsOf(q.topic<number>("orders"))), upTo(published));
  assert.deepEqual(sorted(handled), upTo(published));
});

test("[TOP-12] a definition that would delete events gets one warning, and none undoes setPolicy", async () => {
  await using world = await virtual({ strict: true });
  const [{ q, clock }, warnings] = [world, [] as string[]];
  const commitment = Object.create(q.commitment, {
    logger: { value: { warn: (...line: unknown[]) => warnings.push(JSON.stringify(line)) } },
  });
  const publish = (retention: TopicOptions<unknown>["retention"]) =>
    topic({ commitment }, "t", { retention }).publish(1, { key: "k" });
  const stored = async () => (await q.topic("t").explain()).policy.retention;
  await publish({ ageMs: HOUR_MS });
  for (const each of [{ ageMs: 1 }, { sizeBytes: 1 }, { latestPerKey: true }] as const)
    for (const _ of upTo(2)) await publish(each);
  await clock.advance(60_000);
  assert.deepEqual([(await payloadsOf(q.topic("t"))).length, warnings.length], [7, 3]);
  await q.topic("t").setPolicy({ retention: { ageMs: 30_000 } });
  await publish({ ageMs: HOUR_MS });
  await clock.advance(5_000);
  assert.deepEqual([await payloadsOf(q.topic("t")), await stored()], [[1], { ageMs: 30_000 }]);
  q.topic("t", { retention: { ageMs: 2 * HOUR_MS } }).work(() => {}, { group: "g" });
  await clock.settle();
  assert.deepEqual(await stored(), { ageMs: 2 * HOUR_MS });
});

test("[TOP-4] a caller without a definition fixes no number of partitions", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const [named, handled] = [q.topic<number>("t"), [] as number[]];
  await named.publish(0);
  await assert.rejects(named.publish(-1, { key: "k" }), /INVALID.*number of partitions/);
  named.work(({ payload }) => void handled.push(payload), { group: "g" });
  await clock.advance(1_000);
  const defined = (await world.another("app")).q.topic<number>("t", { partitions: 4 });
  assert.deepEqual(await payloadsOf(defined), [0]);
  defined.work(({ payload }) => void handled.push(payload), { group: "g" });
  for (const partition of upTo(4)) await defined.publish(1 + partition, { partition });
  await named.publish(5, { key: "k" });
  await clock.advance(5_000);
  assert.deepEqual(sorted(handled), upTo(6));
  assert.ok((await named.reset("g", "end", { partition: 3 })).ok);
  await q.topic("keyed", { key: () => "k" }).publish(1);
  await assert.rejects(q.topic("keyed", { partitions: 2 }).create(), /created with 1/);
});

test("[TOP-6] a committed event is appended, although the policy has changed before the commit", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await world.transaction(async (tx) => {
    await q.topic("t", { partitions: 8 }).publish(1, { tx, partition: 7 });
    await q.topic("t").publish(2, { tx });
    await q.topic("t", { partitions: 2, key: String, retention: { latestPerKey: true } }).create();
  });
  await clock.advance(10_000);
  assert.deepEqual(sorted(await payloadsOf(q.topic<number>("t"))), [1, 2]);
});

test("[TOP-12] the default retention gives way to the first stated one, if that deletes nothing", async () => {
  await using world = await virtual({ strict: true });
  const { q } = world;
  const firstCalls = {
    create: (name: string) => q.topic(name, { partitions: 2 }).create(),
    name: (name: string) => q.topic(name).publish(0),
    definition: (name: string) => q.topic(define.topic(name)).publish(0),
    setPolicy: async (name: string) => {
      await q.topic(name).create();
      await q.topic(name).setPolicy({ retention: { ageMs: 168 * HOUR_MS } });
    },
  };
  const stated = [
    { latestPerKey: true },
    { sizeBytes: 999 },
    { sizeBytes: 9 },
    { ageMs: 9 },
  ] as const;
  const applied: string[] = [];
  for (const [first, call] of Object.entries(firstCalls))
    for (const [index, retention] of stated.entries()) {
      await call(first + index);
      const { policy } = await q.topic(first + index, { partitions: 2, retention }).create();
      if (isDeepStrictEqual(policy.retention, { ...policy.retention, ...retention }))
        applied.push(first + index);
    }
  assert.deepEqual(applied, ["create0", "create1", "create2", "create3", "name0", "name1"]);
});

test("[TOP-4] further partitions are refused if their smaller share would delete events", async () => {
  await using world = await virtual({ strict: true });
  const sized = (sizeBytes: number, partitions?: number) =>
    world.q.topic("t", { partitions, retention: { sizeBytes } });
  await sized(2_000).publishMany(upTo(10).map(() => ({ payload: "x".repeat(100) })));
  await assert.rejects(sized(2_000, 4).publish(1), /INVALID.*partitions/);
  await assert.rejects(sized(2_000, 4).create(), /INVALID.*partitions/);
  await sized(8_000, 4).publish(1);
  await world.clock.advance(5_000);
  assert.equal((await payloadsOf(world.q.topic("t"))).length, 11);
});

test("[TOP-17] a definition that states no policy goes on publishing when key is added", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await q.topic("t", { key: String }).publish(1);
  await q.topic("t", { onFailure: "dead-letter" }).publish(2);
  await clock.advance(60_000);
  await q.topic(define.topic("t")).publish(3);
  assert.equal((await q.topic("t").explain()).policy.key, false);
});

test("[TOP-12] a running publisher undoes none of many calls of setPolicy", async () => {
  await using world = await virtual();
  const orders = world.q.topic("t", { retention: { ageMs: HOUR_MS } });
  await orders.create();
  for (const retention of [...upTo(12).map((n) => ({ ageMs: 1 + n })), {}]) {
    await orders.setPolicy({ retention });
    await orders.publish(1);
    assert.deepEqual((await orders.explain()).policy.retention, retention);
  }
});

test("[TOP-12] the default deletes no event that the first stated retention keeps", async () => {
  await using world = await virtual();
  const [named, retention] = [world.q.topic("t"), { latestPerKey: true } as const];
  await world.q.topic("t", { partitions: 1 }).create();
  await named.publish(1, { key: "k" });
  await world.q.topic("t", { retention }).publish(2, { key: "k" });
  await world.clock.advance(200 * HOUR_MS);
  assert.deepEqual(await payloadsOf(named), [1, 2]);
  assert.match(String((await named.explain()).trouble), /setPolicy/);
  await named.setPolicy({ retention });
  assert.equal((await named.explain()).trouble, undefined);
});
