/**
 * Compares the inventory's steps with a reference model. The model derives all its state from a
 * list of holds.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import type { Units } from "../../../../src/mechanisms/selection/inventory/layout.ts";
import {
  inventorySteps,
  type Reply,
  type Step,
} from "../../../../src/mechanisms/selection/inventory/procedures.ts";
import { fc } from "../../../support/properties.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

const SEATS = ["e", "a", "d", "b", "c"];
const PER_CUSTOMER = 3;
const MAX_HOLD_MS = 8;

interface ModelHold {
  readonly id: string;
  readonly customer: string;
  readonly heldAt: number;
  units: readonly string[];
  quantity: number;
  expiresAt: number;
  state: string;
  key?: string;
  isFinal?: boolean;
}

class Model {
  readonly holds: ModelHold[] = [];
  now = 1_000;

  tick(ms: number): void {
    this.now += ms;
    for (const hold of this.in("held")) if (hold.expiresAt <= this.now) hold.state = "expired";
  }

  in(...states: readonly string[]): ModelHold[] {
    return this.holds.filter(({ state }) => states.includes(state));
  }

  shortage(customer: string, wanted: Units): string | undefined {
    const active = this.in("held", "confirming", "sold");
    const has = sum(active.filter((each) => each.customer === customer));
    if (has + sizeOf(wanted) > PER_CUSTOMER) return "limit";
    if (typeof wanted === "number")
      return sum(active) + wanted > SEATS.length ? "sold-out" : undefined;
    return active.some(({ units }) => units.some((unit) => wanted.includes(unit)))
      ? "taken"
      : undefined;
  }

  /**
   * Applies a hold request to the model. `given` lists the units that the real inventory chose,
   * which must be free. The model cannot predict them, because they depend on when expired holds
   * are cleaned up.
   */
  hold(
    id: string,
    customer: string,
    wanted: Units,
    holdMs: number,
    given: readonly string[],
  ): string {
    const quantity = sizeOf(wanted);
    const names = typeof wanted === "number" ? [] : wanted;
    const own = this.in("held").filter(
      (each) => each.customer === customer && each.quantity === quantity,
    );
    if (own.some(({ units }) => names.every((name) => units.includes(name)))) return "same";
    const shortage = this.shortage(customer, wanted) ?? this.shortage(customer, given);
    if (shortage !== undefined) return shortage;
    const units = names.length > 0 ? names : given;
    this.holds.push({
      id,
      customer,
      units,
      quantity,
      state: "held",
      heldAt: this.now,
      expiresAt: this.now + holdMs,
    });
    return "done";
  }

  confirm(hold: ModelHold, { key, only, retake, transaction }: Step & { do: "confirm" }): string {
    if (hold.state === "sold" && hold.key === key) return "same";
    const quantity = only === undefined ? hold.quantity : sizeOf(only);
    const units = hold.units.slice(0, quantity);
    if (hold.state === "expired") {
      const isShort =
        this.shortage(hold.customer, units.length > 0 ? units : quantity) !== undefined;
      hold.isFinal ||= retake !== true || isShort;
      if (hold.isFinal) return "expired";
    } else if (hold.state !== "held") return hold.state;
    Object.assign(hold, {
      key,
      units,
      quantity,
      state: transaction === undefined ? "sold" : "confirming",
    });
    return "done";
  }

  change(hold: ModelHold, step: Step): string {
    if (step.do === "confirm") return this.confirm(hold, step);
    if (step.do === "settle") {
      if (hold.state === "confirming") hold.state = step.part === undefined ? "held" : "sold";
      return "seen";
    }
    if (step.do === "void" && hold.state === "expired") hold.isFinal = true;
    if (hold.state !== (step.do === "restock" ? "sold" : "held")) return hold.state;
    if (step.do !== "extend") hold.state = step.do === "void" ? "voided" : "restocked";
    else
      while (hold.expiresAt < this.now + step.holdMs) {
        if (hold.expiresAt === hold.heldAt + MAX_HOLD_MS) return "capped";
        hold.expiresAt++;
      }
    return "done";
  }
}

const sum = (holds: readonly ModelHold[]): number =>
  holds.reduce((all, each) => all + each.quantity, 0);
const sizeOf = (units: Units): number => (typeof units === "number" ? units : units.length);

function outcomeOf(reply: Reply): string {
  if (reply.is === "refused") return reply.hold?.state ?? "not-found";
  if (reply.is === "busy") return "confirming";
  return reply.is === "short" ? reply.reason : reply.is;
}

function run(store: ProcedureStore, step: Step): Reply {
  const reply = unwrapStep(store.run(inventorySteps, [["inv/x/", step]])[0]);
  return reply.is === "again" ? run(store, step) : reply;
}

const action = fc.record({
  verb: fc.constantFrom(
    "hold",
    "hold",
    "hold",
    "tick",
    "confirm",
    "part",
    "begin",
    "settle",
    "extend",
    "void",
    "restock",
  ),
  customer: fc.constantFrom("ann", "bob", "cy"),
  units: fc.shuffledSubarray(SEATS, { minLength: 1, maxLength: 3 }),
  ms: fc.integer({ min: 1, max: 6 }),
  which: fc.nat(3),
  flag: fc.boolean(),
});
type Action = typeof action extends fc.Arbitrary<infer A> ? A : never;

