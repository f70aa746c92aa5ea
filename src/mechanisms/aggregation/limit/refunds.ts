/**
 * Sends refunds. Each step rewrites a whole entry, so the waits of a key that end together share
 * steps. One by one, thousands of refunds would outlast a closing connection.
 */
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import type { Reply } from "./admission.ts";
import { REFUNDS_MAX, take, type TakeStep } from "./procedures.ts";

interface Unsent {
  readonly back: Reply[];
  readonly done: Promise<unknown>;
}

const UNSENT = new WeakMap<Keyspace, Map<string, Unsent>>();

/** Refunds `reply` in the next microtask. The caller of an ended wait resumes only after that. */
export function refundTogether(
  on: PrimitiveObject,
  step: TakeStep,
  reply: Reply,
): Promise<unknown> {
  const { keyspace, prefix } = on.layer;
  const all = UNSENT.get(keyspace) ?? new Map<string, Unsent>();
  UNSENT.set(keyspace, all);
  const name = JSON.stringify([prefix, step.keys, step.policies]);
  let unsent = all.get(name);
  if (unsent === undefined || unsent.back.length === REFUNDS_MAX) {
    const back: Reply[] = [];
    const done = Promise.resolve().then(() => {
      all.delete(name);
      return on.step(take, { ...step, cost: 0, back });
    });
    all.set(name, (unsent = { back, done }));
  }
  unsent.back.push(reply);
  return unsent.done;
}
