/** Tests that objects with more keys than one transaction may change can be deleted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import { take, upTo } from "../support/shorthands.ts";

const COUNT = 10_100;

test("[TOP-13] a topic with any number of segments can be deleted, and its readers learn of it", async () => {
  await using q = await connect("memory:");
  const orders = q.topic("orders", { partitions: 1_024 });
  const events = upTo(1_024).map((partition) => ({ payload: 0, partition }));
  for (const _ of upTo(10)) await orders.publishMany(events);
  const reader = orders.read({ partition: 0, from: "end" });
  const reading = assert.rejects(take(reader), { code: "CANCELLED" });
  assert.deepEqual(await orders.delete(), { ok: true });
  await reading;
  assert.equal((await orders.delete()).ok, false);
});

test("[GAPLESS-5] a gap-free sequence with any number of entries can be deleted", async () => {
  await using q = await connect("memory:");
  const invoices = q.sequence("invoices");
  await Promise.all(upTo(COUNT).map((n) => invoices.next(`order-${n}`)));
  assert.deepEqual(await invoices.delete(), { ok: true });
  assert.equal((await invoices.delete()).ok, false);
});
