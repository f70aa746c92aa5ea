/** Tests of handlers that end late: after their timeout, a reset, or the loss of their partition. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, type RunningEvent } from "../../../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../../../src/testing/index.ts";
import { take } from "../../../../support/shorthands.ts";
import { lagOf, publishNumbers } from "../consumers.ts";

const group = "billing";
const quiet = { group, onError: (): void => {} };
const once = { partitions: 1, retry: { attempts: 1 } };
const Letters = define.topic<number>("orders", { ...once, onFailure: "dead-letter" });
const book = (event: RunningEvent): Promise<unknown> =>
  event.transact(async (tx) => tx.put("booked", (await tx.get("other"))?.value ?? "yes"));

/** Makes one dead letter, and redrives it. No worker is left. */
async function redriveOne({ q, clock }: Virtual): Promise<void> {
  const [orders, stop] = [q.topic(Letters), new AbortController()];
  await orders.publish(1);
  const fail = (): never => {
    stop.abort();
    throw new Error("bug");
  };
  await clock.runUntil(orders.work(fail, { ...quiet, signal: stop.signal }).done);
  assert.deepEqual(await orders.redrive(group), { ok: true, count: 1 });
}

test("[CON-3] [CON-12] a redriven letter stays if a reset refuses its transaction", async () => {
  await using world = await virtual();
  const [{ q, clock }, orders] = [world, world.q.topic(Letters)];
  await redriveOne(world);
  orders.work((event) => clock.sleep(200).then(() => book(event)), quiet);
  await clock.advance(100);
  await orders.reset(group, "end");
  await clock.advance(200);
  const [letter] = await take(orders.deadLetters());
  assert.equal(await q.kv.get("booked"), undefined);
  assert.equal(letter?.state, "dead");
  assert.match(letter.error, /the group was reset/);
});

test("[CON-12] [CON-16] a redriven letter waits for a transaction that its handler has not awaited", async () => {
  await using world = await virtual();
  await redriveOne(world);
  world.q.topic(Letters).work((event) => void book(event), quiet);
  await world.clock.advance(100);
  assert.equal((await world.q.kv.get("booked"))?.value, "yes");
});

test("[CON-12] a letter that a former owner gives back runs in the present owner", async () => {
  await using world = await virtual({ sessionTtlMs: 1_000 });
  const [{ clock }, orders] = [world, world.q.topic(Letters)];
  await redriveOne(world);
  const slow = ({ signal }: RunningEvent): Promise<void> =>
    clock.sleep(3_000).then(() => signal.throwIfAborted());
  const old = await world.another("old");
  const stop = new AbortController();
  old.q.topic(Letters).work(slow, { ...quiet, signal: stop.signal, drainMs: 0 });
  await clock.advance(100);
  old.pause(2_000);
  stop.abort();
  orders.work(() => {}, quiet);
  await clock.advance(4_000);
  assert.deepEqual(await take(orders.deadLetters()), []);
});

test("[CON-17] a transaction after the timeout of the last attempt lets its partition continue", async () => {
  await using world = await virtual();
  const orders = world.q.topic(define.topic<number>("orders", { ...once, timeoutMs: 100 }));
  await publishNumbers(orders, 2);
  const handle = async (event: RunningEvent): Promise<void> => {
    if (event.position === 0) await world.clock.sleep(200);
    await book(event);
  };
  orders.work(handle, quiet);
  await world.clock.advance(400);
  assert.equal((await lagOf(orders)).lag, 0);
});

for (const size of [1, 3])
  test(`[CON-12] a transaction after a reset deletes the letters of its events, in batches of ${size}`, async () => {
    await using world = await virtual();
    const [{ clock }, orders] = [world, world.q.topic(Letters)];
    await publishNumbers(orders, 3);
    let isFixed = false;
    const handle = (events: readonly RunningEvent[]): unknown =>
      events.at(-1)?.transact(() => assert.ok(isFixed, "bug"), { includeEarlier: true });
    orders.workBatches(handle, { ...quiet, size });
    await clock.advance(100);
    assert.equal((await lagOf(orders)).deadLetters, 3);
    isFixed = true;
    await orders.reset(group, "beginning");
    await clock.advance(100);
    const { lag, deadLetters } = await lagOf(orders);
    assert.deepEqual({ lag, deadLetters }, { lag: 0, deadLetters: 0 });
  });

test("[CON-12] a late transaction does not report a dead letter as done", async () => {
  await using world = await virtual();
  const orders = world.q.topic("orders", { ...once, onFailure: "dead-letter", timeoutMs: 100 });
  await orders.publish(1);
  const late = new Promise((resolve) => {
    orders.work((event) => world.clock.sleep(200).then(() => resolve(book(event))), quiet);
  });
  await assert.rejects(world.clock.runUntil(late), { code: "CONTENTION", message: /dead letter/ });
});
