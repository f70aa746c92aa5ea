/**
 * Keeps calls without `tx` from working on a key that an SQL transaction has taken.
 *
 * A transaction locks the key in SQL, and then reads the record. A call without `tx` claims the
 * record, and then tests the lock. So at least one of them sees the other. If both do, both give
 * way, and the call without `tx` tries again.
 *
 * A transaction can take over an expired claim. So a step near or after the deadline follows the same
 * order: it reserves the record, tests the lock, and only then takes effect.
 *
 * Cost: one read after each claim. A late step needs one more write and one read.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Values } from "../../../contract/sql.ts";
import { idOfNamespace } from "../../kit/values/fingerprint.ts";
import { asUrgent, type PrimitiveObject, sqlOf, withObjectName } from "../../kit/object/object.ts";
import * as layout from "./layout.ts";
import { type OnceReply, type OnceStep, onceSteps } from "./procedures.ts";

/** How long to pause between two reads of a key that the other kind of call has taken. */
export const POLL_PAUSES = { minMs: 10, maxMs: 250 };

/** What is stored for one idempotency key. */
export interface Seen extends Pick<layout.OnceState, "salt" | "counter"> {
  readonly state: layout.OnceState | undefined;
  readonly now: number;
}

/** Returns the keys that `seenIn` needs. */
export function keysOf(key: Bytes): readonly Bytes[] {
  return [key, layout.keyIn(layout.COUNTERS, key), layout.SALT_KEY];
}

export function seenIn(on: PrimitiveObject, key: Bytes, read: Values): Seen {
  const { values, now } = read;
  const [record, counter, salt] = keysOf(key).map((each, at) => {
    const value = values[at];
    return value === undefined ? undefined : { key: each, value };
  });
  const state = layout.stateAt(record, now);
  return {
    state,
    now,
    counter: layout.counterAt(counter, now),
    // A transaction cannot store a missing salt before its work, so derive one from the store's id.
    salt:
      salt === undefined
        ? idOfNamespace(read, on.layer.prefix, on.layer.sha256)
        : layout.saltRecord.decode(salt).salt,
  };
}

/** Returns undefined while a transaction has locked the key. The backend must have SQL. */
export async function peek(
  on: PrimitiveObject,
  key: Bytes,
  call: CallOptions | undefined,
): Promise<Seen | undefined> {
  const sql = await sqlOf(on, call);
  const options = on.priority !== undefined ? asUrgent(call) : call;
  const values = sql && (await withObjectName(on, sql.peek(on.inSql, keysOf(key), options)));
  return values && seenIn(on, key, values);
}

/** Sends a step of an existing claim, with the priority of `on`. It counts as late in the last third of `claimMs`. */
export async function sendStep(
  on: PrimitiveObject,
  step: OnceStep,
  claimMs: number,
  call?: CallOptions,
): Promise<OnceReply> {
  const via = on.unordered;
  if (on.layer.keyspace.sql === undefined || step.do === "release")
    return await via.step(onceSteps, step, call);
  const marginMs = Math.ceil(claimMs / 3);
  for (let reserved: OnceStep["reserved"]; ;) {
    const reply = await via.step(onceSteps, { ...step, marginMs, reserved }, call);
    if (reply.is !== "late") return reply;
    if ((await sqlOf(on, call)) === undefined) return await via.step(onceSteps, step, call);
    // Check twice. A transaction that sees the reservation releases its lock at once.
    const key = step.key as Bytes;
    const seen = (await peek(on, key, call)) ?? (await peek(on, key, call));
    reserved = { until: reply.until, isTaken: seen?.state?.claim !== step.claim };
  }
}
