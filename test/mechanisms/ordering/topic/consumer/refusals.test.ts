/** Tests how long payloads that a worker's schema refuses hold their partition. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { virtual } from "../../../../../src/testing/index.ts";
import { lagOf } from "../consumers.ts";

test("[CON-15] refused payloads hold their partition once for schemaWaitMs, and not once each", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const options = { payload: z.number(), schemaWaitMs: 1_000, onFailure: "dead-letter" } as const;
  const orders = q.topic("orders", options);
  const after = async (ms: number): Promise<number[]> => {
    await clock.advance(ms);
    const { lag, deadLetters } = await lagOf(orders);
    return [lag, deadLetters];
  };
  await q.topic("orders").publishMany(["a", 1, "b", "c"].map((payload) => ({ payload })));
  orders.work(() => {}, { group: "billing" });
  assert.deepEqual(await after(990), [4, 0]);
  assert.deepEqual(await after(100), [0, 3]);
  await clock.advance(1_000);
  await q.topic("orders").publish("d");
  assert.deepEqual(await after(990), [1, 3]);
  assert.throws(() => q.topic("orders", { schemaWaitMs: -1 }), { code: "INVALID" });
});

test("[CON-15] onError gets an event that fails because its payload is refused, also after a redrive", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const options = { payload: z.number(), schemaWaitMs: 1_000, onFailure: "dead-letter" } as const;
  const orders = q.topic("orders", options);
  const told: unknown[] = [];
  await q.topic("orders", { partitions: 1 }).publish("a", { key: "k" });
  orders.work(() => {}, {
    group: "billing",
    onError: (error, { key, payload }, { isFinal }) =>
      told.push([/does not match/.test(String(error)), key, payload, isFinal]),
  });
  await clock.advance(2_000);
  const expected = [true, "k", undefined, true];
  assert.deepEqual(told, [expected]);
  await orders.redrive("billing");
  await clock.advance(2_000);
  assert.deepEqual(told, [expected, expected]);
});

test("[CON-15] after a refused payload was skipped, the next one waits for a deployment again", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const orders = q.topic("orders", { payload: z.number(), schemaWaitMs: 1_000 });
  await q.topic("orders").publish("junk");
  orders.work(() => {}, { group: "billing" });
  await clock.advance(1_100);
  await orders.skip("billing", { partition: 0, position: 0 });
  await q.topic("orders").publish("newer");
  await clock.advance(100);
  assert.equal((await lagOf(orders)).partitions[0]?.failing?.state, "refused");
});
