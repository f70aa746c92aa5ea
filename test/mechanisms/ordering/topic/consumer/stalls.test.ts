/** Tests that `explain` reports a handler that hangs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define } from "../../../../../src/sdk/index.ts";
import { virtual } from "../../../../../src/testing/index.ts";
import { publishNumbers } from "../consumers.ts";

const group = "billing";
const MINUTE_MS = 60_000;
const Orders = define.topic<number>("orders", { partitions: 2 });

test("[CON-18] a handler that hangs is trouble until it ends, also after a reset", async () => {
  await using world = await virtual();
  const [{ clock }, orders] = [world, world.q.topic(Orders)];
  await publishNumbers(orders, 2, { partition: 1 });
  orders.work(({ position }) => clock.sleep((position === 0 ? 2 : 15) * MINUTE_MS), { group });
  await clock.advance(3 * MINUTE_MS);
  await publishNumbers(orders, 1);
  await clock.advance(8 * MINUTE_MS);
  assert.equal((await orders.explain()).trouble, undefined);
  await clock.advance(3 * MINUTE_MS);
  const trouble = "group billing has been handling event 1 of partition 1 for over 10 minutes";
  assert.equal((await orders.explain()).trouble, trouble);
  await orders.reset(group, "end");
  assert.equal((await orders.explain()).trouble, trouble);
  await clock.advance(4 * MINUTE_MS);
  assert.equal((await orders.explain()).trouble, undefined);
});

test("[CON-18] a handler that still hangs after its session has expired is trouble until a restart", async () => {
  await using world = await virtual();
  const [{ clock }, orders] = [world, world.q.topic(Orders)];
  await publishNumbers(orders, 1);
  const process = await world.another("worker");
  process.q.topic(Orders).work(() => new Promise(() => {}), { group });
  await clock.advance(1_000);
  process.pause(15_000);
  await clock.advance(12 * MINUTE_MS);
  assert.match((await orders.explain()).trouble ?? "", /no free handler for event 0 of/);
  process.kill();
  orders.work(() => {}, { group });
  await clock.advance(MINUTE_MS);
  assert.equal((await orders.explain()).trouble, undefined);
});

test("[CON-18] a handler within its timeoutMs is no trouble", async () => {
  await using world = await virtual();
  const orders = world.q.topic(define.topic<number>("orders", { timeoutMs: 60 * MINUTE_MS }));
  await publishNumbers(orders, 1);
  orders.work(() => world.clock.sleep(12 * MINUTE_MS), { group });
  await world.clock.advance(11 * MINUTE_MS);
  assert.equal((await orders.explain()).trouble, undefined);
});
