/**
 * Searches for one order of all operations in which every read returns the latest write. Three
 * models ask for such an order, and differ in what else it must keep: real time (linearizable), the
 * order of each process (sequential), or nothing (serializable). All three are NP-complete.
 *
 * Invariants:
 * - I1 `invalid` is exact. The search skips only orders that cannot succeed, or that have an equivalent.
 * - I2 An operation that only reads is placed as soon as it fits, because waiting cannot help.
 * - I3 A value is not overwritten while an unplaced operation must read it and none can restore it.
 * - I4 A failed position (placed operations and values) is never retried. The comparison is exact.
 * - I5 Time and memory are proportional to the steps.
 *
 * Source: Lamport (1979); Papadimitriou (1979); Gibbons and Korach, "Testing Shared Memories"
 * (1997). I3 follows Biswas and Enea, "On the Complexity of Checking Transactional Consistency"
 * (2019).
 */
import type { RegisterValue } from "../history/calls.ts";
import type { Operation } from "../history/history.ts";
import { changes, type Decision, isAnswered, pairOf, type Step, stepsOf } from "./steps.ts";

export type Keeping = "real time" | "process order" | "nothing";

/** The first search for a serial order tries only this many of the oldest unplaced transactions. */
const NEAR = 32;

/** A member of a circular list. Each list has the unplaced operations of one process, or of all. */
class Link {
  previous: Link = this;
  next: Link = this;
}
class Item extends Link {
  readonly operation: Operation;
  readonly steps: readonly Step[];
  constructor(operation: Operation, steps: readonly Step[]) {
    super();
    this.operation = operation;
    this.steps = steps;
  }
}
interface Placed {
  readonly item: Item;
  /** The earlier values of the keys that it changed. */
  readonly before: ReadonlyMap<string, RegisterValue>;
  /** The operations that remain to be tried in its place, the most promising last. */
  readonly others: Item[];
}

export function findOrder(
  operations: readonly Operation[],
  keeping: Keeping,
  stepsMax: number,
): Decision {
  if (keeping !== "nothing" || operations.length <= NEAR)
    return new Search(operations, keeping, Infinity).run(stepsMax);
  // Any operation may come next, but a real system's order is close to real time.
  const near = new Search(operations, keeping, NEAR).run(stepsMax / 2);
  if (near.result === "valid") return near;
  const { result, steps } = new Search(operations, keeping, Infinity).run(stepsMax - near.steps);
  return { result, steps: steps + near.steps };
}

class Search {
  readonly #keeping: Keeping;
  /** How many answered operations of a list are candidates for the next place. */
  readonly #reach: number;
  readonly #lists = new Map<string, Link>();
  readonly #values = new Map<string, RegisterValue>();
  /** For each key and value, the unplaced steps that must read it and those that may write it. */
  readonly #demand = new Map<string, { readers: number; writers: number }>();
  /** The keys on which I3 is off, because an append can produce any value. */
  readonly #appended = new Set<string>();
  readonly #order: Placed[] = [];
  /** The positions that failed, by the length of their order. */
  readonly #failed: (Set<string> | undefined)[] = [];
  /** The number of answered operations that are not placed. */
  #left = 0;
  #steps = 0;

  constructor(operations: readonly Operation[], keeping: Keeping, reach: number) {
    this.#keeping = keeping;
    this.#reach = reach;
    const items = operations.map((operation) => new Item(operation, stepsOf(operation)));
    const [read, anyValue] = [new Set<string>(), new Set<string>()];
    for (const step of items.flatMap(({ steps }) => steps)) {
      this.#values.set(step.key, null);
      if (step.kind === "read") read.add(pairOf(step));
      else if (step.kind !== "write") anyValue.add(step.key);
      if (step.kind === "append") this.#appended.add(step.key);
    }
    const isUseful = (step: Step): boolean =>
      changes(step) && (anyValue.has(step.key) || read.has(pairOf(step)));
    for (const item of items) {
      if (!isAnswered(item.operation) && !item.steps.some(isUseful)) continue;
      const name = keeping === "process order" ? item.operation.process : "";
      const head = this.#lists.get(name) ?? new Link();
      this.#lists.set(name, head);
      [item.previous, item.next] = [head.previous, head];
      this.#restore(item);
    }
  }

