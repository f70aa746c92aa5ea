/**
 * An observed-remove set without tombstones. Each `add` makes an entry with a new dot, and `delete`
 * removes the entries that this replica has.
 *
 * Invariant: an element is present if and only if it has an `add` that no `delete` has seen.
 *
 * Source: Bieniusa et al., "An Optimized Conflict-free Replicated Set" (2012).
 */
import type { JsonOf } from "../../contract/json-data.ts";
import { restore, store } from "../stored.ts";
import { requireSameType, type Crdt, type Replica } from "./crdt.ts";
import { DotStore, type Content, type Entry } from "./dot-store.ts";
import { toJson } from "./json.ts";
import { ShownAsValue } from "./shown.ts";

const OBJECT = "orSet";

/**
 * A set of JSON data, in which an `add` wins over a concurrent `delete`. Elements are equal if
 * their JSON is equal, whatever the order of their fields.
 */
export class OrSet<T = unknown> extends ShownAsValue implements Crdt<JsonOf<T>[]> {
  readonly #replica: Replica | undefined;
  #store = new DotStore(OBJECT);

  constructor(replica?: Replica) {
    super();
    this.#replica = replica;
  }

  static fromBytes<T = unknown>(bytes: Uint8Array, replica?: Replica): OrSet<T> {
    const set = new OrSet<T>(replica);
    restore(OBJECT, bytes, (body) => set.#store.read(body));
    return set;
  }

  /** Gives anti-entropy the state, so that it can send only what another replica lacks. */
  static storeOf(set: OrSet): DotStore {
    return set.#store;
  }

  /** The elements, sorted by their JSON text. */
  get value(): JsonOf<T>[] {
    return this.#store.values("");
  }

  get size(): number {
    return this.#store.countValues("");
  }

  has(element: T): boolean {
    return this.#store.entries("", toJson(OBJECT, element)).length > 0;
  }

  /** Adds `element`, and returns the delta. It is a change even if the element is present. */
  add(element: T): OrSet<T> {
    const json = toJson(OBJECT, element);
    return this.#replace(this.#store.entries("", json), { key: "", json, number: 0 });
  }

  /** Undoes each `add` of `element` that this replica has seen, and returns the delta. */
  delete(element: T): OrSet<T> {
    return this.#replace(this.#store.entries("", toJson(OBJECT, element)));
  }

  /** Deletes every element that this replica has, and returns the delta. */
  clear(): OrSet<T> {
    return this.#replace(this.#store.entries(""));
  }

  merge(other: OrSet<T>): boolean {
    requireSameType(OBJECT, other, other instanceof OrSet);
    return this.#store.merge(other.#store);
  }

  toBytes(): Uint8Array {
    return store(OBJECT, (body) => this.#store.write(body));
  }

  #replace(removed: readonly Entry[], added?: Content): OrSet<T> {
    const delta = new OrSet<T>();
    delta.#store = this.#store.replace(this.#replica, removed, added);
    return delta;
  }
}
