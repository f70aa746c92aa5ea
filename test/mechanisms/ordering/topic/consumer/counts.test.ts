/** Tests the stored counts of a topic's groups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  consume,
  operate,
} from "../../../../../src/mechanisms/ordering/topic/consumer/procedures.ts";
import { unwrapStep } from "../../../../../src/mechanisms/kit/batch.ts";
import { create, publish } from "../../../../../src/mechanisms/ordering/topic/procedures.ts";
import { virtual } from "../../../../../src/testing/index.ts";
import { ProcedureStore } from "../../../../support/procedure-store.ts";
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
