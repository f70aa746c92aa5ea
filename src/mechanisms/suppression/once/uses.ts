/**
 * Gives an attempt with `tx` its `effectKey`. A rollback leaves no trace in the transaction, so the
 * use of the key is stored outside it. A later `forget` then keeps the key.
 *
 * Invariant: the work gets the key only if its use was stored while the transaction held the lock.
 */
import type { JoinedTransaction } from "../../../contract/sql.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { onceSteps, type StepOf } from "./procedures.ts";

/** Returns true if no earlier attempt has used the key. `signal` is that of the call. */
export async function recordUse(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  step: StepOf<"use">,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  // A staged `forget` that ran after this step could lower the counter again.
  const through = step.counter > 0 ? on : on.unordered;
  const reply = await joined.outside((starved) => {
    const any = on.layer.anySignal([starved, signal]);
    return through.step(onceSteps, step, { signal: any.signal }).finally(() => any.stop());
  });
  return reply.is === "applied";
}

/** Calls `get` at the first `await`. Unlike a promise, it cannot be sent as "[object Promise]". */
export function lazyKey(on: PrimitiveObject, get: () => Promise<string>): PromiseLike<string> {
  let got: Promise<string> | undefined;
  const then: PromiseLike<string>["then"] = (...handlers) => (got ??= get()).then(...handlers);
  const refuse = (): never => {
    throw on.invalid("with tx, effectKey is not a string", "Write `await effectKey`.");
  };
  // oxlint-disable-next-line unicorn/no-thenable -- the work awaits this object
  const key = { then, toString: refuse, toJSON: refuse };
  return key;
}
