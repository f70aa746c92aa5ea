/** Tests that the events of a batch fail by the same rules as single events. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, JobError, type RunningEvent } from "../../../../../src/sdk/index.ts";
import { virtual } from "../../../../../src/testing/index.ts";
import { lagOf, publishNumbers } from "../consumers.ts";

type Batch = readonly RunningEvent<number>[];

const options = { group: "billing", size: 4, onError: (): void => {} };
const Orders = define.topic<number>("orders", { partitions: 1, retry: { attempts: 1 } });

test("[CON-13] a handler that empties its array still has its errors counted", async () => {
  await using world = await virtual();
  const orders = world.q.topic(Orders);
  await publishNumbers(orders, 4);
  const handle = (events: Batch): unknown[] =>
    (events as Batch[number][]).splice(0).map(({ payload }) => payload === 2 && new Error("bad"));
  orders.workBatches(handle, options);
  await world.clock.advance(200);
  const { stopped, lag } = await lagOf(orders);
  assert.deepEqual({ stopped, lag }, { stopped: 1, lag: 2 });
});

test("[CON-13] the JobError of a batch chooses the pause, and costs no attempt", async () => {
  await using world = await virtual();
  const [{ clock }, orders] = [world, world.q.topic(Orders)];
  await publishNumbers(orders, 4);
  const attempts: unknown[] = [];
  const handle = ([first]: Batch): void => {
    if (attempts.push(first?.attempt) === 1) throw new JobError("429", { retry: { delayMs: 500 } });
  };
  orders.workBatches(handle, options);
  await clock.advance(490);
  const state = (await lagOf(orders)).partitions[0]?.failing?.state;
  assert.deepEqual([attempts, state], [[1], "retrying"]);
  await clock.advance(20);
  assert.deepEqual(attempts, [1, 1, 1, 1, 1]);
});

test("[CON-13] only the error of a single event is final", async () => {
  await using world = await virtual();
  const orders = world.q.topic(Orders);
  await publishNumbers(orders, 4);
  const errors: unknown[] = [];
  orders.workBatches(() => Promise.reject(new JobError("bad", { retry: false })), {
    ...options,
    onError: (_, events, { isFinal }) => errors.push(`${events.length} ${isFinal}`),
  });
  await world.clock.advance(100);
  assert.deepEqual(errors, ["4 false", "1 true"]);
});

test("[CON-16] the events before an Error wait for transactions that the handler has not awaited", async () => {
  await using world = await virtual();
  const orders = world.q.topic(Orders);
  await publishNumbers(orders, 4);
  const handle = (events: Batch): unknown[] =>
    events.map(({ position, transact }) => {
      if (position > 0) return new Error("bad");
      return transact((tx) => world.clock.sleep(10).then(() => tx.put("booked", "yes")));
    });
  orders.workBatches(handle, options);
  await world.clock.advance(100);
  assert.equal((await world.q.kv.get("booked"))?.value, "yes");
});

test("[CON-16] includeEarlier does not pass an event whose transaction was out of order", async () => {
  await using world = await virtual();
  const orders = world.q.topic(Orders);
  await publishNumbers(orders, 3);
  const handle = async (events: Batch): Promise<void> => {
    const later = events.filter(({ position }) => position > 0);
    const book = ({ position, transact }: Batch[number]): Promise<unknown> =>
      transact((tx) => tx.put(`booked-${position}`, "yes"), { includeEarlier: position === 2 });
    await Promise.allSettled(later.map(book));
  };
  orders.workBatches(handle, options);
  await world.clock.advance(100);
  assert.equal((await world.q.kv.get("booked-1"))?.value, "yes");
});

for (const [what, handle] of Object.entries({
  "Promise.allSettled": (events: Batch) =>
    Promise.allSettled(
      events.map(async ({ payload }) => assert.notEqual(await Promise.resolve(payload), 2)),
    ),
  "two results per event": (events: Batch) =>
    events.flatMap(({ payload }) => [true, payload === 2 && new Error("bad")]),
  "only its errors": (events: Batch) =>
    events.flatMap(({ payload }) => (payload === 2 ? new Error("bad") : [])),
  "a single Error": (events: Batch) =>
    events.some(({ payload }) => payload === 2) && new Error("bad"),
}))
  test(`[CON-13] a handler that returns ${what} loses no failure`, async () => {
    await using world = await virtual();
    const orders = world.q.topic(Orders);
    await publishNumbers(orders, 4);
    orders.workBatches(handle, options);
    await world.clock.advance(200);
    const { stopped, lag } = await lagOf(orders);
    assert.deepEqual({ stopped, lag }, { stopped: 1, lag: 2 });
  });

test("[CON-9] [CON-13] the events before an Error are done, also if a stop has interrupted the batch", async () => {
  await using world = await virtual();
  const [orders, stop] = [world.q.topic(Orders), new AbortController()];
  await publishNumbers(orders, 4);
  const handle = async (events: Batch): Promise<unknown[]> => {
    stop.abort();
    await world.clock.sleep(100);
    return events.map(({ position, signal }): unknown => position === 3 && signal.reason);
  };
  await world.clock.runUntil(
    orders.workBatches(handle, { ...options, signal: stop.signal, drainMs: 0 }).done,
  );
  const { stopped, lag } = await lagOf(orders);
  assert.deepEqual({ stopped, lag }, { stopped: 0, lag: 1 });
});

test("[CON-13] a handler that reorders its array does not pass the event that failed", async () => {
  await using world = await virtual();
  const orders = world.q.topic(Orders);
  await publishNumbers(orders, 4);
  const handle = (events: Batch): unknown[] =>
    Object.assign(events, events.toReversed()).map(
      ({ payload }) => payload === 0 && new Error("bad"),
    );
  orders.workBatches(handle, options);
  await world.clock.advance(200);
  const { stopped, lag } = await lagOf(orders);
  assert.deepEqual({ stopped, lag }, { stopped: 1, lag: 4 });
});

test("[CON-13] an event runs again if its result is a promise that rejects", async () => {
  await using world = await virtual();
  const topic = world.q.topic("t");
  let calls = 0;
  const handle = async (): Promise<void> => {
    await world.clock.sleep(10);
    if (++calls === 1) throw new Error("down");
  };
  topic.workBatches((all) => all.map(handle), { group: "c", size: 2, onError: () => {} });
  await world.clock.advance(500);
  await topic.publish(1);
  await world.clock.advance(10_000);
  assert.equal(calls, 2);
});

test("[CON-13] a settled rejection that is not an Error does not stop the partition", async () => {
  await using world = await virtual();
  const orders = world.q.topic(Orders);
  await publishNumbers(orders, 4);
  let calls = 0;
  const rejected: PromiseRejectedResult = { status: "rejected", reason: { code: 503 } };
  orders.workBatches((events) => events.map(() => ++calls === 2 && rejected), options);
  await world.clock.advance(10_000);
  const { stopped, lag } = await lagOf(orders);
  assert.deepEqual({ stopped, lag }, { stopped: 0, lag: 0 });
});
