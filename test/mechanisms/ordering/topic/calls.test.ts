/** Tests the calls of a topic that take several requests, when one of the later requests fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { fail } from "../../../../src/base/errors.ts";
import { take } from "../../../support/shorthands.ts";
import { ConnectionState } from "../../../../src/contract/connection-state.ts";
import type { Keyspace } from "../../../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { TOPIC } from "../../../../src/mechanisms/ordering/topic/definition.ts";
import { readPage } from "../../../../src/mechanisms/ordering/topic/pages.ts";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { objectOf } from "../../../../src/mechanisms/kit/object/object.ts";
import { JobError, type Quorate } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { publishNumbers } from "./consumers.ts";
import { withMethods } from "../../handlers/observed.ts";

const group = "billing";
const owner = { partition: 0, token: 1 };

/** Returns a view of `q` in which the reads fail for which `fails` returns true. */
function failingReads({ commitment }: Quorate, fails: (key: string) => boolean): OnCommitment {
  const call: Keyspace["call"] = async (request, options) => {
    if (request.kind !== "range" || !fails(request.key))
      return await commitment.keyspace.call(request, options);
    throw fail("UNAVAILABLE", { object: "test", what: "is away", remedy: "", outcome: "definite" });
  };
  return {
    commitment: {
      ...commitment,
      keyspace: withMethods(commitment.keyspace, { call }),
      state: new ConnectionState(),
    },
  };
}

test("[CON-7] consume returns the events before one that the schema refuses", async () => {
  await using world = await virtual();
  await world.q.topic("orders").publishMany([1, 2, "three", 4].map((payload) => ({ payload })));
  const orders = world.q.topic("orders", { payload: z.number() });
  const page = await orders.consume(group, owner);
  assert.ok(page.ok);
  assert.deepEqual(
    page.events.map(({ payload }) => payload),
    [1, 2],
  );
  await orders.ack(group, { ...owner, generation: page.generation, position: 1 });
  await assert.rejects(orders.consume(group, owner), /event 2 of partition 0 does not match/);
});

const limits = { waitMs: 0, timeoutMs: 1_000 };
const first = { partition: 0, from: 0, limit: 1 };
const calls: Readonly<Record<string, (on: OnCommitment) => Promise<unknown>>> = {
  consume: (on) => topic(on, "orders").consume(group, { ...owner, ...limits }),
  events: (on) => take(topic(on, "orders").events({ timeoutMs: 1_000 })),
  "the protocol's read": (on) => readPage(objectOf(on, TOPIC, "orders"), { ...first, ...limits }),
};

for (const [name, call] of Object.entries(calls))
  test(`${name} throws in time if the backend fails after its first read`, async () => {
    await using world = await virtual();
    await world.q.topic("orders").publish(1);
    let outcome: unknown = "is still running";
    call(failingReads(world.q, (key) => key.includes("orders/s/"))).then(
      () => (outcome = "has returned"),
      (error: { readonly code: string }) => (outcome = error.code),
    );
    await world.clock.advance(2_000);
    assert.equal(outcome, "UNAVAILABLE");
  });

test("[CON-6] deleteGroup is refused while the group has a member, and then deletes positions and dead letters in one commit", async () => {
  await using world = await virtual();
  const orders = world.q.topic<number>("orders", { onFailure: "dead-letter" });
  await publishNumbers(orders, 2);
  const stop = new AbortController();
  const refuse = (): Promise<never> => Promise.reject(new JobError("no", { retry: false }));
  orders.work(refuse, { group, signal: stop.signal, onError: () => {} });
  await world.clock.advance(1_000);
  const stored = async () => [
    (await orders.explain()).groups.length,
    (await take(orders.deadLetters())).length,
  ];
  const revision = async () =>
    (await world.q.commitment.keyspace.call({ kind: "status" })).revision;
  const refused = await orders.deleteGroup(group);
  assert.deepEqual([refused.ok || refused.reason, await stored()], ["in-use", [1, 2]]);
  stop.abort();
  await world.clock.advance(1_000);
  const before = await revision();
  assert.deepEqual(await orders.deleteGroup(group), { ok: true });
  assert.deepEqual([await stored(), await revision()], [[0, 0], before + 1]);
});

test("[CON-12] an error of redrive is indefinite only after it has redriven a letter", async () => {
  await using world = await virtual();
  const orders = world.q.topic<number>("orders", { onFailure: "dead-letter" });
  await publishNumbers(orders, 40);
  const stop = new AbortController();
  const refuse = (): Promise<never> => Promise.reject(new JobError("no", { retry: false }));
  orders.work(refuse, { group, signal: stop.signal, onError: () => {} });
  await world.clock.advance(1_000);
  stop.abort();
  await world.clock.advance(1_000);
  const redrive = (pages: number): Promise<unknown> =>
    topic(
      failingReads(world.q, () => pages-- <= 0),
      "orders",
    ).redrive(group);
  await assert.rejects(redrive(0), { outcome: "definite" });
  await assert.rejects(redrive(1), { outcome: "indefinite" });
  assert.equal((await take(orders.deadLetters({ state: "redriven" }))).length, 32);
});

test("[CON-12] redrive and discard tell an unknown group from one without letters", async () => {
  await using world = await virtual();
  const orders = world.q.topic<number>("orders");
  await orders.publish(1);
  await orders.reset("billing", "end", { create: true });
  const why = "there is no group biling of topic orders";
  for (const method of ["redrive", "discard"] as const)
    for (const filter of [{}, { partition: 0, position: 0 }]) {
      assert.deepEqual(await orders[method]("billing", filter), { ok: true, count: 0 });
      const refused = await orders[method]("biling", filter);
      assert.deepEqual(refused, { ok: false, reason: "not-found", why });
    }
});

test("[TOP-6] the calls of a transaction keep their order, whenever their schemas finish", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const payload = z.number().refine(async (ms) => (await clock.sleep(ms), ms !== 7));
  const [slow, plain] = [q.topic("orders", { payload }), q.topic("orders")];
  const ones = Array.from({ length: 200 }, () => ({ payload: 1 }));
  const committed = world.transaction((tx) =>
    Promise.all([
      slow.publish(30, { tx }),
      assert.rejects(slow.publish(7, { tx }), { code: "INVALID" }),
      slow.publish(20, { tx }),
      plain.publishMany(ones, { tx }),
      plain.publish(2, { tx }),
    ]),
  );
  await clock.runUntil(committed);
  const payloads = (await take(plain.events())).map((event) => event.payload);
  assert.deepEqual(payloads, [30, 20, ...ones.map(() => 1), 2]);
});

test("[TOP-1] an event has the key that its options had during the call", async () => {
  await using world = await virtual();
  const orders = world.q.topic("orders", { payload: z.number() });
  const options = { key: "" };
  await Promise.all(["a", "b"].map((key) => orders.publish(1, Object.assign(options, { key }))));
  assert.equal((await take(orders.events())).map(({ key }) => key).join(), "a,b");
});

test("[TOP-7] a listing refuses a partition that the topic does not have, as a read does", async () => {
  await using world = await virtual();
  const orders = world.q.topic("orders", { partitions: 2 });
  await orders.publish(1);
  for (const events of [orders.read({ partition: 2 }), orders.events({ partition: 2 })])
    await assert.rejects(events.next(), { code: "INVALID" });
});
