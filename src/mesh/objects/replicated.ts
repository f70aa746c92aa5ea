/** The handle of each type of replicated object. Its methods are those of the CRDT, without deltas. */
import type { JsonOf } from "../../contract/json-data.ts";
import type { Name } from "../../mechanisms/kit/values/name.ts";
import { invalid } from "../../structures/arguments.ts";
import type { GCounter, PNCounter } from "../../structures/convergence/counters.ts";
import type { Crdt } from "../../structures/convergence/crdt.ts";
import type { MapFields, MapFieldType } from "../../structures/convergence/map-fields.ts";
import type { MapValue, OrMap } from "../../structures/convergence/or-map.ts";
import type { OrSet } from "../../structures/convergence/or-set.ts";
import type { LwwRegister, MvRegister } from "../../structures/convergence/registers.ts";
import type { Sequence } from "../../structures/convergence/sequence.ts";
import type { HasPeers } from "../peers.ts";
import { handleOf, type Access, type Replicated, type ReplicatedOptions } from "./handle.ts";

export interface ReplicatedGCounter extends Replicated<number> {
  /** Adds a whole number of at least 0. Default: 1. */
  increment(amount?: number): void;
}

export interface ReplicatedPNCounter extends ReplicatedGCounter {
  /** Subtracts a whole number of at least 0. Default: 1. */
  decrement(amount?: number): void;
}

export interface ReplicatedRegister<T, Value> extends Replicated<Value> {
  /** Replaces every value that this member has seen. */
  set(value: T): void;
}

export interface ReplicatedSet<T = unknown> extends Replicated<JsonOf<T>[]> {
  readonly size: number;
  has(element: T): boolean;
  /** Wins over a concurrent `delete`. */
  add(element: T): void;
  delete(element: T): void;
  /** Deletes the elements that this member has seen. */
  clear(): void;
}

export interface ReplicatedMap<Type extends MapFieldType, T = unknown> extends Replicated<
  Record<string, MapValue<Type, T>>
> {
  readonly size: number;
  has(key: string): boolean;
  get(key: string): MapValue<Type, T> | undefined;
  /** Returns the counter, register or set under `key`. Its first change creates the key. */
  at(key: string): MapFields<T, void>[Type];
  /** Undoes the changes under `key` that this member has seen. */
  delete(key: string): void;
}

/** A list or a text. The positions of a text count code points. */
export interface ReplicatedSequence<T = string> extends Replicated<JsonOf<T>[]> {
  readonly length: number;
  /** The items, joined into one string. */
  readonly text: string;
  insert(index: number, items: Iterable<T>): void;
  /** Deletes `count` items. Default: 1. */
  delete(index: number, count?: number): void;
}

/**
 * Returns the handle of a named object on the mesh. It does no I/O. Throws INVALID if this member
 * knows the name only with another type.
 */
export interface ReplicatedTypes {
  /** Returns a counter that only grows. */
  gCounter(on: HasPeers, name: Name, options?: ReplicatedOptions): ReplicatedGCounter;
  /** Returns a counter that grows and shrinks. */
  pnCounter(on: HasPeers, name: Name, options?: ReplicatedOptions): ReplicatedPNCounter;
  /** Returns a register in which the last write wins. */
  lwwRegister<T = unknown>(
    on: HasPeers,
    name: Name,
    options?: ReplicatedOptions,
  ): ReplicatedRegister<T, JsonOf<T> | undefined>;
  /** Returns a register that keeps all concurrent writes. */
  mvRegister<T = unknown>(
    on: HasPeers,
    name: Name,
    options?: ReplicatedOptions,
  ): ReplicatedRegister<T, JsonOf<T>[]>;
  /** Returns a set in which an addition wins over a concurrent deletion. */
  orSet<T = unknown>(on: HasPeers, name: Name, options?: ReplicatedOptions): ReplicatedSet<T>;
  /** Returns a map whose values are all of the type `of`. */
  orMap<Type extends MapFieldType, T = unknown>(
    on: HasPeers,
    name: Name,
    of: Type,
    options?: ReplicatedOptions,
  ): ReplicatedMap<Type, T>;
  /** Returns a list or text that several members can edit at once. */
  fugueSequence<T = string>(
    on: HasPeers,
    name: Name,
    options?: ReplicatedOptions,
  ): ReplicatedSequence<T>;
}

