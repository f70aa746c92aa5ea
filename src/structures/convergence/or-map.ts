/**
 * An observed-remove map whose values are CRDTs. All values share the context of the map, so a
 * deleted key leaves nothing behind, and the delta of a change to one value has only that change.
 *
 * Invariants:
 * - I1 A key is present if and only if it has an entry.
 * - I2 Deleting a key removes the entries that this replica has. Concurrent changes remain.
 *
 * Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), ORMap.
 */
import { oneOf } from "../../base/codec.ts";
import { invalid } from "../arguments.ts";
import { restore, store } from "../stored.ts";
import { isWellFormed, requireSameType, type Crdt, type Replica } from "./crdt.ts";
import { DotStore, type Content, type Entry } from "./dot-store.ts";
import { FIELDS, type MapFields, type MapFieldType } from "./map-fields.ts";
import { ShownAsValue } from "./shown.ts";

const OBJECT = "orMap";
/** Add new types only at the end, because serialised data refers to a type by its index. */
const TYPES: readonly MapFieldType[] = ["pnCounter", "lwwRegister", "mvRegister", "orSet"];
const typeCodec = oneOf(TYPES);

/** What a map has under a key that is present. */
export type MapValue<Type extends MapFieldType, T> = Exclude<
  MapFields<T, unknown>[Type]["value"],
  undefined
>;

/**
 * A map from strings to counters, registers or sets. A change wins over a concurrent deletion of
 * its key. `T` is the type of a register's value or of a set's elements.
 */
export class OrMap<Type extends MapFieldType = MapFieldType, T = unknown>
  extends ShownAsValue
  implements Crdt<Record<string, MapValue<Type, T>>>
{
  /** The type of all values. Only maps with the same type can be merged. */
  readonly of: Type;
  readonly #replica: Replica | undefined;
  #store = new DotStore(OBJECT);

  constructor(of: Type, replica?: Replica) {
    super();
    if (!TYPES.includes(of))
      throw invalid(OBJECT, "the type of the values", of, `one of ${TYPES.join(", ")}`);
    this.of = of;
    this.#replica = replica;
  }

  static fromBytes<Type extends MapFieldType = MapFieldType, T = unknown>(
    bytes: Uint8Array,
    replica?: Replica,
  ): OrMap<Type, T> {
    return restore(OBJECT, bytes, (body) => {
      const map = new OrMap<Type, T>(typeCodec.decode(body) as Type, replica);
      map.#store.read(body);
      return map;
    });
  }

  /** Gives anti-entropy the state, so that it can send only what another replica lacks. */
  static storeOf(map: OrMap): DotStore {
    return map.#store;
  }

  get value(): Record<string, MapValue<Type, T>> {
    const keys = [...this.#store.keys.keys()].sort();
    return Object.fromEntries(keys.map((key) => [key, this.at(key).value as MapValue<Type, T>]));
  }

  get size(): number {
    return this.#store.keys.size;
  }

  has(key: string): boolean {
    return this.#store.keys.has(requireKey(key));
  }

  get(key: string): MapValue<Type, T> | undefined {
    return this.has(key) ? (this.at(key).value as MapValue<Type, T>) : undefined;
  }

  /**
   * Returns the counter, register or set under `key`. Its mutators return a delta of the map. The
   * first change creates the key, and a set's key goes with its last element.
   */
  at(key: string): MapFields<T, OrMap<Type, T>>[Type] {
    requireKey(key);
    return FIELDS[this.of]<T, OrMap<Type, T>>({
      writer: this.#replica,
      values: () => this.#store.values(key),
      entries: (json) => this.#store.entries(key, json),
      replace: (removed, added) => this.#replace(removed, added && { key, ...added }),
    });
  }

  /** Undoes the changes under `key` that this replica has seen, and returns the delta. */
  delete(key: string): OrMap<Type, T> {
    return this.#replace(this.#store.entries(requireKey(key)));
  }

  merge(other: OrMap<Type, T>): boolean {
    requireSameType(OBJECT, other, other instanceof OrMap);
    if (other.of !== this.of)
      throw invalid(OBJECT, "the type of the other map's values", other.of, `a map of ${this.of}`);
    return this.#store.merge(other.#store);
  }

  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      typeCodec.encode(body, this.of);
      this.#store.write(body);
    });
  }

  #replace(removed: readonly Entry[], added?: Content): OrMap<Type, T> {
    const delta = new OrMap<Type, T>(this.of);
    delta.#store = this.#store.replace(this.#replica, removed, added);
    return delta;
  }
}

function requireKey(key: string): string {
  if (typeof key === "string" && isWellFormed(key)) return key;
  throw invalid(OBJECT, "key", key, "a string without half a surrogate pair");
}
