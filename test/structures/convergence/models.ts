/**
 * Reference models of the CRDTs. A model keeps every update for ever, and computes a value from the
 * updates that one replica knows. It has no dots, contexts, ranges or indexes.
 */
import assert from "node:assert/strict";
import type { Prng } from "../../../src/base/prng.ts";
import type { MapFieldType, OrMap } from "../../../src/sdk/structures/index.ts";

export interface Update {
  readonly replica: string;
  /** The position of the update in the whole run. */
  readonly order: number;
  readonly key?: string;
  /** Set if the update writes or adds a value. */
  readonly value?: string;
  readonly number?: number;
  /** What the update undoes. Its replica had seen these. */
  readonly undoes?: readonly (Update | Letter)[];
  readonly letters?: readonly Letter[];
}

interface Letter {
  readonly text: string;
  readonly update: Pick<Update, "replica" | "order">;
  readonly parent: Letter | undefined;
  readonly isLeft: boolean;
}

/** The situation of the replica that makes an update. */
export interface Turn {
  readonly random: Prng;
  readonly known: readonly Update[];
  readonly wallMs: number;
  readonly made: Pick<Update, "replica" | "order">;
}

export interface Model<C> {
  /** Calls a random mutator. Returns its result, and the same update for the model. */
  edit(object: C, turn: Turn): [unknown, Update];
  value(known: readonly Update[]): unknown;
}

const WORDS = ["a", "b", "c"];

/** Returns the writes and additions that no known update has undone. */
function inForce(known: readonly Update[]): Update[] {
  const undone = new Set(known.flatMap(({ undoes }) => undoes ?? []));
  return known.filter((each) => each.value !== undefined && !undone.has(each));
}

const distinct = (updates: readonly Update[]) =>
  [...new Set(updates.map(({ value }) => value ?? ""))].sort();
const sum = (updates: readonly Update[]) => updates.reduce((all, u) => all + (u.number ?? 0), 0);
const newestOfEachReplica = (updates: readonly Update[]) =>
  updates.filter((a) => !updates.some((b) => b.replica === a.replica && b.order > a.order));

interface Counter {
  increment(amount: number): unknown;
  decrement?(amount: number): unknown;
}

function count(counter: Counter, random: Prng): [unknown, number] {
  const amount = random.below(4);
  return counter.decrement !== undefined && random.chance(1, 2)
    ? [counter.decrement(amount), -amount]
    : [counter.increment(amount), amount];
}

export const operationCounter: Model<Counter> = {
  edit(counter, { random, made }) {
    const [result, number] = count(counter, random);
    return [result, { ...made, number }];
  },
  value: sum,
};

/** A delta has its replica's total in one direction, so it brings the earlier amounts along. */
export const stateCounter: Model<Counter> = {
  edit(counter, { random, made, known }) {
    const [result, amount] = count(counter, random);
    const key = amount < 0 || Object.is(amount, -0) ? "down" : "up";
    const own = known.filter((each) => each.replica === made.replica && each.key === key);
    return [result, { ...made, key, number: sum(newestOfEachReplica(own)) + amount }];
  },
  value: (known) =>
    sum(["up", "down"].flatMap((key) => newestOfEachReplica(known.filter((u) => u.key === key)))),
};

const fieldCounter: Model<Counter> = {
  edit(counter, { random, made, known }) {
    const [result, amount] = count(counter, random);
    const undoes = inForce(known).filter(({ replica }) => replica === made.replica);
    const number = sum(newestOfEachReplica(undoes)) + amount;
    return [result, { ...made, value: "", number, undoes }];
  },
  value: (known) => sum(newestOfEachReplica(inForce(known))),
};

interface Register {
  set(value: string): unknown;
}

export const multiValue: Model<Register> = {
  edit(register, { random, made, known }) {
    const value = random.pick(WORDS);
    return [register.set(value), { ...made, value, undoes: inForce(known) }];
  },
  value: (known) => distinct(inForce(known)),
};

const latestTime = (updates: readonly Update[]) =>
  Math.max(0, ...updates.map((u) => u.number ?? 0));

