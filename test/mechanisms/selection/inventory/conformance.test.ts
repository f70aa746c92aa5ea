/**
 * Conformance tests for inventories. Exact timing is tested in test/mechanisms/selection/inventory.
 */
import assert from "node:assert/strict";
import { define } from "../../../../src/sdk/define.ts";
import type { InventoryOptions } from "../../../../src/sdk/index.ts";
import { reasonOf } from "../../../support/shorthands.ts";
import { audit, ok, seats } from "./audit.ts";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant, type Sessions, type Test } from "../../fixture.ts";

let inventoryCount = 0;

/** Creates and stocks an inventory. Returns one handle for each session. */
async function createInventory(
  { a, b }: Sessions,
  units: readonly string[] | number,
  options?: InventoryOptions,
) {
  const definition = define.inventory(["concert", ++inventoryCount], options);
  ok(await a.inventory(definition).stock(units));
  return [a.inventory(definition), b.inventory(definition)] as const;
}

function latePaymentCases(test: Test): void {
  test("[INV-4] a payment after the deadline is refused if the seat was sold to another customer", async (on) => {
    const [a, b] = await createInventory(on, ["A1"]);
    const ann = ok(await a.hold(["A1"], { for: "ann", holdMs: 1 }));
    await until(
      async () => (await b.hold(["A1"], { for: "bob" })).ok,
      () => "A1 is still held",
    );
    ok(await b.confirm(ok(await b.hold(["A1"], { for: "bob" })).id, { key: "bob's" }));
    assert.equal(
      reasonOf(await a.confirm(ann.id, { key: "ann's", onExpired: "retake" })),
      "expired",
    );
    assert.equal(reasonOf(await a.confirm(ann.id, { key: "ann's" })), "expired");
    assert.equal(reasonOf(await a.extend(ann.id)), "expired");
    assert.equal(reasonOf(await a.void(ann.id)), "expired");
    assert.equal((await a.explain("A1")).summary, "A1: sold to bob");
    assert.deepEqual(await audit(a), [0, 0, 1]);
  });

  test("[INV-4] [INV-5] when confirm(), void() and expiry race, exactly one of them ends the hold", async (on) => {
    const [a, b] = await createInventory(on, 8);
    let sold = 0;
    for (const holdMs of [1, 2, 3, 5, 8, 13, 60_000]) {
      const { id } = ok(await a.hold(1, { for: "ann", holdMs }));
      const results = await Promise.all([b.confirm(id, { key: id }), a.void(id)]);
      assert.match(results.map(reasonOf).join(), /^(ok,sold|voided,ok|expired,expired)$/);
      assert.equal((await a.confirm(id, { key: id })).ok, results[0].ok);
      if (results[0].ok) sold++;
    }
    assert.deepEqual(await audit(a), [8 - sold, 0, sold]);
  });

  test("[INV-7] confirming the same payment twice makes one sale, and a different payment is refused", async (on) => {
    const [a, b] = await createInventory(on, 5);
    const { id } = ok(await a.hold(2, { for: "ann" }));
    const sales = await Promise.all([a, b].map((each) => each.confirm(id, { key: "p1" })));
    assert.equal(sales.filter((each) => ok(each).duplicate).length, 1);
    assert.equal(reasonOf(await b.confirm(id, { key: "p2" })), "sold");
    const other = ok(await a.hold(1, { for: "ann" }));
    await assert.rejects(b.confirm(other.id, { key: "p1" }), { code: "INVALID" });
    assert.deepEqual(await audit(a), [2, 1, 2]);
  });
}

