/**
 * Records that an attempt with `tx` has used its `effectKey`. A rollback leaves no trace in the
 * transaction, so this is written beside it. A later `forget` then keeps the key.
 *
 * Invariant: this write needs another connection. So only `forget` waits for it, and only briefly.
 */
import type { JoinedTransaction } from "../../../contract/sql.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { waitBounded } from "../../kit/retry-release.ts";
import * as layout from "./layout.ts";
import { sendInBackground } from "./perform.ts";
import { onceSteps, type StepOf } from "./procedures.ts";

/**
 * The effect keys whose use is not stored yet, for each process. The map's key is the clock, because
 * each virtual process has its own.
 */
const UNSTORED = new WeakMap<object, Set<string>>();

/** Returns a function that reports whether no earlier attempt has used the key. */
export function recordUse(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  effectKey: string,
  step: StepOf<"use">,
): () => Promise<boolean> {
  const { clock } = on.layer;
  const unstored = UNSTORED.get(clock) ?? new Set();
  if (unstored.has(effectKey)) return () => Promise.resolve(false);
  let isFirst: boolean | undefined;
  UNSTORED.set(clock, unstored.add(effectKey));
  const storing = sendInBackground(on, async () => {
    isFirst = (await on.unordered.step(onceSteps, step, undefined)).is === "applied";
  }).then(() => unstored.delete(effectKey));
  return async () => {
    // The snapshot of the transaction may be older than the earlier use, so prefer the reply.
    await waitBounded(clock, storing);
    if (isFirst !== undefined) return isFirst;
    const key = layout.useKeyOf(step.key);
    const { values, now } = await joined.read([key], true);
    const [value] = values;
    return value === undefined || !layout.isUsedByOther({ key, value }, step, now);
  };
}