export const lastWriter: Model<Register> = {
  edit(register, turn) {
    const [result, update] = multiValue.edit(register, turn);
    const number = Math.max(turn.wallMs * 1_000, latestTime(inForce(turn.known)) + 1);
    return [result, { ...update, number }];
  },
  value(known) {
    const writes = inForce(known);
    return distinct(writes.filter(({ number }) => number === latestTime(writes))).at(-1);
  },
};

export const set: Model<{ add(value: string): unknown; delete(value: string): unknown }> = {
  edit(object, { random, made, known }) {
    const value = random.pick(WORDS);
    const undoes = inForce(known).filter((each) => each.value === value);
    return random.chance(3, 5)
      ? [object.add(value), { ...made, value, undoes }]
      : [object.delete(value), { ...made, undoes }];
  },
  value: (known) => distinct(inForce(known)),
};

export function mapOf(type: MapFieldType): Model<OrMap> {
  const fields = { pnCounter: fieldCounter, lwwRegister: lastWriter, mvRegister: multiValue };
  const field: Model<never> = { ...fields, orSet: set }[type];
  const under = (key: string, known: readonly Update[]) => known.filter((u) => u.key === key);
  return {
    edit(map, turn) {
      const key = turn.random.pick(["x", "y"]);
      const known = under(key, turn.known);
      if (turn.random.chance(1, 4))
        return [map.delete(key), { ...turn.made, key, undoes: inForce(known) }];
      const [result, update] = field.edit(map.at(key) as never, { ...turn, known });
      return [result, { ...update, key }];
    },
    value: (known) =>
      Object.fromEntries(
        inForce(known).map(({ key = "" }) => [key, field.value(under(key, known))]),
      ),
  };
}

/** Walks the Fugue tree as the paper defines it. Returns the deleted letters too. */
function traverse(letters: readonly Letter[], parent?: Letter): Letter[] {
  const children = letters
    .filter((each) => each.parent === parent)
    .sort(({ update: a }, { update: b }) =>
      a.replica === b.replica ? a.order - b.order : a.replica < b.replica ? -1 : 1,
    );
  const subtrees = (some: Letter[]) => some.flatMap((child) => traverse(letters, child));
  return [
    ...subtrees(children.filter(({ isLeft }) => isLeft).reverse()),
    ...(parent === undefined ? [] : [parent]),
    ...subtrees(children.filter(({ isLeft }) => !isLeft)),
  ];
}

function lettersOf(known: readonly Update[]): { all: Letter[]; visible: Letter[] } {
  const all = traverse(known.flatMap(({ letters }) => letters ?? []));
  const deleted = new Set(known.flatMap(({ undoes }) => undoes ?? []));
  return { all, visible: all.filter((each) => !deleted.has(each)) };
}

export const sequence: Model<{
  readonly value: string[];
  insert(index: number, text: string): unknown;
  delete(index: number, count: number): unknown;
}> = {
  edit(object, { random, made, known }) {
    const { all, visible } = lettersOf(known);
    const index = random.below(visible.length + 1);
    if (index < visible.length && random.chance(1, 3)) {
      const undoes = visible.slice(index, index + 1 + random.below(3));
      return [object.delete(index, undoes.length), { ...made, undoes }];
    }
    const before = visible[index - 1];
    const isLeft = all.some((each) => each.parent === before && !each.isLeft);
    const parent = isLeft ? all[all.indexOf(before as Letter) + 1] : before;
    // Each letter is unique in the run, and is a surrogate pair.
    const texts = Array.from({ length: 1 + random.below(3) }, (_, at) =>
      String.fromCodePoint(0x1f600 + made.order * 3 + at),
    );
    const letters: Letter[] = [];
    for (const [at, text] of texts.entries())
      letters.push({
        text,
        update: made,
        parent: letters[at - 1] ?? parent,
        isLeft: isLeft && !at,
      });
    const expected = object.value.toSpliced(index, 0, ...texts);
    const result = object.insert(index, texts.join(""));
    assert.deepEqual(object.value, expected);
    return [result, { ...made, letters }];
  },
  value: (known) => lettersOf(known).visible.map(({ text }) => text),
};