function raceCases(test: Test): void {
  test("[INV-1] exactly one of 64 concurrent buyers gets the last unit", async (on) => {
    for (const units of [1, ["A1"]]) {
      const [a, b] = await createInventory(on, units);
      const holds = seats(64, "buyer ").map((name, at) =>
        at % 2 === 0 ? a.hold(units, { for: name }) : b.hold(1, { for: name }),
      );
      assert.equal((await Promise.all(holds)).filter((each) => each.ok).length, 1);
      assert.deepEqual(await audit(a), [0, 1, 0]);
    }
  });

  test("[INV-2] when two buyers request the same two seats in opposite order, one buyer gets both", async (on) => {
    const [a, b] = await createInventory(on, seats(3));
    const holds = [a.hold(["A1", "A2"], { for: "ann" }), b.hold(["A2", "A1"], { for: "bob" })];
    assert.deepEqual((await Promise.all(holds)).map(reasonOf).sort(), ["ok", "taken"]);
    const third = await a.hold(["A3", "A2"], { for: "cy" });
    assert.deepEqual(third.ok || third.taken, ["A2"]);
    assert.deepEqual(await audit(a), [1, 2, 0]);
  });

  test("[INV-9] concurrent holds by one customer cannot exceed perCustomer", async (on) => {
    const [a, b] = await createInventory(on, seats(8), { perCustomer: 2 });
    await Promise.all(
      seats(8).map((seat, at) => (at % 2 === 0 ? a : b).hold([seat], { for: "ann" })),
    );
    assert.deepEqual(await audit(a), [6, 2, 0]);
  });

  test("[INV-6] repeating a hold returns the customer's existing hold, even at the perCustomer limit", async (on) => {
    for (const units of [2, ["A1", "A2"]]) {
      const [a, b] = await createInventory(on, units, { perCustomer: 2 });
      const ann = { for: "ann" };
      const [first, click] = await Promise.all([a.hold(units, ann), b.hold(units, ann)]);
      assert.equal(ok(click).id, ok(first).id);
      const again = ok(await b.hold(units, ann));
      assert.deepEqual(again, { ...first, duplicate: true, note: again.note });
      assert.match(again.note ?? "", /already existed/);
      assert.equal(
        reasonOf(await b.hold(units, { for: "bob" })),
        units === 2 ? "sold-out" : "taken",
      );
      const changed = await b.hold(1, ann);
      assert.deepEqual(changed.ok || changed.own.map(({ id }) => id), [ok(first).id]);
    }
  });
}

function restockCases(test: Test): void {
  test("[INV-5] repeating void() or restock() returns the units to stock only once", async (on) => {
    const [a, b] = await createInventory(on, ["A1"]);
    const ann = ok(await a.hold(1, { for: "ann" }));
    const voided = await Promise.all([a.void(ann.id), b.void(ann.id)]);
    assert.deepEqual(voided.filter((each) => ok(each).duplicate).length, 1);
    const bob = ok(await b.hold(1, { for: "bob" }));
    assert.equal(ok(await a.void(ann.id)).duplicate, true);
    ok(await b.confirm(bob.id, { key: "p" }));
    assert.equal(reasonOf(await a.void(bob.id)), "sold");
    assert.deepEqual(await audit(a), [0, 0, 1]);
    const undone = await Promise.all([a.restock(bob.id), b.restock(bob.id)]);
    assert.deepEqual(undone.filter((each) => ok(each).duplicate).length, 1);
    assert.equal(reasonOf(await b.confirm(bob.id, { key: "p" })), "restocked");
    assert.deepEqual(await audit(a), [1, 0, 0]);
  });

  test("[INV-3] [INV-11] [INV-15] holds of the maximum size succeed and expire automatically", async (on) => {
    const [a, b] = await createInventory(on, seats(96));
    const ann = ok(await a.hold(seats(32), { for: "ann" }));
    ok(await a.confirm(ann.id, { key: "p", only: ["A7"] }));
    const brief = ["bob", "cy"].map((name) => b.hold(32, { for: name, holdMs: 1 }));
    for (const each of await Promise.all(brief)) ok(each);
    await until(
      async () => (await a.explain()).held === 0,
      () => "the holds have not expired",
    );
    const back = seats(96).slice(-32);
    ok(await a.withdraw(back));
    assert.equal(ok(await b.stock(back)).total, 64);
    ok(await a.stock(back, { overwrite: true }));
    assert.deepEqual(await b.stock(seats(8)), { ok: true, total: 96, free: 95 });
    assert.deepEqual(await audit(a), [95, 0, 1]);
    assert.deepEqual([(await a.delete()).ok, (await b.delete()).ok], [true, false]);
    assert.deepEqual(await audit(a), [0, 0, 0]);
  });

  test("[INV-12] [INV-13] a waiter gets the seat of a voided hold, and watchUnits reports each change", async (on) => {
    const [a, b] = await createInventory(on, ["A1"]);
    const ann = ok(await a.hold(["A1"], { for: "ann" }));
    const watch = b.watchUnits();
    assert.deepEqual((await watch.next()).value, [{ unit: "A1", state: "held" }]);
    const bob = b.hold(["A1"], { for: "bob", waitMs: 120_000 });
    await until(
      async () => (await a.explain("A1")).waiting === 1,
      () => "the seat has no waiter",
    );
    ok(await a.void(ann.id));
    ok(await b.confirm(ok(await bob).id, { key: "p" }));
    const seen: string[] = [];
    for await (const changes of watch)
      if (seen.push(...changes.map(({ state }) => state)) >= 3) break;
    assert.deepEqual(seen, ["free", "held", "sold"]);
  });
}

for (const variant of variants) {
  onVariant("inventories", variant, (test) => {
    for (const suite of [latePaymentCases, raceCases, restockCases]) suite(test);
  });
}
