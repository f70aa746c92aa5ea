/** Tests the stored counts of a topic's groups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { procedure } from "../../../../../src/contract/procedure.ts";
import {
  consume,
  operate,
} from "../../../../../src/mechanisms/ordering/topic/consumer/procedures.ts";
import { unwrapStep } from "../../../../../src/mechanisms/kit/records/batch.ts";
import { addCounts } from "../../../../../src/mechanisms/kit/records/stats.ts";
import { countsBase } from "../../../../../src/mechanisms/ordering/topic/layout.ts";
import { create, publish } from "../../../../../src/mechanisms/ordering/topic/procedures.ts";
import { Quorate } from "../../../../../src/sdk/quorate.ts";
import { virtual } from "../../../../../src/testing/index.ts";
import { optimisticKeyspace } from "../../../../support/optimistic-keyspace.ts";
import { ProcedureStore } from "../../../../support/procedure-store.ts";
import { take, upTo } from "../../../../support/shorthands.ts";
import { lagOf, publishNumbers, totalsOf } from "../consumers.ts";

const group = "billing";
const onError = (): void => {};

for (const transacts of [false, true])
  test(`[HIS-31] times add up over two workers, ${transacts ? "with" : "without"} transact`, async () => {
    await using world = await virtual();
    const [{ clock }, orders] = [world, world.q.topic<number>("orders")];
    for (const round of [1, 2]) {
      await publishNumbers(orders, 3);
      await clock.advance(60_000);
      const stop = new AbortController();
      const { done } = orders.work(
        async (event) => {
          await clock.sleep(20_000);
          if (transacts) await event.transact(() => {});
          if (event.position % 3 === 2) stop.abort();
        },
        { group, signal: stop.signal },
      );
      await clock.runUntil(done);
      const { waitedMs, workedMs, ...counts } = await totalsOf(orders);
      assert.deepEqual(counts, {
        added: 3 * round,
        done: 3 * round,
        failed: 0,
        attempts: 3 * round,
      });
      assert.deepEqual(
        [waitedMs, workedMs].map((ms) => Math.round(ms / round / 10_000)),
        [6 + 8 + 10, 6],
      );
    }
  });

for (const onFailure of ["stop", "dead-letter"] as const)
  test(`[HIS-30] with ${onFailure}, an event that is given up has failed, and missed events are not done`, async () => {
    await using world = await virtual();
    const options = { onFailure, retry: { attempts: 2 }, retention: { ageMs: 60_000 } };
    const orders = world.q.topic<number>("orders", options);
    await publishNumbers(orders, 5);
    await orders.reset(group, "beginning", { create: true });
    await world.clock.advance(120_000);
    await publishNumbers(orders, 3);
    orders.work(({ payload, attempt }) => assert.ok(payload > 0 || attempt > 2), {
      group,
      onError,
    });
    await world.clock.advance(5_000);
    await orders.skip(group, { partition: 0, position: 5 });
    await orders.redrive(group);
    await world.clock.advance(5_000);
    const [{ done, failed, attempts }, redriven] = [
      await totalsOf(orders),
      Number(onFailure !== "stop"),
    ];
    assert.deepEqual(
      [done, failed, attempts, (await lagOf(orders)).missed],
      [2 + redriven, 1, 4 + redriven, 5],
    );
  });

test("[HIS-31] [HIS-32] partitions write no common key, and a repeated commit writes nothing", () => {
  const [store, at] = [new ProcedureStore(), { prefix: "t/a/", group }];
  const written = (change: () => void): string[] => {
    const before = new Map(store.kvs);
    change();
    return [...store.kvs].filter(([key, kv]) => before.get(key) !== kv).map(([key]) => key);
  };
  store.run(create, { ...at, partitions: 2 });
  store.run(operate, [{ do: "start", ...at, starts: [0, 0] }]);
  const keys = [0, 1].flatMap((partition) =>
    written(() => {
      store.run(publish, { topic: at, events: [{ lines: "\t1\n", partition }], spread: 0 });
      const owner = { ...at, partition, token: 1, generation: 0 };
      const reply = unwrapStep(store.run(consume, [{ do: "open", ...owner, isWorker: true }])[0]);
      assert.ok(typeof reply === "object");
      const effort = { attempts: 1, waitedMs: 5, workedMs: 5 };
      const step = {
        do: "commit",
        ...owner,
        generation: reply.generation,
        position: 1,
        effort,
      } as const;
      assert.deepEqual(
        [0, 1].map(() => written(() => store.run(consume, [step])).length),
        [2, 0],
      );
    }),
  );
  assert.equal(new Set(keys).size, keys.length);
});

test("[HIS-32] within etcd's limit of keys, a transaction that fits in one minute fits in the next", async () => {
  await using world = await virtual();
  const { keyspace, clock, entropy } = world.q.commitment;
  const identity = { service: "test", host: "here", pid: 1 };
  const limited = optimisticKeyspace(keyspace, { clock, entropy });
  const q = new Quorate(limited, { identity, sessionTtlMs: 10_000, clock, entropy });
  const outputs = upTo(8).map((at) => `out${at}`);
  await publishNumbers(world.q.topic<number>("orders"), 3);
  for (const name of outputs) await world.q.topic(name).publish(0);
  const run = async (): Promise<void> => {
    for (const event of await take(q.topic("orders").read({ group, partition: 0, token: 1 }), 3)) {
      const { ok } = await event.transact((tx) => {
        for (const at of upTo(90)) tx.put(`key/${at}`, "");
        for (const name of outputs) tx.publish(name, 0);
      });
      assert.ok(ok);
      await world.clock.sleep(60_000);
    }
  };
  await world.clock.runUntil(run());
  for (const name of outputs) assert.equal((await world.q.topic(name).stats()).length, 3);
  assert.equal((await totalsOf(world.q.topic("orders"))).done, 3);
});

test("[HIS-6] [HIS-32] counts that may take only one key stay complete and bounded", async () => {
  const store = new ProcedureStore();
  const count = procedure(
    "test/count@1",
    (tx) => addCounts(tx, countsBase("t/a/"), "0", { added: 1 }, { isBrief: true }),
    () => "",
  );
  await using world = await virtual();
  const endsAt = world.q.commitment.clock.wallMs();
  for (const back of upTo(9 * 72).toReversed()) {
    store.now = endsAt - back * 20 * 60_000;
    store.run(count, null);
  }
  const [lane, ...others] = store.kvs.values();
  assert.ok(lane && others.length === 0 && lane.value.split("\n").length < 190);
  await world.q.kv.put(lane.key, lane.value);
  const addedBy = async (by: "minute" | "hour") =>
    (await world.q.topic("a").stats({ by })).map(({ added }) => added);
  assert.deepEqual(await addedBy("minute"), Array(18).fill(1));
  assert.deepEqual((await addedBy("hour")).slice(0, -1), Array(167).fill(3));
});
