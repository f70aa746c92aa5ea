/**
 * Records that an attempt with `tx` has used its `effectKey`. A rollback leaves no trace in the
 * transaction, so this is written beside it. A later `forget` then keeps the key.
 *
 * Invariant: the transaction never waits for this write, which needs another connection.
 */
import type { JoinedTransaction } from "../../../contract/sql.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import * as layout from "./layout.ts";
import { sendInBackground } from "./perform.ts";
import { onceSteps, type StepOf } from "./procedures.ts";

/** Each `effectKey` whose use this process has not stored yet. */
const unstored = new Set<string>();

/** Returns a function that reports whether no earlier attempt has used the key. */
export function recordUse(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  effectKey: string,
  step: StepOf<"use">,
): () => Promise<boolean> {
  if (unstored.has(effectKey)) return () => Promise.resolve(false);
  let isFirst: boolean | undefined;
  unstored.add(effectKey);
  void sendInBackground(on, async () => {
    isFirst = (await on.unordered.step(onceSteps, step, undefined)).is === "applied";
  }).then(() => unstored.delete(effectKey));
  return async () => {
    if (isFirst !== undefined) return isFirst;
    const key = layout.useKeyOf(step.key);
    const { values, now } = await joined.read([key], true);
    const [value] = values;
    return value === undefined || !layout.isUsedByOther({ key, value }, step, now);
  };
}
