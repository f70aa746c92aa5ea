/**
 * Counter: an exact integer that all processes share, with optional bounds.
 *
 * - An `add` counts once, even if the request is resent. If the outcome is unknown, `add` throws an
 *   indefinite error and does not retry.
 * - The bounds are sent with each call and are not stored, so a new deployment can change them.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import { type Explanation, explanationOf } from "../../kit/methods/explanation.ts";
import { watchKey } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import { objectOf, type Kind, type Refused } from "../../kit/object/object.ts";
import { add, counterState } from "./procedures.ts";

export const COUNTER: Kind = { name: "counter", requires: { consistency: "linearizable" } };

export interface CounterOptions {
  /** Lower bound of the value, inclusive. Default: no bound. */
  readonly min?: number | undefined;
  /** Upper bound of the value, inclusive. Default: no bound. */
  readonly max?: number | undefined;
}

export type Counted =
  | { readonly ok: true; readonly value: number }
  /** Nothing was added. `reason` is the violated bound, and `value` is the unchanged value. */
  | (Refused<"max" | "min"> & { readonly value: number });

export interface CounterExplanation extends Explanation<"counter">, CounterOptions {
  readonly value: number;
}

export interface CounterChange {
  readonly revision: number;
  readonly value: number;
}

export interface CounterHandle {
  readonly name: string;
  /**
   * Atomically adds the integer `by`, which may be negative.
   *
   * Cost: 1 round trip and flush, shared by all callers in this process.
   *
   * Errors: TIMEOUT, UNAVAILABLE. If the error is indefinite, the addition may have been applied.
   */
  add(by: number, options?: CallOptions): Promise<Counted>;
  /** Returns the value. A new counter is 0. */
  get(options?: CallOptions): Promise<number>;
  /** Atomically sets the counter to 0 and returns the previous value. */
  reset(options?: CallOptions): Promise<number>;
  /** Yields the current value and then every change. */
  watch(options?: CallOptions): AsyncGenerator<CounterChange, void>;
  /** Describes the value. Cost: one round trip. */
  explain(options?: CallOptions): Promise<CounterExplanation>;
}

/**
 * Returns the counter called `name`. A new counter starts at 0. Does no I/O. Throws INVALID if the
 * name or the bounds are invalid.
 */
export function counter(on: OnCommitment, name: Name, options?: CounterOptions): CounterHandle {
  const { min, max } = options ?? {};
  const object = objectOf(on, COUNTER, name);
  requireKnownOptions(object.object, options ?? {}, { min: true, max: true });
  const requireInteger = (what: string, given: unknown): void => {
    if (Number.isSafeInteger(given)) return;
    throw object.invalidValue(what, given, "Give a whole number.");
  };
  const bounds = { min: min ?? Number.MIN_SAFE_INTEGER, max: max ?? Number.MAX_SAFE_INTEGER };
  requireInteger("min", bounds.min);
  requireInteger("max", bounds.max);
  if (bounds.min > bounds.max)
    throw object.invalid(
      `min ${bounds.min} is above max ${bounds.max}`,
      "Give a min that is not greater than max.",
    );
  const key = object.key("value");
  const valueOf = (kv: KeyValue | undefined): number =>
    kv === undefined ? 0 : counterState.decode(kv).value;
  const get = async (options?: CallOptions): Promise<number> =>
    valueOf((await object.read(key, options)).kv);
  return {
    name: object.name,
    get,
    add: async (by, options) => {
      requireInteger("the number to add", by);
      const { refused, value } = await object.step(add, { key, by, ...bounds }, options);
      if (refused === undefined) return { ok: true, value };
      const why = `is ${value}; adding ${by} would pass ${refused} ${bounds[refused]}`;
      return { ok: false, reason: refused, why, value };
    },
    reset: async (options) => (await object.step(add, { key, ...bounds }, options)).before,
    watch: (options) =>
      watchKey(object, key, options, ({ kv, revision }) => ({ revision, value: valueOf(kv) })),
    explain: async (options) => {
      const value = await get(options);
      return { ...explanationOf("counter", object, `value ${value}`), value, min, max };
    },
  };
}
