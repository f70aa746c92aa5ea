/** The read-only operations of an inventory: `explain` and `watchUnits`. */
import { text, type Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import type { Match } from "../../kit/methods/descriptor.ts";
import { explanationOf } from "../../kit/methods/explanation.ts";
import { followRange } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import { send } from "./calls.ts";
import type { Hold, InventoryExplanation, UnitExplanation, UnitState } from "./handle.ts";
import {
  freeOf,
  stateOf,
  unitRecord,
  waiterRecord,
  type StoredHold,
  type Waiter,
} from "./layout.ts";
import { expectReply, holdOf } from "./results.ts";
import { isReadable } from "../../kit/object/list.ts";

export function unitStateOf(on: PrimitiveObject, kv: KeyValue, exists = true): UnitState {
  const unit = text(kv.key.slice(on.withNamespace(on.key("u")).length) as Bytes);
  const stored = exists && isReadable(on, unitRecord, kv) ? unitRecord.decode(kv) : undefined;
  return {
    unit,
    state: stored === undefined || stored.withdrawn === true ? "not-found" : stateOf(stored),
  };
}

/**
 * Yields all units, then their changes. If the watch ends, reads all units again and yields those
 * that changed.
 */
export async function* followUnits(
  on: PrimitiveObject,
  options: CallOptions,
): AsyncGenerator<readonly UnitState[], void> {
  const known = new Map<string, UnitState["state"]>();
  const learn = ({ unit, state }: UnitState): boolean => {
    const before = known.get(unit) ?? "not-found";
    if (state === "not-found") known.delete(unit);
    else known.set(unit, state);
    return state !== before;
  };
  let isFirst = true;
  for await (const update of followRange(on, "u", options)) {
    const states: UnitState[] = [];
    if (update.kind === "current") {
      const all = new Map<string, UnitState>();
      for (const unit of known.keys()) all.set(unit, { unit, state: "not-found" });
      for (const each of update.kvs.map((kv) => unitStateOf(on, kv))) all.set(each.unit, each);
      for (const each of all.values()) states.push(each);
    } else
      for (const { kind, kv } of update.events) states.push(unitStateOf(on, kv, kind === "put"));
    const changed = states.filter(learn);
    if (isFirst || changed.length > 0) yield changed;
    isFirst = false;
  }
}

export async function summaryOf(
  on: PrimitiveObject,
  options: CallOptions,
): Promise<InventoryExplanation> {
  const { totals, now } = expectReply(await send(on, { do: "look" }, options), "seen");
  const { total, held, sold, unreadable = [] } = totals;
  const waiting = (await waitersOf(on, now, options)).length;
  const free = freeOf(totals);
  const counts = `${free} of ${total} free, ${held} held, ${sold} sold`;
  const summary = waiting === 0 ? counts : `${counts}; ${waiting} waiting`;
  const isSound = unreadable.length === 0;
  const trouble = isSound ? "" : `${unreadable.length} unreadable holds keep their stock`;
  return {
    ...explanationOf("inventory", on, summary, trouble),
    total,
    free,
    held,
    sold,
    waiting,
    ...(!isSound && { unreadable }),
  };
}

/**
 * Returns a hold or sale as it is stored. Unlike `get`, this writes nothing, so an overdue hold is
 * still "held" until its deadline has fired.
 */
export async function peekHold(
  on: PrimitiveObject,
  id: string,
  options: CallOptions,
): Promise<Hold | undefined> {
  const { hold } = expectReply(await send(on, { do: "look", id }, options), "seen");
  return hold && holdOf(hold);
}

/** The id of a hold is random. So this also finds a sale by its key, and open holds by their customer. */
export async function findHolds(
  on: PrimitiveObject,
  id: string,
  options: CallOptions,
): Promise<readonly Match[]> {
  const reply = await send(on, { do: "look", id, key: id, customer: id }, options);
  const { hold, own = [] } = expectReply(reply, "seen");
  return [...own.filter((each) => each.id !== hold?.id), ...(hold ? [hold] : [])].map((each) => {
    const detail = `${each.units.join(", ") || each.quantity} for ${each.customer}`;
    return { id: each.id, state: each.state, at: dateOf(each.heldAt), detail };
  });
}

export async function unitExplanationOf(
  on: PrimitiveObject,
  unit: string,
  options: CallOptions,
): Promise<UnitExplanation> {
  const reply = await send(on, { do: "look", unit }, options);
  const { state = "not-found", hold, now } = expectReply(reply, "seen");
  const waiters = await waitersOf(on, now, options);
  const waiting = waiters.filter(({ units }) => units.includes(unit)).length;
  const status = hold === undefined ? state : statusOf(hold, now);
  const summary = `${unit}: ${status}${waiting === 0 ? "" : `, ${waiting} waiting`}`;
  return { unit, state, hold: hold && holdOf(hold), waiting, summary };
}

function statusOf({ state, customer, expiresAt, transaction }: StoredHold, now: number): string {
  if (state === "sold") return `sold to ${customer}`;
  if (state === "confirming")
    return `held for ${customer} until SQL transaction ${transaction} ends`;
  const seconds = Math.max(0, Math.ceil((expiresAt - now) / 1_000));
  const left = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
  return `held for ${customer}, ${left} left`;
}

async function waitersOf(
  on: PrimitiveObject,
  now: number,
  options: CallOptions,
): Promise<readonly Waiter[]> {
  const all: Waiter[] = [];
  for await (const { kvs } of readPages(on, "w/", options))
    all.push(...kvs.flatMap((kv) => waiterRecord.read(kv) ?? []));
  return all.filter(({ until }) => until > now);
}
