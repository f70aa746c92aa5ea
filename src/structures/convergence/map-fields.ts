/**
 * The types that a map can have as values. A field keeps no state: it reads and replaces the
 * entries under its key.
 *
 * A counter has one entry for each replica, with that replica's total. An increment replaces the
 * entry. So an increment that is concurrent with the deletion of its key keeps the replica's whole
 * total. The alternative is one entry for each increment, which grows without bound.
 *
 * Source: Baquero, Almeida and Lerche, "The Problem with Embedded CRDT Counters and a Solution"
 * (2016), describes this trade-off.
 */
import type { JsonOf } from "../../contract/json-data.ts";
import { requireInteger } from "../arguments.ts";
import { requireRoom, type Replica } from "./crdt.ts";
import type { Content, Entry } from "./dot-store.ts";
import { toJson } from "./json.ts";
import { later, UNWRITTEN, valueOf, writeAfter, type Write } from "./registers.ts";

/** The field of each type. Its mutators work as those of the type, and return a `Delta`. */
export interface MapFields<T, Delta> {
  readonly pnCounter: {
    readonly value: number;
    increment(amount?: number): Delta;
    decrement(amount?: number): Delta;
  };
  readonly lwwRegister: { readonly value: JsonOf<T> | undefined; set(value: T): Delta };
  readonly mvRegister: { readonly value: JsonOf<T>[]; set(value: T): Delta };
  readonly orSet: {
    readonly value: JsonOf<T>[];
    has(element: T): boolean;
    add(element: T): Delta;
    delete(element: T): Delta;
  };
}

/** The name of a type that a map can have as values. */
export type MapFieldType = keyof MapFields<unknown, unknown>;

/** The entries under one key of a map. */
export interface Slot<Delta> {
  readonly writer: Replica | undefined;
  values<T>(): T[];
  entries(json?: string): Entry[];
  replace(removed: readonly Entry[], added?: Omit<Content, "key">): Delta;
}

const OBJECT = "orMap";

export const FIELDS: {
  readonly [Type in MapFieldType]: <T, Delta>(slot: Slot<Delta>) => MapFields<T, Delta>[Type];
} = {
  pnCounter: (slot) => {
    const add = (amount: number) => {
      const own = slot.entries().filter(({ replica }) => replica === slot.writer?.id);
      return slot.replace(own, { json: "0", number: requireRoom(OBJECT, sum(own) + amount) });
    };
    return {
      get value() {
        return sum(slot.entries());
      },
      increment: (amount = 1) => add(requireInteger(OBJECT, "amount", amount, 0)),
      decrement: (amount = 1) => add(-requireInteger(OBJECT, "amount", amount, 0)),
    };
  },
  lwwRegister: <T, Delta>(slot: Slot<Delta>) => {
    const last = () => slot.entries().reduce<Write>(later, UNWRITTEN);
    return {
      get value() {
        return valueOf<JsonOf<T>>(last());
      },
      set: (value: T) =>
        slot.replace(slot.entries(), writeAfter(OBJECT, slot.writer, last(), value)),
    };
  },
  mvRegister: <T, Delta>(slot: Slot<Delta>) => ({
    get value() {
      return slot.values<JsonOf<T>>();
    },
    set: (value: T) => slot.replace(slot.entries(), { json: toJson(OBJECT, value), number: 0 }),
  }),
  orSet: <T, Delta>(slot: Slot<Delta>) => ({
    get value() {
      return slot.values<JsonOf<T>>();
    },
    has: (element: T) => slot.entries(toJson(OBJECT, element)).length > 0,
    add: (element: T) => {
      const json = toJson(OBJECT, element);
      return slot.replace(slot.entries(json), { json, number: 0 });
    },
    delete: (element: T) => slot.replace(slot.entries(toJson(OBJECT, element))),
  }),
};

/** Adds the newest total of each replica. An older total remains while a delta is missing. */
function sum(entries: readonly Entry[]): number {
  const ascending = entries.toSorted((a, b) => a.counter - b.counter);
  const totals = new Map(ascending.map(({ replica, number }) => [replica, BigInt(number)]));
  return Number([...totals.values()].reduce((all, total) => all + total, 0n));
}
