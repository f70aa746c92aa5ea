/** Compares the assignor with a search of all assignments, and the procedure with its invariants. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { assign, type Candidate } from "../../../../src/mechanisms/assignment/group/assignor.ts";
import { memberKey, rosterOf } from "../../../../src/mechanisms/assignment/group/members.ts";
import { step } from "../../../../src/mechanisms/assignment/group/procedures.ts";
import { holdsOf, type MemberStep } from "../../../../src/mechanisms/assignment/group/step.ts";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { fc } from "../../../support/properties.ts";

interface Place {
  readonly weight: number;
  readonly zone?: string | undefined;
}

const place = fc.record({
  weight: fc.integer({ min: 1, max: 5 }),
  zone: fc.constantFrom(undefined, "x", "y"),
});
const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);

/** Reports whether each member and each zone has its share by weight, rounded up or down. */
function isBalanced(places: readonly Place[], sizes: readonly number[]): boolean {
  const perWeight = sum(sizes) / sum(places.map(({ weight }) => weight));
  const fits = (isIn: (each: Place, at: number) => boolean): boolean => {
    const excess = places.map((each, at) =>
      isIn(each, at) ? (sizes[at] ?? 0) - each.weight * perWeight : 0,
    );
    return Math.abs(sum(excess)) < 1 - 1e-9;
  };
  return places.every(({ zone }, at) => fits((_, i) => i === at) && fits((o) => o.zone === zone));
}

/** Yields every way to write `total` as a sum of `parts` numbers. */
function* splits(total: number, parts: number): Generator<number[]> {
  if (parts === 1) return yield [total];
  for (let first = 0; first <= total; first++)
    for (const rest of splits(total - first, parts - 1)) yield [first, ...rest];
}

/** The reference model: how many held units the best balanced assignment takes from their holders. */
function fewestMoves(places: readonly Place[], held: readonly number[], units: number): number {
  return Math.min(
    ...[...splits(units, places.length)]
      .filter((sizes) => isBalanced(places, sizes))
      .map((sizes) => sum(held.map((count, at) => Math.max(0, count - (sizes[at] ?? 0))))),
  );
}

test("[GRP-3] the target is balanced by weight and zone, and no balanced target moves fewer partitions", async () => {
  const holders = fc.array(fc.nat(6), { maxLength: 11 });
  await fc.assert(
    fc.property(fc.array(place, { minLength: 1, maxLength: 5 }), holders, (places, holderOf) => {
      const units = holderOf.map((_, unit) => String(unit));
      const members = places.map((each, at): Candidate => {
        const own = units.filter((_, unit) => holderOf[unit] === at);
        return {
          ...each,
          id: String(at),
          holds: own.map((unit) => ({ unit, token: 1, since: 0 })),
        };
      });
      const target = assign(units, members);
      assert.deepEqual([...target.keys()].toSorted(), units.toSorted());
      const sizes = members.map(({ id }) => [...target.values()].filter((to) => to === id).length);
      assert.ok(isBalanced(places, sizes), sizes.join());
      const moved = members.flatMap(({ id, holds }) =>
        holds.filter((h) => target.get(h.unit) !== id),
      );
      const held = members.map(({ holds }) => holds.length);
      assert.equal(moved.length, fewestMoves(places, held, units.length));
    }),
    { numRuns: 150 * EFFORT_FACTOR },
  );
});

const PREFIX = "group/g/";
const IDS = ["0", "1", "2", "3"];

/** Members that take steps in any order. The model is the list of all ownerships. */
class Members {
  readonly store = new ProcedureStore();
  readonly sent: MemberStep[] = [];
  readonly #latest = new Map<string, { readonly id: string; readonly token: number }>();
  revocations = 0;

  get all() {
    return rosterOf(PREFIX, this.store.kvs.values()).members;
  }

  /** Takes a step that releases some of the member's revoked units. */
  step(id: string, intent: MemberStep["intent"], mask: number, profile?: MemberStep["profile"]) {
    const { holds = [] } = this.all.find((each) => each.id === id) ?? {};
    const ended = holds
      .filter(({ revokedAt }, at) => revokedAt !== undefined && ((mask >> at) & 1) === 1)
      .map(({ unit, token }) => [unit, token] as const);
    this.send({ prefix: PREFIX, id, lease: "1", intent, profile, ended });
  }

