/** Tests publishing and replay in virtual time: faults, starting points and damaged records. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keysOf, upTo } from "../../../support/shorthands.ts";
import type { WatchBatch } from "../../../../src/contract/keyspace.ts";
import type { StandardSchema } from "../../../../src/mechanisms/kit/values/standard-schema.ts";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { define } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { losingReplies, lostReply, wrapped } from "../../../support/wrapped.ts";
import { eventsOf, payloadsOf } from "./topics.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const DAY_MS = 86_400_000;

function numbers(check: (n: number) => Promise<unknown>): StandardSchema<number> {
  const validate = async (value: unknown) => {
    if (typeof value !== "number") return { issues: [{ message: "is not a number" }] };
    await check(value);
    return { value };
  };
  return { "~standard": { version: 1, vendor: "test", validate } };
}

test("[TOP-1] calls keep their order across handles, although their schemas finish in another order", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Slow = define.topic("t", { payload: numbers((n) => clock.sleep(100 - n)) });
  const calls = [
    q.topic(Slow).publish(0),
    assert.rejects(q.topic(Slow).publish("1" as never), { code: "INVALID", outcome: "definite" }),
    q.topic(Slow).publishMany([{ payload: 1 }, { payload: 2 }]),
    q.topic("t").publish(3),
  ];
  await clock.runUntil(Promise.all(calls));
  assert.deepEqual(await payloadsOf(q.topic("t")), upTo(4));
});

test("[TOP-1] calls keep their order while the connection publishes to 1,200 other topics", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const first = q.topic("t", { payload: numbers(() => clock.sleep(100)) }).publish(0);
  for (const wave of upTo(3))
    await Promise.all(upTo(400).map((at) => q.topic([wave, at]).publish(0)));
  await clock.runUntil(Promise.all([first, q.topic("t").publish(1)]));
  assert.deepEqual(await payloadsOf(q.topic("t")), [0, 1]);
});

test("[TOP-2] a request that arrives after its producer gave it up does not follow later events", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const delayed: (() => Promise<unknown>)[] = [];
  let isDown = true;
  const slow = wrapped(q, (inner) => ({
    run: async (procedure, args, options) => {
      if (!isDown) return await inner.run(procedure, args, options);
      delayed.push(() => inner.run(procedure, args));
      throw lostReply();
    },
  }));
  const lost = topic(slow, "t").publish("lost", { timeoutMs: 500 });
  await assert.rejects(clock.runUntil(lost), { outcome: "indefinite" });
  isDown = false;
  await clock.runUntil(topic(slow, "t").publish("next"));
  assert.ok(delayed.length > 1);
  for (const deliver of delayed) await assert.rejects(deliver(), { code: "STALE_TOKEN" });
  assert.deepEqual(await payloadsOf(q.topic("t")), ["next"]);
});

test("[TOP-2] a call that was not applied fails definitely and is never sent, and the others outlast the outage", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const orders = faulty.q.topic("t");
  faulty.refuse("OVERLOADED");
  const stop = new AbortController();
  const calls = Promise.all([
    assert.rejects(orders.publish(1, { timeoutMs: 1_000 }), {
      code: "TIMEOUT",
      outcome: "definite",
    }),
    assert.rejects(orders.publish(2, { signal: stop.signal, timeoutMs: 60_000 }), {
      code: "ABORTED",
      outcome: "definite",
    }),
    orders.publish(3, { timeoutMs: Infinity }),
  ]);
  await world.clock.advance(20_000);
  assert.ok(faulty.refused <= 40, `${faulty.refused} requests in 20 s`);
  stop.abort();
  await world.clock.advance(3_600_000);
  faulty.heal();
  await world.clock.runUntil(calls).catch(assert.ifError);
  assert.deepEqual(await payloadsOf(world.q.topic("t")), [3]);
});

test("[TOP-2] a request in doubt is not repeated until the topic has forgotten its producer", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let isFirst = true;
  const cutOff = wrapped(q, (inner) => ({
    run: async (...all) => {
      if (!isFirst) return await inner.run(...all);
      isFirst = false;
      await inner.run(...all);
      await clock.sleep(3_600_000);
      throw lostReply();
    },
  }));
  const call = topic(cutOff, "t").publish(1, { timeoutMs: Infinity });
  await assert.rejects(clock.runUntil(call, { withinMs: DAY_MS }), { outcome: "indefinite" });
  assert.deepEqual(await payloadsOf(q.topic("t")), [1]);
});

test("[TOP-5] a producer that is fenced after a lost reply does not say that nothing happened", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let replies = 0;
  const old = await topic(
    wrapped(
      q,
      losingReplies(() => ++replies === 2),
    ),
    "t",
  ).producer("p");
  const call = assert.rejects(old.publish(1), { code: "STALE_TOKEN", outcome: "indefinite" });
  await clock.advance(1);
  await q.topic("t").producer("p");
  await clock.runUntil(call);
  assert.deepEqual(await payloadsOf(q.topic("t")), [1]);
});

test("[TOP-5] the records of idle producers expire, and an expired one stays fenced", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const orders = q.topic("t");
  const old = await orders.producer("p");
  await orders.publish(1);
  await clock.advance(DAY_MS);
  assert.deepEqual(await keysOf(q, "t/t/w/"), ["t/t/w/", "t/t/w/=p"]);
  await clock.advance(7 * DAY_MS);
  assert.deepEqual(await keysOf(q, "t/t/"), ["t/t/H:/c0", "t/t/h/0000", "t/t/m"]);
  assert.deepEqual(await keysOf(q, "due/"), []);
  await assert.rejects(old.publish(2), { code: "STALE_TOKEN", message: /idle for 7 days/ });
  assert.ok((await orders.producer("p")).epoch > old.epoch);
  assert.equal((await orders.publish(3)).position, 1);
});

test("[TOP-7] a reader starts at a time, a position or the end", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const log = q.topic<number>("t");
  for (const n of upTo(100)) {
    await log.publishMany([{ payload: 2 * n }, { payload: 2 * n + 1 }]);
    await clock.advance(10);
  }
  const all = await eventsOf(log);
  for (const { publishedAt, position } of all.filter((each) => each.position % 2 === 0)) {
    const firstSince = async (ms: number) =>
      (await eventsOf(log, { from: new Date(Number(publishedAt) + ms) }))[0]?.position ?? 200;
    assert.deepEqual([await firstSince(0), await firstSince(1)], [position, position + 2]);
  }
  assert.deepEqual(await payloadsOf(log, { from: 197 }), [197, 198, 199]);
  const [atEnd, ahead] = [log.read({ from: "end" }).next(), log.read({ from: 201 }).next()];
  await clock.advance(10);
  for (const n of [200, 201]) await log.publish(n);
  assert.deepEqual([(await atEnd).value?.payload, (await ahead).value?.payload], [200, 201]);
});

test("[TOP-7] a reader that has caught up sends no requests, and ends when its signal aborts", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let requests = 0;
  const counted = wrapped(q, (inner) => ({
    call: (...all) => (requests++, inner.call(...all)),
    watch: (...all: Parameters<typeof inner.watch>) => (requests++, inner.watch(...all)),
  }));
  const [stop, seen] = [new AbortController(), [] as unknown[]];
  const reading = (async () => {
    for await (const { payload } of topic(counted, "t").read({ signal: stop.signal }))
      seen.push(payload);
  })();
  await clock.advance(10);
  const before = requests;
  for (const n of upTo(100)) await q.topic("t").publish(n);
  await clock.advance(5_000);
  stop.abort();
  await reading;
  assert.deepEqual([seen, requests], [upTo(100), before]);
});

test("[TOP-8] a reader that retention overtakes while it is cut off learns how many events it missed", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const { q, clock } = world;
  const log = q.topic("t", { retention: { ageMs: 5_000 } });
  await log.publish(0);
  const reader = faulty.q.topic("t").read();
  await reader.next();
  const next = reader.next();
  await clock.settle();
  faulty.refuse("UNAVAILABLE");
  faulty.endWatches("COMPACTED");
  await log.publishMany(upTo(7).map((payload) => ({ payload })));
  await clock.advance(10_000);
  faulty.heal();
  await clock.advance(10_000);
  await log.publish(8);
  const { position, missed } = (await clock.runUntil(next)).value ?? {};
  assert.deepEqual([position, missed], [8, 7]);
  await reader.return();
});

test("[TOP-10] null deletes a key, and the deletion itself goes after keepDeletedMs", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const users = q.topic("t", { retention: { latestPerKey: true, keepDeletedMs: 60_000 } });
  await assert.rejects(users.publish(1), { code: "INVALID", message: /without a key/ });
  await users.publishMany([
    { key: "ann", payload: 1 },
    { key: "ann", payload: null },
    { key: "bob", payload: 2 },
  ]);
  await clock.advance(59_000);
  assert.deepEqual(await payloadsOf(users), [null, 2]);
  await clock.advance(2_000);
  assert.deepEqual(await payloadsOf(users), [2]);
});

test("[TOP-8] [TOP-10] a reader passes a gap of 100,000 events in a few requests", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const prices = q.topic("t", { retention: { latestPerKey: true } });
  const keys = ["a", "b", "c", ...upTo(100_001).map(() => "x")];
  await prices.publishMany(keys.map((key) => ({ key, payload: 0 })));
  await clock.advance(10_000);
  let requests = 0;
  const counted = wrapped(q, (inner) => ({ call: (...all) => (requests++, inner.call(...all)) }));
  const events = await eventsOf(topic(counted, "t"), { from: 3 });
  assert.deepEqual(
    events.map(({ position, missed }) => [position, missed]),
    [[100_003, 100_000]],
  );
  assert.equal(requests, 3);
});

test("[TOP-13] deleting a topic cancels its upkeep, and ends a reader of an empty partition once the name is used again", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const log = q.topic("t", { retention: { ageMs: 1_000 } });
  await log.publishMany(upTo(3).map((payload) => ({ payload })));
  await clock.advance(2_000);
  const ended = assert.rejects(log.read().next(), { code: "CANCELLED" });
  await clock.settle();
  await log.delete();
  await q.topic("t").publishMany(upTo(5).map((payload) => ({ payload })));
  await ended;
  await log.delete();
  await clock.advance(3_600_000);
  assert.deepEqual(await keysOf(q, ""), []);
});

test("[TOP-13] a reader that began before its topic existed learns of the deletion", async () => {
  await using world = await virtual();
  const log = world.q.topic("t", { partitions: 1 });
  const reader = log.read();
  const first = reader.next();
  await world.clock.settle();
  await log.publish("old");
  assert.equal((await first).value?.payload, "old");
  await log.delete();
  await log.publishMany(upTo(2).map((payload) => ({ payload })));
  await assert.rejects(reader.next(), { code: "CANCELLED" });
});

test("[TOP-13] a reader notices a deletion between the events of one batch", async () => {
  await using world = await virtual();
  const log = world.q.topic("t", { partitions: 1 });
  await log.create();
  // A watch that is behind gets several revisions in one batch.
  const late = wrapped(world.q, (inner) => ({
    watch: (...all) => {
      const watch = inner.watch(...all);
      async function* merged(): AsyncGenerator<WatchBatch> {
        const events = [];
        for await (const batch of watch)
          if (events.push(...batch.events) >= 3) yield { ...batch, events: events.splice(0) };
      }
      return { ...watch, [Symbol.asyncIterator]: merged };
    },
  }));
  const ended = assert.rejects(topic(late, "t").read().next(), { code: "CANCELLED" });
  await world.clock.settle();
  await log.publish("old");
  await log.delete();
  await log.publishMany(upTo(2).map((payload) => ({ payload })));
  await world.clock.runUntil(ended);
});

test("[TOP-14] an unreadable event counts as missed, and a topic with an unreadable head can be deleted", async () => {
  await using world = await virtual();
  const { q } = world;
  const log = q.topic("t", { partitions: 2 });
  for (const n of upTo(4)) await log.publish(n, { partition: 0 });
  await q.kv.put("t/t/s/0000/0000000000000001", "junk");
  await q.kv.put("t/t/s/0000/0000000000000002", "@2 0\n\t{\n");
  const events = await eventsOf(log);
  assert.deepEqual(
    events.map(({ payload, missed }) => [payload, missed]),
    [
      [0, 0],
      [3, 2],
    ],
  );
  await q.kv.put("t/t/h/0000", "junk");
  await assert.rejects(log.publish(1, { partition: 0 }), { code: "LAYOUT", outcome: "definite" });
  await log.publish(5, { partition: 1 });
  assert.deepEqual(await payloadsOf(log, { partition: 1 }), [5]);
  assert.deepEqual(await log.delete(), { ok: true });
});

test("[TOP-14] a reader stops at an event that its schema refuses, and names it", async () => {
  await using world = await virtual();
  await world.q.topic("t").publishMany([{ payload: 1 }, { payload: "2" }]);
  const strict = world.q.topic("t", { payload: numbers(async () => {}) });
  await assert.rejects(eventsOf(strict), { code: "INVALID", message: /event 1 of partition 0/ });
});

test("[TOP-14] listings apply the schema, and show a payload that it refuses", async () => {
  await using world = await virtual();
  const loose = world.q.topic("t", { retry: { attempts: 1 }, onFailure: "dead-letter" });
  await loose.publishMany([{ payload: "1" }, { payload: 2 }]);
  loose.work(() => Promise.reject(new Error("down")), { group: "g", onError: () => {} });
  await world.clock.advance(5_000);
  const strict = world.q.topic("t", { payload: numbers(async () => {}) });
  for (const listing of [strict.events(), strict.deadLetters()]) {
    const seen = [];
    for await (const { payload, mismatch } of listing)
      seen.push(payload, mismatch?.payload?.stored);
    assert.deepEqual(seen, [undefined, "1", 2, undefined]);
  }
});

test("[TOP-4] invalid options are refused before anything is stored", async () => {
  await using world = await virtual();
  const { q } = world;
  const options = [
    ...[0, 1.5, 1_025, "2"].map((partitions) => ({ partitions })),
    ...[
      {},
      null,
      { ageMs: 0 },
      { sizeBytes: "1" },
      { latestPerKey: true, ageMs: 1 },
      { latestPerKey: false },
    ].map((retention) => ({ retention })),
    { key: "id" },
    { onFailure: "skip" },
  ];
  for (const each of options) assert.throws(() => q.topic("t", each as never), { code: "INVALID" });
  const two = q.topic("t", { partitions: 2 });
  for (const call of [
    () => q.topic("t", { key: () => undefined as never }).publish(1),
    () => two.publish(1, { partition: -1 }),
    () => two.publish(1, { tx: undefined } as never),
    () => two.publishMany([{ payload: 1 }, 2 as never]),
    () => two.producer(""),
    () => eventsOf(two, { from: 3 }),
    () => eventsOf(two, { from: "start" as never }),
    () => eventsOf(two, { partition: 2 }),
  ])
    await assert.rejects(call, { code: "INVALID" }, String(call));
  await assert.rejects(two.publish(1, { tx: {} as never }), { code: "TX_ELSEWHERE" });
  assert.deepEqual(await keysOf(q, ""), []);
});