function stepOf(hold: ModelHold, { verb, ms, flag }: Action): Step {
  const { id, units, quantity } = hold;
  if (verb === "void" || verb === "restock") return { do: verb, id };
  if (verb === "extend") return { do: verb, id, holdMs: ms, maxHoldMs: MAX_HOLD_MS };
  if (verb === "settle") {
    const part = { units, quantity, ranks: units.map((unit) => SEATS.indexOf(unit)) };
    return { do: verb, id, transaction: "t", part: flag ? part : undefined };
  }
  const only = verb === "part" ? 1 : undefined;
  const transaction = verb === "begin" && hold.state !== "confirming" ? "t" : undefined;
  return {
    do: "confirm",
    id,
    key: `${id}/${ms % 2}`,
    only,
    transaction,
    retake: flag,
    perCustomer: PER_CUSTOMER,
  };
}

function compare(store: ProcedureStore, model: Model, isNamed: boolean): void {
  store.tick(0);
  const [open, sold] = [model.in("held", "confirming"), model.in("sold")];
  for (const unit of SEATS) {
    const reply = run(store, { do: "look", unit });
    assert.ok(reply.is === "seen");
    assert.deepEqual([reply.totals.held, reply.totals.sold], [sum(open), sum(sold)]);
    const owner = [...open, ...sold].find(({ units }) => units.includes(unit));
    assert.deepEqual(
      [reply.hold?.id, reply.state === "sold"],
      [owner?.id, owner?.state === "sold"],
    );
  }
  const count = (part: string): number =>
    [...store.kvs.keys()].filter((key) => key.startsWith(`inv/x/${part}`)).length;
  assert.equal(count("f"), isNamed ? SEATS.length - sum(open) - sum(sold) : 0);
  assert.equal(count("e"), model.in("held").length);
  assert.equal(count("k"), model.in("sold", "confirming").length);
}

test("[INV-1] [INV-3] [INV-8] [INV-10] [INV-14] every reply matches the reference model, even if expired holds are cleaned up late", async () => {
  const actions = fc.array(action, { maxLength: 60, size: "max" });
  const property = fc.property(fc.boolean(), actions, (isNamed, all) => {
    const [store, model] = [new ProcedureStore(), new Model()];
    run(store, { do: "stock", units: isNamed ? SEATS : SEATS.length });
    for (const [at, each] of all.entries()) {
      const { verb, customer, units, ms, flag } = each;
      const hold = model.holds.at(-1 - each.which);
      model.tick(verb === "tick" ? ms : 0);
      store.now = model.now;
      if (verb === "tick") {
        if (flag) compare(store, model, isNamed);
      } else if (verb === "hold" || hold === undefined) {
        const [id, wanted] = [`hold ${at}`, isNamed && flag ? units : units.length];
        const reply = run(store, {
          do: "hold",
          id,
          customer,
          wanted,
          holdMs: ms,
          keepMs: 1e6,
          perCustomer: PER_CUSTOMER,
        });
        const given = reply.is === "done" ? reply.hold.units : [];
        assert.equal(outcomeOf(reply), model.hold(id, customer, wanted, ms, given));
      } else {
        const step = stepOf(hold, each);
        assert.equal(outcomeOf(run(store, step)), model.change(hold, step));
      }
    }
    model.tick(0);
    compare(store, model, isNamed);
  });
  await fc.assert(property, { numRuns: 10_000 });
});

const HOLD = { do: "hold", id: "h", customer: "ann", holdMs: 5, keepMs: 1e6 } as const;

test("[INV-3] the units of an expired hold can be taken off sale before the hold has been cleaned up", () => {
  for (const [units, reduce] of [
    [["a", "b"], { do: "withdraw", units: ["a"] }],
    [2, { do: "stock", units: 1, overwrite: true }],
  ] as const) {
    const store = new ProcedureStore();
    run(store, { do: "stock", units });
    run(store, { ...HOLD, wanted: units });
    assert.equal(run(store, reduce).is, "short");
    store.now += HOLD.holdMs;
    const reply = run(store, reduce);
    assert.ok(reply.is === "seen");
    assert.deepEqual([reply.totals.total, reply.totals.held], [1, 0]);
  }
});

test("[INV-14] one transaction cannot confirm two different parts of a hold", () => {
  for (const [units, first, same, other] of [
    [
      ["a", "b", "c"],
      ["a", "b"],
      ["b", "a"],
      ["a", "c"],
    ],
    [3, 2, 2, undefined],
  ] as const) {
    const store = new ProcedureStore();
    run(store, { do: "stock", units });
    run(store, { ...HOLD, wanted: units });
    const confirm = { do: "confirm", id: "h", key: "p", transaction: "1" } as const;
    for (const only of [first, same]) assert.equal(run(store, { ...confirm, only }).is, "done");
    assert.throws(() => run(store, { ...confirm, only: other }), { code: "INVALID" });
  }
});
