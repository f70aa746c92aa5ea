/** Tests the inventory under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import { fail } from "../../../../src/base/errors.ts";
import { inventory } from "../../../../src/mechanisms/selection/inventory/inventory.ts";
import { reasonOf, take } from "../../../support/shorthands.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { define } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { audit, ok, seats } from "./audit.ts";

test("[INV-4] a hold can be confirmed 1 ms before its deadline, but not at the deadline", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(2);
  const ann = ok(await concert.hold(1, { for: "ann", holdMs: 5_000 }));
  const bob = ok(await concert.hold(1, { for: "bob", holdMs: 5_000 }));
  assert.ok(bob.token > ann.token);
  await world.clock.advance(4_999);
  ok(await concert.confirm(ann.id, { key: "p1" }));
  await world.clock.advance(1);
  assert.equal(reasonOf(await concert.confirm(bob.id, { key: "p2" })), "expired");
});

test("[INV-3] 500 holds of a killed process expire together and leave no key behind", async () => {
  await using world = await virtual();
  const Concert = define.inventory("concert", { holdMs: 5_000, keepMs: 10_000 });
  const concert = world.q.namespace("hall").inventory(Concert);
  await concert.stock(seats(1_100));
  const keys = async (): Promise<number> => {
    const range = { kind: "range", key: "a" as Bytes, end: "z" as Bytes, countOnly: true } as const;
    return (await world.q.commitment.keyspace.call(range)).count;
  };
  const before = await keys();
  const shop = await world.another("shop");
  const theirs = shop.q.namespace("hall").inventory(Concert);
  await Promise.all(seats(500, "buyer ").map((name) => theirs.hold(2, { for: name })));
  shop.kill();
  assert.deepEqual(await audit(concert), [100, 1_000, 0]);
  await world.clock.advance(6_000);
  assert.deepEqual(await audit(concert), [1_100, 0, 0]);
  await world.clock.advance(15_000);
  assert.equal(await keys(), before);
});

test("[INV-7] confirming an expired hold returns the existing sale if the same payment key confirmed a newer hold", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(2);
  const first = ok(await concert.hold(1, { for: "ann", holdMs: 1_000 }));
  await world.clock.advance(1_000);
  assert.equal(reasonOf(await concert.confirm(first.id, { key: "p" })), "expired");
  const second = ok(await concert.hold(1, { for: "ann" }));
  const sale = ok(await concert.confirm(second.id, { key: "p" }));
  assert.deepEqual(await concert.confirm(first.id, { key: "p" }), { ...sale, duplicate: true });
});

test("[INV-12] [INV-13] explain() counts a waiter until its call ends or its process dies", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const concert = q.inventory("concert");
  await concert.stock(["A12"]);
  await concert.hold(["A12"], { for: "ann", holdMs: 300_000 });
  const shop = await world.another("shop");
  void shop.q.inventory("concert").hold(["A12"], { for: "dead", waitMs: Infinity });
  const bob = concert.hold(["A12"], { for: "bob", waitMs: Infinity });
  const brief = concert.hold(["A12"], { for: "cy", waitMs: 1_000 });
  await clock.advance(79_000);
  assert.equal(reasonOf(await brief), "taken");
  assert.equal((await concert.explain("A12")).summary, "A12: held for ann, 3:41 left, 2 waiting");
  shop.kill();
  await clock.advance(221_100);
  const { id } = ok(await bob);
  assert.equal((await concert.explain()).waiting, 0);
  const dan = { for: "dan", waitMs: Infinity };
  const late = clock.runUntil(concert.hold(1, { ...dan, timeoutMs: 500 }));
  await assert.rejects(late, { code: "TIMEOUT", outcome: "definite" });
  const stop = new AbortController();
  const aborted = concert.hold(1, { ...dan, signal: stop.signal });
  const hopeless = concert.hold(1, dan);
  await clock.advance(1);
  stop.abort();
  await assert.rejects(aborted, { code: "ABORTED", outcome: "definite" });
  await concert.confirm(id, { key: "p" });
  assert.equal(reasonOf(await hopeless), "sold-out");
});

test("[INV-13] after a compaction, watchUnits() yields the changed units, including withdrawn units", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(seats(3));
  const watch = concert.watchUnits();
  await watch.next();
  await concert.hold(["A1"], { for: "ann" });
  assert.equal(reasonOf(await concert.withdraw(["A2", "A1"])), "taken");
  ok(await concert.withdraw(["A3"]));
  const { keyspace } = world.q.commitment;
  const { revision } = await keyspace.call({ kind: "status" });
  await keyspace.call({ kind: "compact", revision });
  assert.deepEqual((await world.clock.runUntil(watch.next())).value, [
    { unit: "A1", state: "held" },
    { unit: "A3", state: "not-found" },
  ]);
  await watch.return();
  const totals = { total: 2, free: 1, held: 1, sold: 0, waiting: 0 };
  assert.deepEqual((await concert.watch().next()).value, {
    kind: "inventory",
    name: "concert",
    summary: "1 of 2 free, 1 held, 0 sold",
    holders: [],
    waiters: [],
    ...totals,
  });
});

test("[INV-11] concurrent stock() calls add each unit once, in the given order", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  const names = seats(300, "Reihe ü/").reverse();
  await Promise.all([concert.stock(names), concert.stock(names)]);
  assert.deepEqual(ok(await concert.hold(3, { for: "änn" })).units, names.slice(0, 3));
  await concert.stock(names);
  assert.deepEqual(await audit(concert), [297, 3, 0]);
  const tickets = world.q.inventory("tickets");
  await tickets.stock(5);
  await tickets.hold(3, { for: "ann" });
  assert.equal(reasonOf(await tickets.stock(2, { overwrite: true })), "taken");
  assert.deepEqual(await tickets.stock(3, { overwrite: true }), { ok: true, total: 3, free: 0 });
});

test("[INV-15] hold() throws while the inventory is being deleted", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(seats(200));
  const removed = concert.delete();
  await assert.rejects(concert.hold(1, { for: "ann" }), /inventory concert.*is being deleted/);
  await removed;
  assert.equal(reasonOf(await concert.hold(1, { for: "ann" })), "not-found");
  assert.deepEqual(await take(concert.units()), []);
});

test("[INV-15] confirm() throws INVALID instead of refusing if the inventory does not exist", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(1);
  const { id } = ok(await concert.hold(1, { for: "ann" }));
  ok(await concert.confirm(id, { key: "p" }));
  const missing = { code: "INVALID", message: /does not exist/ };
  await assert.rejects(world.q.inventory("consert").confirm(id, { key: "p" }), missing);
  await concert.delete();
  await assert.rejects(concert.confirm(id, { key: "p" }), missing);
});

test("[INV-16] invalid arguments throw INVALID and change nothing", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(seats(40));
  const ann = { for: "ann" };
  const { id } = ok(await concert.hold(["A1"], ann));
  const units = [0, -1, 1.5, 33, "A2", [], [7], [""], ["A2", "A2"], seats(33), null];
  const holds = [undefined, null, {}, { for: 7 }, { ...ann, holdMs: 0 }, { ...ann, holdMs: 1e99 }];
  const confirms = [{ key: "" }, { only: 2 }, { only: ["A2"] }, { onExpired: true }];
  const policies = [{ perCustomer: 0 }, { keepMs: "1" }, { holdMs: 2, maxHoldMs: 1 }, { units: 5 }];
  const calls = [
    ...units.map((each) => () => concert.hold(each as never, ann)),
    ...holds.map((each) => () => concert.hold(2, each as never)),
    ...confirms.map((each) => () => concert.confirm(id, { key: "p", ...each } as never)),
    ...policies.map((each) => async () => define.inventory("x", each as never)),
    () => concert.confirm(id, undefined as never),
    () => concert.void(undefined as never),
    () => concert.stock(5),
    () => concert.stock(["A1"], { overwrite: "no" as never }),
    () => concert.hold(1, { for: "ann", line: "" }),
  ];
  for (const call of calls) await assert.rejects(call, { code: "INVALID", outcome: "definite" });
  await assert.rejects(concert.confirm(id, { key: "p", tx: {} as never }), {
    code: "TX_ELSEWHERE",
  });
  assert.deepEqual(await audit(concert), [39, 1, 0]);
});

test("[INV-12] a waiting hold() retries after CALLER_UNKNOWN and returns the hold from its first attempt", async (t) => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(2);
  const { keyspace } = world.q.commitment;
  const run = keyspace.run.bind(keyspace);
  const loseReply = async (...given: Parameters<typeof run>): Promise<never> => {
    await run(...given);
    throw fail("CALLER_UNKNOWN", { object: "test", what: "had no reply", remedy: "Retry." });
  };
  t.mock.method(keyspace, "run", loseReply, { times: 1 });
  const hold = await world.clock.runUntil(concert.hold(1, { for: "ann", waitMs: 5_000 }));
  assert.equal(ok(hold).duplicate, true);
  assert.deepEqual(await audit(concert), [1, 1, 0]);
});

test("[INV-11] repeating stock() does not put a withdrawn seat back on sale", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(seats(3));
  ok(await concert.withdraw(["A1"]));
  assert.deepEqual(await concert.stock(seats(3)), { ok: true, total: 2, free: 2 });
  assert.equal(reasonOf(await concert.hold(["A1"], { for: "ann" })), "not-found");
  assert.equal(reasonOf(await concert.withdraw(["A1"])), "not-found");
  assert.deepEqual(ok(await concert.hold(1, { for: "ann" })).units, ["A2"]);
  ok(await concert.stock(seats(4)));
  assert.deepEqual(await audit(concert), [2, 1, 0]);
  ok(await concert.stock(seats(4), { overwrite: true }));
  assert.deepEqual(ok(await concert.hold(1, { for: "bob" })).units, ["A1"]);
  assert.deepEqual(await audit(concert), [2, 2, 0]);
});

test("[INV-11] repeating stock() does not reset a changed total", async () => {
  await using world = await virtual();
  const tickets = world.q.inventory("tickets");
  await tickets.stock(50);
  for (const total of [5, 0, 80]) {
    assert.equal(reasonOf(await tickets.stock(total)), "exists");
    ok(await tickets.stock(total, { overwrite: true }));
    assert.deepEqual(await tickets.stock(50), { ok: true, total, free: total });
    ok(await tickets.stock(total));
  }
});

test("[INV-6] each line item of a customer gets its own hold, and a retry returns the same hold", async () => {
  await using world = await virtual();
  const tickets = world.q.inventory("tickets");
  await tickets.stock(20);
  const holdAll = () =>
    Promise.all(
      seats(20, "line ").map(async (line) => ok(await tickets.hold(1, { for: "ann", line }))),
    );
  const first = await holdAll();
  assert.deepEqual(
    (await holdAll()).map(({ id, duplicate }) => [id, duplicate]),
    first.map(({ id }) => [id, true]),
  );
  for (const line of ["one more", undefined])
    assert.equal(reasonOf(await tickets.hold(1, { for: "ann", line })), "sold-out");
  for (const { id, line } of first) ok(await tickets.confirm(id, { key: `p/${line}` }));
  assert.deepEqual(await audit(tickets), [0, 0, 20]);
});

test("[INV-7] confirming an expired hold throws INVALID if the payment key was used for another line item", async () => {
  await using world = await virtual();
  const tickets = world.q.inventory("tickets");
  await tickets.stock(2);
  const adult = ok(await tickets.hold(1, { for: "ann", line: "adult" }));
  const child = ok(await tickets.hold(1, { for: "ann", line: "child", holdMs: 1_000 }));
  await world.clock.advance(2_000);
  ok(await tickets.confirm(adult.id, { key: "p" }));
  await assert.rejects(tickets.confirm(child.id, { key: "p" }), { code: "INVALID" });
});

test("[INV-7] a payment whose sale was restocked cannot retake the expired hold that it replaced", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  const pay = (id: string) => concert.confirm(id, { key: "p", onExpired: "retake" });
  await concert.stock(["A1"]);
  const old = ok(await concert.hold(["A1"], { for: "ann", holdMs: 100 }));
  await world.clock.advance(300);
  ok(await pay(ok(await concert.hold(["A1"], { for: "ann" })).id));
  ok(await concert.restock(ok(await pay(old.id)).id));
  assert.equal(reasonOf(await pay(old.id)), "restocked");
  assert.deepEqual(await audit(concert), [1, 0, 0]);
});

test("[INV-14] a rollback restores all units of an expired hold of which a part was retaken", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(seats(2));
  const { id } = ok(await concert.hold(2, { for: "ann", holdMs: 100 }));
  await world.clock.advance(300);
  const payment = { key: "p", onExpired: "retake" } as const;
  const rolledBack = world.transaction(async (tx) => {
    ok(await concert.confirm(id, { ...payment, only: 1, tx }));
    throw new Error("rollback");
  });
  await assert.rejects(rolledBack, /rollback/);
  assert.deepEqual(ok(await concert.confirm(id, payment)).units, seats(2));
});

test("[INV-8] [INV-14] a retake with tx gets the seat that a committed sale has freed", async () => {
  await using world = await virtual();
  const concert = world.q.inventory("concert");
  await concert.stock(seats(2));
  const ann = ok(await concert.hold(["A2"], { for: "ann", holdMs: 100 }));
  await world.clock.advance(300);
  const bob = ok(await concert.hold(2, { for: "bob" }));
  await world.transaction((tx) => concert.confirm(bob.id, { key: "b", only: ["A1"], tx }));
  ok(
    await world.transaction((tx) => concert.confirm(ann.id, { key: "a", onExpired: "retake", tx })),
  );
});

test("[SEL-12] if waitMs equals timeoutMs, hold returns a refusal although the backend is slow", async () => {
  await using world = await virtual();
  const slow = wrapped(world.q, (inner) => ({
    run: (procedure, args, options) => {
      if ((options?.timeoutMs ?? Infinity) >= 10) return inner.run(procedure, args, options);
      return Promise.reject(fail("TIMEOUT", { object: "network", what: "is slow", remedy: "" }));
    },
  }));
  const concert = inventory(slow, "concert");
  await concert.stock(["A"]);
  ok(await concert.hold(["A"], { for: "ann" }));
  const call = concert.hold(["A"], { for: "bob", waitMs: 500, timeoutMs: 500 });
  assert.equal(reasonOf(await world.clock.runUntil(call)), "taken");
});
