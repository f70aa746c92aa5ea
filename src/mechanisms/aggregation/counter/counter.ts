/**
 * The counter: one exact number for all processes, with bounds if wanted.
 *
 * - An `add` counts once, however often it had to be sent. If nobody can know whether it counted, it throws an indefinite
 *   error and is never repeated by itself.
 * - The bounds are those of the call: a new release brings its own.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { requireKnownOptions, shownValue } from "../../../contract/call-options.ts";
import { changes } from "../../kit/follow.ts";
import type { Name } from "../../kit/name.ts";
import type { Kind, Refused } from "../../kit/object.ts";
import { objectOf } from "../../kit/object.ts";
import { add, counterState } from "./procedures.ts";

export const COUNTER: Kind = { name: "counter", requires: { consistency: "linearizable" } };

export interface CounterOptions {
  /** The value does not fall below it. */
  readonly min?: number | undefined;
  /** The value does not rise above it. */
  readonly max?: number | undefined;
}

export type Counted =
  | { readonly ok: true; readonly value: number }
  /** The bound that it would have passed. Nothing was added; `value` is what it still is. */
  | (Refused<"max" | "min"> & { readonly value: number });

export interface CounterExplanation extends CounterOptions {
  readonly object: string;
  readonly value: number;
}

export interface CounterChange {
  readonly revision: number;
  readonly value: number;
}

export interface CounterHandle {
  readonly name: string;
  /**
   * Adds `by`, a whole number that may be negative: all of it or nothing. Cost: 1 round trip and flush, shared by all
   * callers of this process.
   * Errors: TIMEOUT, UNAVAILABLE: if indefinite, it may have counted.
   */
  add(by: number, options?: CallOptions): Promise<Counted>;
  get(options?: CallOptions): Promise<number>;
  /** Sets it to 0; returns the value that it had, so that no `add` in between is missed. */
  reset(options?: CallOptions): Promise<number>;
  /** The value now and at each change. */
  watch(options?: CallOptions): AsyncGenerator<CounterChange, void>;
  explain(options?: CallOptions): Promise<CounterExplanation>;
}

/** The counter called `name`; it begins at 0. No I/O. Throws INVALID for a name or bounds that cannot be used. */
export function counter(on: OnCommitment, name: Name, options?: CounterOptions): CounterHandle {
  const { min, max } = options ?? {};
  const object = objectOf(on, COUNTER, name);
  requireKnownOptions(object.object, options ?? {}, { min: true, max: true });
  const whole = (what: string, given: unknown): void => {
    if (Number.isSafeInteger(given)) return;
    throw object.invalid(`${what} is ${shownValue(given)}`, "Give a whole number.");
  };
  const bounds = { min: min ?? Number.MIN_SAFE_INTEGER, max: max ?? Number.MAX_SAFE_INTEGER };
  whole("min", bounds.min);
  whole("max", bounds.max);
  if (bounds.min > bounds.max)
    throw object.invalid(`min ${bounds.min} is above max ${bounds.max}`, "Give min up to max.");
  const key = object.key("value");
  const valueOf = (kv: KeyValue | undefined): number =>
    kv === undefined ? 0 : counterState.decode(kv).value;
  const get = async (options?: CallOptions): Promise<number> =>
    valueOf((await object.read(key, options)).kv);
  return {
    name: object.name,
    get,
    add: async (by, options) => {
      whole("the number to add", by);
      const { refused, value } = await object.step(add, { key, by, ...bounds }, options);
      if (refused === undefined) return { ok: true, value };
      const why = `is ${value}; adding ${by} would pass ${refused} ${bounds[refused]}`;
      return { ok: false, reason: refused, why, value };
    },
    reset: async (options) => (await object.step(add, { key, ...bounds }, options)).before,
    watch: (options) =>
      changes(object, key, options, ({ kv, revision }) => ({ revision, value: valueOf(kv) })),
    explain: async (options) => ({ object: object.object, value: await get(options), min, max }),
  };
}
