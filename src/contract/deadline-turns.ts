/**
 * The deadlines that are due, in the order in which to fire them. Namespaces take turns, and so do
 * the namespaces within each. The leader and the clients' deadline pollers both use it.
 *
 * Invariants:
 * - I1 The deadlines of one namespace fire in the order in which they were added.
 * - I2 A namespace cannot get more turns by creating namespaces within itself.
 * - I3 After an expensive deadline, a namespace misses turns in proportion to the cost.
 */
import { must } from "../base/assert.ts";
import type { Bytes } from "../base/bytes.ts";
import { namespacesOf } from "./deadline.ts";

/** A deadline up to this cost takes one turn. */
const TURN_STEPS = 10_000;
/** Beyond this, a new namespace shares the turns of the one around it. That bounds the memory. */
const GROUPS_MAX = 10_000;

/** A namespace, or its own deadlines. The members are in the order of their turns. */
class Group {
  readonly name: string;
  readonly parent: Group | undefined;
  /** A member without a group is a deadline. */
  readonly members = new Map<string, Group | undefined>();
  /** A new iterator would have to skip all deleted entries. This one has passed only such entries. */
  readonly #names = this.members.keys();
  turnsToMiss = 0;

  constructor(name: string, parent: Group | undefined) {
    this.name = name;
    this.parent = parent;
    parent?.members.set(name, this);
  }

  /** Returns the deadline whose turn it is. There must be one. */
  next(): Bytes {
    for (;;) {
      const name = must(this.#names.next().value, "a group has members");
      const member = this.members.get(name);
      if (member === undefined) return name as Bytes;
      this.members.delete(name);
      this.members.set(name, member);
      if (member.turnsToMiss === 0) return member.next();
      member.turnsToMiss--;
    }
  }
}

export class DeadlineTurns {
  readonly #root = new Group("", undefined);
  readonly #groupOf = new Map<Bytes, Group>();
  #groups = 0;

  get isEmpty(): boolean {
    return this.#groupOf.size === 0;
  }

  add(key: Bytes): void {
    if (this.#groupOf.has(key)) return;
    let group = this.#root;
    for (const name of pathOf(key)) {
      const member = group.members.get(name);
      if (member === undefined && this.#groups === GROUPS_MAX) break;
      if (member === undefined) this.#groups++;
      group = member ?? new Group(name, group);
    }
    group.members.set(key, undefined);
    this.#groupOf.set(key, group);
  }

  delete(key: Bytes): void {
    let group = this.#groupOf.get(key);
    this.#groupOf.delete(key);
    group?.members.delete(key);
    for (; group?.parent !== undefined && group.members.size === 0; group = group.parent) {
      group.parent.members.delete(group.name);
      this.#groups--;
    }
  }

  /** Removes and returns the deadline whose turn it is. */
  take(): Bytes | undefined {
    const key = this.isEmpty ? undefined : this.#root.next();
    if (key !== undefined) this.delete(key);
    return key;
  }

  /** Records that the deadline `key` took `steps`. */
  charge(key: Bytes, steps: number): void {
    let group: Group | undefined = this.#root;
    for (const name of steps < TURN_STEPS ? [] : pathOf(key)) {
      group = group?.members.get(name);
      if (group !== undefined) group.turnsToMiss = Math.floor(steps / TURN_STEPS);
    }
  }
}

/** The empty name stands for a namespace's own deadlines. */
function pathOf(key: Bytes): readonly string[] {
  return [...namespacesOf(key), ""];
}
