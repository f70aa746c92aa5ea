/**
 * The aggregates of windows. All of them can merge, because a window consists of slices.
 *
 * Invariants:
 * - I1 `read` runs the user's function and checks its value. It has no access to a window's state,
 *   so an event that it refuses changes nothing.
 * - I2 `merge` may change its first state. It neither changes nor keeps the second.
 */
import { fromBase64, toBase64 } from "../../../base/base64.ts";
import { EMPTY, fromArray, toArray } from "../../../base/bytes.ts";
import { crc32c } from "../../../base/crc32c.ts";
import {
  formatValue,
  requireCallback,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import { type JsonOf, toJsonData } from "../../../contract/json-data.ts";
import { ddSketch, type DdSketchOptions } from "../../../structures/aggregation/dd-sketch.ts";
import {
  hyperLogLog,
  type HyperLogLogOptions,
} from "../../../structures/aggregation/hyper-log-log.ts";
import { topK, type TopKEntry, type TopKOptions } from "../../../structures/aggregation/top-k.ts";
import { invalid, requireInteger, requireNumber } from "../../../structures/arguments.ts";
import type { Key } from "../../../structures/hash.ts";

/** Reduces payloads of type `T` to a result of type `R`. Create one with `Aggregates`. */
export interface Aggregate<T, R, State = unknown, Value = unknown> {
  /** Identifies the form of the state. Stored state is used only under the same name. */
  readonly name: string;
  readonly read: (payload: T) => Value;
  create(): State;
  add(state: State, value: Value): State;
  merge(state: State, later: State): State;
  result(state: State): R;
  /** Returns the state as JSON data. */
  encode(state: State): unknown;
  decode(stored: unknown): State;
}

/** An aggregate of your own. Its state `S` must be JSON data. */
export interface CustomAggregate<T, S, R> {
  /** Returns the state for one event. */
  readonly of: (payload: T) => S;
  /** Combines two states, and may change them. Events arrive in any order and any grouping. */
  readonly merge: (a: S, b: S) => S;
  /** Returns the result of a window. Default: its state. */
  readonly result?: ((state: S) => R) | undefined;
}

/** A sketch of `quorate/structures` that takes values of type `V`. */
export interface Sketch<V> {
  add(value: V): unknown;
  merge(other: never): unknown;
  toBytes(): Uint8Array;
}

/** The function that creates a sketch, such as `countMinSketch`. */
export interface SketchType<S, Options> {
  (options?: Options): S;
  fromBytes(bytes: Uint8Array): S;
}

export type NumberOf<T> = (payload: T) => number;

/** The aggregates for payloads of type `T`. Numbers must be between −1e100 and 1e100. */
export interface Aggregates<T> {
  count(this: void): Aggregate<T, number>;
  sum(this: void, of: NumberOf<T>): Aggregate<T, number>;
  min(this: void, of: NumberOf<T>): Aggregate<T, number>;
  max(this: void, of: NumberOf<T>): Aggregate<T, number>;
  mean(this: void, of: NumberOf<T>): Aggregate<T, number>;
  /** Estimates the number of distinct values, with HyperLogLog. */
  distinct(this: void, of: (payload: T) => Key, options?: HyperLogLogOptions): Aggregate<T, number>;
  /** Estimates a quantile from 0 to 1, such as 0.99, with DDSketch. */
  quantile(this: void, q: number, of: NumberOf<T>, options?: DdSketchOptions): Aggregate<T, number>;
  /** Finds the `k` most frequent values, with Space-Saving. */
  top(
    this: void,
    k: number,
    of: (payload: T) => string,
    options?: TopKOptions,
  ): Aggregate<T, TopKEntry[]>;
  /** Returns a whole sketch in base64, so that a reader can query it or merge several windows. */
  sketch<V, Options>(
    this: void,
    type: SketchType<Sketch<V>, Options>,
    of: (payload: T) => NoInfer<V>,
    options?: Options,
  ): Aggregate<T, string>;
  /** Change `name` whenever the form of the state changes. */
  custom<S, R>(
    this: void,
    name: string,
    parts: Required<CustomAggregate<T, S, R>>,
  ): Aggregate<T, JsonOf<R>>;
  custom<S>(this: void, name: string, parts: CustomAggregate<T, S, S>): Aggregate<T, JsonOf<S>>;
}

const OBJECT = "aggregate";
/** No sum of such numbers reaches Infinity, which JSON cannot store. */
const MAGNITUDE_MAX = 1e100;
const CHECKSUM_BYTES = 4;

export function aggregatesOf<T>(): Aggregates<T> {
  return {
    count: () => numeric("count", one, 0, plus),
    sum: (of) => numeric("sum", of, 0, plus),
    min: (of) => numeric("min", of, Infinity, Math.min),
    max: (of) => numeric("max", of, -Infinity, Math.max),
    mean: (of) => {
      const parts = combine([numeric("sum", of, 0, plus), numeric("count", one, 0, plus)]);
      const result = (state: unknown[]): number => Number(state[0]) / Number(state[1]);
      return { ...parts, name: "mean", result };
    },
    distinct: (of, options) => sketched("distinct", hyperLogLog, options, of, (s) => s.count()),
    quantile: (q, of, options) => {
      requireNumber(OBJECT, "q", q, 0, 1);
      return sketched("quantile", ddSketch, options, of, (s) => s.quantile(q) ?? 0);
    },
    top: (k, of, options) => {
      requireInteger(OBJECT, "k", k, 1);
      return sketched("top", topK, options, of, (s) => s.top(k));
    },
    sketch: (type, of, options) => sketched("sketch", type, options, of, encodeSketch),
    custom,
  };
}

/** Returns an aggregate that computes all of `parts`. Its states and results are lists. */
export function combine<T>(
  parts: readonly Aggregate<T, unknown>[],
): Aggregate<T, unknown[], unknown[], unknown[]> {
  return {
    name: parts.map(({ name }) => name).join(", "),
    read: (payload) => parts.map((part) => part.read(payload)),
    create: () => parts.map((part) => part.create()),
    add: (states, values) => parts.map((part, at) => part.add(states[at], values[at])),
    merge: (states, later) => parts.map((part, at) => part.merge(states[at], later[at])),
    result: (states) => parts.map((part, at) => part.result(states[at])),
    encode: (states) => parts.map((part, at) => part.encode(states[at])),
    decode: (stored) => parts.map((part, at) => part.decode((stored as unknown[])[at])),
  };
}

const one = (): number => 1;
const plus = (a: number, b: number): number => a + b;

function numeric<T>(
  name: string,
  of: NumberOf<T>,
  neutral: number,
  merge: (a: number, b: number) => number,
): Aggregate<T, number, number, number> {
  requireCallback(`${OBJECT} ${name}`, of, "(event) => event.cents");
  const check = (value: unknown, max: number): number => {
    if (typeof value === "number" && Math.abs(value) <= max) return value;
    throw new Error(`${name} cannot use ${formatValue(value)} as a number`);
  };
  return {
    name,
    read: (payload) => check(of(payload), MAGNITUDE_MAX),
    create: () => neutral,
    add: merge,
    merge,
    result: (state) => state,
    encode: (state) => state,
    decode: (stored) => check(stored, Number.MAX_VALUE),
  };
}

function sketched<T, R, V, S extends Sketch<V>, Options>(
  name: string,
  type: SketchType<S, Options>,
  options: Options | undefined,
  of: (payload: T) => V,
  result: (sketch: S) => R,
): Aggregate<T, R, S, V> {
  requireCallback(`${OBJECT} ${name}`, type, "countMinSketch");
  requireCallback(`${OBJECT} ${name}`, of, "(event) => event.user");
  // Only a sketch knows which values it takes, so `read` tries each value on this one.
  const trial = type(options);
  // An empty sketch tells its kind and its size. With its own checksum, all would hash alike.
  const form = crc32c(fromArray(trial.toBytes().subarray(0, -CHECKSUM_BYTES)));
  return {
    name: `${name} ${form.toString(16)}`,
    read: (payload) => {
      const value = of(payload);
      trial.add(value);
      return value;
    },
    create: () => type(options),
    add: (sketch, value) => (sketch.add(value), sketch),
    merge: (sketch, later) => (sketch.merge(later as never), sketch),
    result,
    encode: encodeSketch,
    decode: (stored) => type.fromBytes(toArray(fromBase64(String(stored)) ?? EMPTY)),
  };
}

function encodeSketch(sketch: Pick<Sketch<never>, "toBytes">): string {
  return toBase64(fromArray(sketch.toBytes()));
}

function custom<T, S, R>(
  name: string,
  aggregate: CustomAggregate<T, S, R>,
): Aggregate<T, JsonOf<R>, S | undefined, S> {
  if (typeof name !== "string") throw invalid(OBJECT, "the name", name, "a string");
  requireKnownOptions(`${OBJECT} ${name}`, aggregate, { of: true, merge: true, result: true });
  const { of, merge, result = (state) => state } = aggregate;
  for (const each of [of, merge, result])
    requireCallback(`${OBJECT} ${name}`, each, "merge: (a, b) => a + b");
  const copy = <V>(value: V | undefined, what: string): V => {
    const data = toJsonData(value, `the ${what} of ${name}`);
    if ("problem" in data) throw new Error(data.problem);
    if (data.value === undefined) throw new Error(`the ${what} of ${name} is undefined`);
    return data.value as V;
  };
  const add = (state: S | undefined, value: S): S => {
    const merged = state === undefined ? value : merge(state, value);
    // Undefined stands for the empty state, so it would drop the earlier events in silence.
    if (merged === undefined) throw new Error(`merge of ${name} returned undefined`);
    return merged;
  };
  return {
    name: `custom ${name}`,
    read: (payload) => copy(of(payload), "state"),
    create: () => undefined,
    add,
    merge: (state, later) => (later === undefined ? state : add(state, copy(later, "state"))),
    result: (state) => copy(result(copy(state, "state")), "result") as JsonOf<R>,
    encode: (state) => copy(state, "state"),
    decode: (stored) => stored as S,
  };
}
