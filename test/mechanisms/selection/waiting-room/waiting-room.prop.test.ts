/**
 * Compares the waiting room's procedures with a reference model. The model scans a list of all
 * visitors every second.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import { isLong } from "../../../support/effort.ts";
import {
  roomSteps,
  type Policy,
  type RoomStep,
} from "../../../../src/mechanisms/selection/waiting-room/procedures.ts";
import { fc } from "../../../support/properties.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

const POLICY = { admit: "1/s", perDay: 86_400, stayMs: 5_000, awayMs: 4_000 };

interface Visitor {
  readonly name: string;
  state: "waiting" | "called" | "entered" | "gone";
  until: number;
}

class Model {
  /** All past and current visitors, in arrival order. */
  readonly #all: Visitor[] = [];
  readonly #capacity: number;
  #tokens = 2;
  #now: number;

  constructor(capacity: number, now: number) {
    this.#capacity = capacity;
    this.#now = now;
  }

  enter(name: string): string {
    const visitor = this.#find(name) ?? { name, state: "waiting", until: this.#now + 6_000 };
    if (!this.#all.includes(visitor)) this.#all.push(visitor);
    this.#admit();
    if (visitor.state === "called")
      [visitor.state, visitor.until] = ["entered", this.#now + POLICY.stayMs];
    if (visitor.state === "entered") return `inside ${visitor.until}`;
    if (visitor.until <= this.#now + POLICY.awayMs) visitor.until = this.#now + 6_000;
    const front = this.#all.findIndex(({ state }) => state === "waiting");
    return `waiting ${this.#all.indexOf(visitor) - front + 1}`;
  }

  leave(name: string): string {
    const visitor = this.#find(name);
    if (visitor === undefined) return "absent";
    visitor.state = "gone";
    this.#admit();
    return "left";
  }

  passSecond(): void {
    this.#now += 1_000;
    this.#tokens = Math.min(2, this.#tokens + 1);
    this.#admit();
  }

  #find(name: string): Visitor | undefined {
    return this.#all.find((each) => each.name === name && each.state !== "gone");
  }

  #admit(): void {
    let inside = 0;
    for (const visitor of this.#all) {
      if (visitor.until <= this.#now) visitor.state = "gone";
      if (visitor.state === "waiting") {
        if (inside === this.#capacity || this.#tokens === 0) return;
        visitor.state = "called";
        this.#tokens--;
      }
      if (visitor.state !== "gone") inside++;
    }
  }
}

function step(
  store: ProcedureStore,
  verb: RoomStep["do"],
  visitor: string,
  policy: Policy,
): string {
  const [outcome] = store.run(roomSteps, [{ do: verb, prefix: "room/", visitor, policy }]);
  const reply = unwrapStep(outcome);
  if (reply.is === "inside") return `inside ${reply.until}`;
  return reply.is === "waiting" ? `waiting ${reply.position}` : reply.is;
}

test("[WAI-1] [WAI-2] [WAI-3] [WAI-6] [WAI-9] every reply matches the reference model, and no key is left behind", async () => {
  const action = fc.tuple(
    fc.constantFrom("enter", "enter", "leave", "wait"),
    fc.constantFrom(..."abcdefgh".split("")),
  );
  const actions = fc.array(action, { maxLength: 120, size: "max" });
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 5 }), actions, (capacity, plan) => {
      const store = new ProcedureStore();
      const model = new Model(capacity, store.now);
      for (const [verb, visitor] of plan) {
        if (verb === "wait") model.passSecond();
        else
          assert.equal(step(store, verb, visitor, { ...POLICY, capacity }), model[verb](visitor));
        store.tick(verb === "wait" ? 1_000 : 0);
      }
      for (let second = 0; second < 10; second++) store.tick(1_000);
      assert.deepEqual([...store.kvs.keys()], []);
    }),
    { numRuns: isLong ? 5_000 : 100 },
  );
});

test("[WAI-10] visitors keep their places during a backend outage, even if it is already their turn to enter", () => {
  const store = new ProcedureStore();
  const policy = { ...POLICY, admit: "100/s", perDay: 8_640_000, capacity: 40 };
  const crowd = Array.from({ length: 120 }, (_, i) => `${i}`);
  for (const each of crowd) step(store, "enter", each, policy);
  for (const each of crowd.slice(0, 20)) step(store, "leave", each, policy);
  // Simulate a one-hour outage. When it begins, 20 visitors are inside, and 20 more may enter but
  // have not done so yet.
  for (const ms of [1, 1, 3_600_000, 1, 1, 1, 1, 1_000, 1_000]) store.tick(ms);
  for (let i = 119; i >= 40; i--)
    assert.equal(
      step(store, "enter", `${i}`, policy),
      i < 80 ? `inside ${store.now + policy.stayMs}` : `waiting ${i - 79}`,
    );
});

/** Returns a room with an empty line, in which a place is reserved for Bob for 6 s. */
function reservedForBob(policy: Policy): ProcedureStore {
  const store = new ProcedureStore();
  for (const each of ["ann", "bob"]) step(store, "enter", each, policy);
  step(store, "leave", "ann", policy);
  store.tick(1);
  return store;
}

test("[WAI-10] a reserved place outlasts an outage while the line is empty", () => {
  const policy = { ...POLICY, capacity: 1 };
  const store = reservedForBob(policy);
  store.tick(6_500);
  assert.equal(step(store, "enter", "cid", policy), "waiting 1");
  assert.match(step(store, "enter", "bob", policy), /^inside/);
});

test("[WAI-10] leave frees a reserved place as the first call after an outage", () => {
  const policy = { ...POLICY, capacity: 1 };
  const store = reservedForBob(policy);
  store.now += 60_000;
  assert.equal(step(store, "leave", "bob", policy), "left");
  assert.match(step(store, "enter", "cid", policy), /^inside/);
});