  send(args: MemberStep): void {
    const before = this.all;
    this.sent.push(args);
    const told = holdsOf(this.store.run(step, args));
    const after = this.all;
    const { holds: stored = [] } = after.find(({ id }) => id === args.id) ?? {};
    assert.equal(JSON.stringify(told), JSON.stringify(stored));
    const units = after.flatMap(({ holds }) => holds.map(({ unit }) => unit));
    assert.equal(new Set(units).size, units.length, "a partition has two owners");
    const counts = after.flatMap(({ holds, partitions }) => (holds.length > 0 ? partitions : []));
    assert.ok(new Set(counts).size <= 1, "partitions of two counts are held at once");
    for (const { unit, token } of told) {
      const latest = this.#latest.get(unit);
      if (latest?.id !== args.id || latest.token !== token) assert.ok(token > (latest?.token ?? 0));
      this.#latest.set(unit, { id: args.id, token });
    }
    for (const hold of before.find(({ id }) => id === args.id)?.holds ?? []) {
      const kept = told.find(({ token, unit }) => token === hold.token && unit === hold.unit);
      const isNamed = args.ended.some(
        ([unit, token]) => unit === hold.unit && token === hold.token,
      );
      assert.ok(kept !== undefined || isNamed || args.intent === "leave", "it lost a partition");
      if (hold.revokedAt === undefined && kept?.revokedAt !== undefined) this.revocations++;
    }
  }

  /** Takes steps, first in the given order, until no step writes. */
  settle(order: readonly (readonly [string, number])[]): void {
    for (const [id, mask] of order) this.step(id, "stay", mask);
    for (let round = 0, revision = 0; revision !== this.store.revision; round++) {
      assert.ok(round < 8, "the members do not come to rest");
      ({ revision } = this.store);
      for (const id of IDS) this.step(id, "stay", -1);
    }
  }
}

test("[GRP-1] [GRP-2] [GRP-3] [GRP-10] [GRP-15] steps in any order, also repeated ones, keep one owner and end at the balance with the fewest moves", async () => {
  const [id, mask] = [fc.constantFrom(...IDS), fc.nat(4_095)];
  const action = fc.record({
    is: fc.constantFrom("join", "join", "join", "stay", "stay", "drain", "leave", "die", "repeat"),
    id,
    mask,
    place,
    partitions: fc.constantFrom(7, 7, 7, 7, 10),
  });
  const orders = fc.array(fc.tuple(id, mask));
  await fc.assert(
    fc.property(fc.array(action, { size: "medium" }), orders, (actions, order) => {
      const members = new Members();
      for (const { is, id, mask, place, partitions } of actions) {
        const again = members.sent[mask % members.sent.length];
        if (is === "die") members.store.kvs.delete(memberKey(PREFIX, id));
        else if (is !== "repeat")
          members.step(id, is, mask, { ...place, who: id, drainMs: 1, partitions });
        else if (again !== undefined) members.send(again);
      }
      const staying = members.all.filter(({ isLeaving }) => isLeaving !== true);
      const partitions = staying.at(-1)?.partitions ?? 0;
      const takers = staying.filter((each) => each.partitions === partitions);
      const unrevoked = members.all.flatMap(({ holds }) => holds.filter((h) => !h.revokedAt));
      const held = takers.map(({ holds }) => holds.filter((h) => !h.revokedAt).length);
      members.revocations = 0;
      members.settle(order);
      const sizes = takers.map(
        (each) => members.all.find((m) => m.id === each.id)?.holds.length ?? 0,
      );
      assert.equal(members.all.flatMap(({ holds }) => holds).length, partitions);
      if (takers.length === 0) return;
      assert.ok(sum(sizes) === partitions && isBalanced(takers, sizes), sizes.join());
      const needed = unrevoked.length - sum(held) + fewestMoves(takers, held, partitions);
      assert.equal(members.revocations, needed);
    }),
    { numRuns: 100 * EFFORT_FACTOR },
  );
});