  run(stepsMax: number): Decision {
    let choices = this.#choices();
    while (this.#left > 0) {
      if (this.#steps > stepsMax) return { result: "unknown", steps: this.#steps };
      const item = choices.pop();
      if (item !== undefined) {
        if (this.#place(item, choices)) choices = this.#choices();
        continue;
      }
      (this.#failed[this.#order.length] ??= new Set()).add(this.#position());
      const last = this.#takeBack();
      if (last === undefined) return { result: "invalid", steps: this.#steps };
      choices = last.others;
    }
    return { result: "valid", steps: this.#steps };
  }

  /** Returns the operations that may come next, with the one that returned first at the end. */
  #choices(): Item[] {
    const choices: Item[] = [];
    for (const head of this.#lists.values()) {
      this.#steps++;
      let [firstReturn, reach] = [Infinity, this.#reach];
      for (let item = head.next; item instanceof Item && reach > 0; item = item.next) {
        if (item.operation.invoked > firstReturn) break;
        if (isAnswered(item.operation)) reach--;
        if (this.#keeping !== "nothing")
          firstReturn = Math.min(firstReturn, item.operation.returned);
        if (this.#effect(item) === undefined) continue;
        if (!item.steps.some(changes)) return [item];
        choices.push(item);
      }
    }
    return choices.sort((a, b) => b.operation.returned - a.operation.returned || 0);
  }

  /** Returns the values that `item` would leave, or undefined if one of its reads does not fit. */
  #effect({ steps }: Item): Map<string, RegisterValue> | undefined {
    const after = new Map<string, RegisterValue>();
    for (const { kind, key, value } of steps) {
      this.#steps++;
      const held = (after.has(key) ? after : this.#values).get(key) ?? null;
      if (kind === "write") after.set(key, value);
      else if (kind === "append") after.set(key, (held ?? "") + (value ?? ""));
      else if ((held === value) !== (kind === "read")) return undefined;
    }
    return after;
  }

  #place(item: Item, others: Item[]): boolean {
    const before = new Map<string, RegisterValue>();
    for (const [key, value] of this.#effect(item) ?? []) {
      const held = this.#values.get(key) ?? null;
      if (held !== value) before.set(key, held);
      this.#values.set(key, value);
    }
    [item.previous.next, item.next.previous] = [item.next, item.previous];
    this.#count(item, -1);
    this.#order.push({ item, before, others });
    const isHopeless =
      [...before].some(([key, value]) => this.#isLost(key, value)) ||
      this.#failed[this.#order.length]?.has(this.#position()) === true;
    if (isHopeless) this.#takeBack();
    return !isHopeless;
  }

  #takeBack(): Placed | undefined {
    const last = this.#order.pop();
    if (last === undefined) return undefined;
    for (const [key, value] of last.before) this.#values.set(key, value);
    this.#restore(last.item);
    return last;
  }

  #restore(item: Item): void {
    item.previous.next = item.next.previous = item;
    this.#count(item, 1);
  }

  #count({ operation, steps }: Item, by: 1 | -1): void {
    if (isAnswered(operation)) this.#left += by;
    for (const step of steps) {
      const pair = pairOf(step);
      const demand = this.#demand.get(pair) ?? { readers: 0, writers: 0 };
      this.#demand.set(pair, demand);
      if (step.kind === "write") demand.writers += by;
      else if (step.kind === "read" && isAnswered(operation)) demand.readers += by;
    }
  }

  #isLost(key: string, value: RegisterValue): boolean {
    const { readers = 0, writers = 0 } = this.#demand.get(pairOf({ key, value })) ?? {};
    return readers > 0 && writers === 0 && !this.#appended.has(key);
  }

  /** Describes the set of placed operations and the values of all keys. */
  #position(): string {
    const placed = Int32Array.from(this.#order, ({ item }) => item.operation.index).sort();
    const text = placed.join() + JSON.stringify([...this.#values.values()]);
    this.#steps += text.length >> 3;
    return text;
  }
}