type Opening = Parameters<ReplicatedTypes["gCounter"]>;
type Fields<T> = MapFields<T, Crdt>;

/** The methods that a type has both as an object and as a value of a map. */
const FIELDS = {
  pnCounter: ({ write }: Access<Fields<unknown>["pnCounter"]>) => ({
    increment: (amount?: number) => write((counter) => counter.increment(amount)),
    decrement: (amount?: number) => write((counter) => counter.decrement(amount)),
  }),
  lwwRegister: registerOf,
  mvRegister: registerOf,
  orSet: <T>({ read, write }: Access<Fields<T>["orSet"]>) => ({
    has: (element: T) => read().has(element),
    add: (element: T) => write((set) => set.add(element), element),
    delete: (element: T) => write((set) => set.delete(element)),
  }),
};

function registerOf<T>({ write }: Access<{ set(value: T): Crdt }>): { set(value: T): void } {
  return { set: (value) => write((register) => register.set(value), value) };
}

export const replicated: ReplicatedTypes = {
  gCounter: (...opening) =>
    handleOf("gCounter", opening, ({ write }: Access<GCounter>) => ({
      increment: (amount?: number) => write((counter) => counter.increment(amount)),
    })),
  pnCounter: (...opening) =>
    handleOf("pnCounter", opening, (access: Access<PNCounter>) => FIELDS.pnCounter(access)),
  lwwRegister: <T>(...opening: Opening) =>
    handleOf("lwwRegister", opening, (access: Access<LwwRegister<T>>) => registerOf(access)),
  mvRegister: <T>(...opening: Opening) =>
    handleOf("mvRegister", opening, (access: Access<MvRegister<T>>) => registerOf(access)),
  orSet: <T>(...opening: Opening) =>
    handleOf("orSet", opening, (access: Access<OrSet<T>>) => ({
      ...FIELDS.orSet<T>(access),
      get size() {
        return access.read().size;
      },
      clear: () => access.write((set) => set.clear()),
    })),
  orMap: <Type extends MapFieldType, T>(
    on: HasPeers,
    name: Name,
    of: Type,
    options?: ReplicatedOptions,
  ) => {
    if (!Object.hasOwn(FIELDS, of))
      throw invalid(
        "orMap",
        "the type of the values",
        of,
        `one of ${Object.keys(FIELDS).join(", ")}`,
      );
    return handleOf(`orMap(${of})`, [on, name, options], (access: Access<OrMap<Type, T>>) => ({
      get size() {
        return access.read().size;
      },
      has: (key: string) => access.read().has(key),
      get: (key: string) => access.read().get(key),
      at: (key: string) => fieldOf(access, of, key),
      delete: (key: string) => access.write((map) => map.delete(key)),
    }));
  },
  fugueSequence: <T>(...opening: Opening) =>
    handleOf("fugueSequence", opening, ({ read, write }: Access<Sequence<T>>) => ({
      get length() {
        return read().length;
      },
      get text() {
        return read().text;
      },
      insert: (index: number, given: Iterable<T>) => {
        // JSON does not show how large a Set or a generator is.
        const isOpaque =
          typeof given === "object" && typeof given?.[Symbol.iterator] === "function";
        const items = isOpaque ? [...given] : given;
        write((list) => list.insert(index, items), items);
      },
      delete: (index: number, count?: number) => write((list) => list.delete(index, count)),
    })),
};

function fieldOf<Type extends MapFieldType, T>(
  map: Access<OrMap<Type, T>>,
  of: Type,
  key: string,
): MapFields<T, void>[Type] {
  const read = (): MapFields<T, Crdt>[Type] => map.read().at(key);
  const access: Access<MapFields<T, Crdt>[Type]> = {
    read,
    write: (mutate, ...values) => map.write((state) => mutate(state.at(key)), key, ...values),
  };
  // The compiler cannot see that `of` selects the same type on both sides.
  const methods = FIELDS[of](access as never);
  return Object.defineProperty(methods, "value", {
    enumerable: true,
    get: () => read().value,
  }) as never;
}
