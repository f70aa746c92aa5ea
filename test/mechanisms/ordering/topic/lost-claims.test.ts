/** Tests that lost workers fail only an event that may have caused their loss. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LOST_ERROR } from "../../../../src/mechanisms/kit/worker/attempt-history.ts";
import { upTo } from "../../../support/shorthands.ts";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { define } from "../../../../src/sdk/index.ts";
import { type Virtual, virtual, type VirtualProcess } from "../../../../src/testing/index.ts";
import { lagOf, publishNumbers } from "./consumers.ts";
import { observed } from "../../handlers/observed.ts";

const group = "billing";
const TTL_MS = 1_000;
const Orders = define.topic<number>("orders", { partitions: 1 });
const never = new Promise<never>(() => {});
type Handler = (event: { readonly partition: number; readonly position: number }) => unknown;

/** Starts `count` workers one after the other, and kills each. */
async function kill(world: Virtual, count: number, handler: Handler, orders = Orders) {
  for (const _ of upTo(count)) {
    const process = await world.another("worker");
    topic(observed(process.q).on, orders).work(handler, { group });
    await world.clock.advance(2 * TTL_MS);
    process.kill();
  }
}

/** Pauses a process for longer than its session, and resolves when it runs again. */
async function block(process: VirtualProcess): Promise<void> {
  process.pause(1.5 * TTL_MS);
  await process.q.kv.get("anything");
}

/** Runs a healthy worker, and checks that the group finishes all events. */
async function assertNoneFails({ q, clock }: Virtual, orders = Orders): Promise<void> {
  topic(observed(q).on, orders).work(() => {}, { group });
  await clock.advance(10 * TTL_MS);
  const { stopped, lag } = await lagOf(q.topic(orders));
  assert.deepEqual({ stopped, lag }, { stopped: 0, lag: 0 });
}

test("[CON-14] workers that died before an event existed do not count against it", async () => {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  await kill(world, 3, () => {});
  await world.clock.advance(2 * TTL_MS);
  await publishNumbers(world.q.topic(Orders), 1);
  await kill(world, 4, () => never);
  await assertNoneFails(world);
});

test("[CON-14] workers that died in another partition's handler do not count against a waiting event", async () => {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  const Two = define.topic<number>("orders", { partitions: 2 });
  await publishNumbers(world.q.topic(Two), 1, { partition: 0 });
  await kill(world, 3, () => never, Two);
  await publishNumbers(world.q.topic(Two), 1, { partition: 1 });
  await kill(world, 4, ({ partition }) => (partition === 1 ? never : undefined), Two);
  await assertNoneFails(world, Two);
});

test("[CON-14] an event does not inherit the lost claims of one that compaction has removed", async () => {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  const Prices = define.topic<number>("prices", { retention: { latestPerKey: true } });
  await world.q.topic(Prices).publish(1, { key: "a" });
  await kill(world, 7, () => never, Prices);
  await world.q.topic(Prices).publish(2, { key: "a" });
  await world.clock.advance(120_000);
  await kill(world, 1, () => never, Prices);
  await assertNoneFails(world, Prices);
});

test("[CON-14] a worker that lost its session before the handler began takes its lost claim back", async () => {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  await publishNumbers(world.q.topic(Orders), 1);
  await kill(world, 3, () => never);
  let [pauses, runs] = [0, 0];
  for (const _ of upTo(3)) {
    const process = await world.another("worker");
    const { on, state } = observed(process.q);
    state.around = async (args, call) => {
      const reply = await call();
      if (args.includes('"running":0') && ++pauses <= 10) await block(process);
      return reply;
    };
    topic(on, Orders).work(() => runs++, { group });
  }
  await world.clock.advance(30 * TTL_MS);
  assert.deepEqual([pauses, runs], [11, 1]);
  await assertNoneFails(world);
});

for (const usesTransact of [false, true])
  test(`[CON-14] [WRK-1] a handler that always outlasts its session ${usesTransact ? "fails if its transaction is refused" : "still finishes its event"}`, async () => {
    await using world = await virtual({ sessionTtlMs: TTL_MS });
    const orders = world.q.topic(Orders);
    await publishNumbers(orders, 1);
    for (const _ of upTo(2)) {
      const process = await world.another("worker");
      topic(observed(process.q).on, Orders).work(
        async ({ transact }) => {
          await block(process);
          if (usesTransact) await transact((tx) => tx.put("effect", ""));
        },
        { group },
      );
    }
    await world.clock.advance(30 * TTL_MS);
    const { stopped, lag } = await lagOf(orders);
    assert.deepEqual([stopped, lag], usesTransact ? [1, 1] : [0, 0]);
  });

test("[CON-14] onError learns of an event that fails through lost claims", async () => {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  await publishNumbers(world.q.topic(Orders), 1);
  await kill(world, 8, () => never);
  const errors: unknown[] = [];
  world.q.topic(Orders).work(() => {}, {
    group,
    onError: (error, { payload }, { isFinal }) => errors.push([String(error), payload, isFinal]),
  });
  await world.clock.advance(2 * TTL_MS);
  assert.deepEqual(errors, [[`JobError: ${LOST_ERROR}`, 0, true]]);
});

test("[CON-14] an event that has failed alone, with its worker alive, no longer runs alone", async () => {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  const retry = { attempts: 100, minMs: 1, maxMs: 1 };
  const Two = define.topic<number>("orders", { partitions: 2, retry, timeoutMs: 3 * TTL_MS });
  const orders = world.q.topic(Two);
  await publishNumbers(orders, 1);
  await kill(world, 3, () => never, Two);
  const handle: Handler = ({ partition }) => (partition === 0 ? never : world.clock.sleep(10));
  orders.work(handle, { group, concurrency: 2, onError: () => {} });
  await world.clock.advance(5 * TTL_MS);
  await publishNumbers(orders, 20, { partition: 1 });
  await world.clock.advance(4 * TTL_MS);
  assert.equal((await lagOf(orders)).lag, 1);
});

const MINUTE_MS = 60_000;
const Three = define.topic<number>("orders", { partitions: 3, retry: { attempts: 1 } });

test("[CON-14] a handler that hangs holds up the other partitions for a minute at most", async () => {
  await using world = await virtual({ sessionTtlMs: TTL_MS });
  const orders = world.q.topic(Three);
  await publishNumbers(orders, 1);
  await kill(world, 3, () => never, Three);
  orders.work(({ partition }) => (partition === 0 ? never : undefined), { group, concurrency: 2 });
  await world.clock.advance(2 * TTL_MS);
  // The first waits while the handler runs alone. The second waits to run alone itself.
  for (const partition of [1, 2]) {
    await publishNumbers(orders, 5, { partition });
    await world.clock.advance(MINUTE_MS + TTL_MS);
    assert.equal((await lagOf(orders)).lag, 1);
  }
});

test("[CON-14] an event that kills its process after more than a minute still fails", async () => {
  await using world = await virtual();
  await publishNumbers(world.q.topic(Three), 1);
  let runs = 0;
  for (const _ of upTo(8)) {
    const process = await world.another("worker");
    topic(observed(process.q).on, Three).work(() => (runs++, never), { group, concurrency: 2 });
    await world.clock.advance(1.5 * MINUTE_MS);
    process.kill();
  }
  // Three runs make it the suspect. The fourth is no longer alone when it ends, unlike the next three.
  assert.deepEqual([runs, (await lagOf(world.q.topic(Three))).stopped], [7, 1]);
});
