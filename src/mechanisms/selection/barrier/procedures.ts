/**
 * The backend side of the barrier and the double barrier. A barrier is used in rounds, called
 * generations. A generation is complete when its last party arrives.
 *
 * Invariants:
 * - I1 The last arrival and the completion of its generation are one atomic step.
 * - I2 An arrival counts for only one generation, because each generation has its own key prefix.
 * - I3 An arrival is attached to its session's lease, so it stops counting when the lease expires.
 * - I4 An arrival never counts together with one that it replaces, whichever comes first.
 *
 * Cost: `arrive` reads the state and the arrivals of one generation, and writes one key. At a plain
 * barrier, the last party also deletes the keys of all other parties. These deletes must fit in one
 * transaction, so the number of parties is limited.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { fieldsOf } from "../../kit/records/fields.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import { decodeRecord, encodeRecord, type SeenRecord } from "../contention/layout.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import * as is from "../../kit/records/schema.ts";
import { newContender } from "../contention/schemas.ts";
import { byPrefix, lockProcedure, procedure } from "../../kit/records/procedure.ts";

/** Every backend can compare and delete this many keys in one transaction. */
export const PARTIES_MAX = 90;

/** The value of the state key, which all waiters watch. */
export const barrierState = record(
  "barrier",
  is.shape({
    parties: is.positive,
    /** The number of the last round in which all parties arrived. */
    generation: is.count,
    /**
     * The ids of the arrivals that counted in the last completed round. A party whose session
     * expired checks this list to learn whether it was counted.
     */
    met: is.list(is.text),
  }),
);
export type BarrierState = RecordOf<typeof barrierState>;

export function stateKey(prefix: string): Bytes {
  return `${prefix}state` as Bytes;
}

/** Returns the key prefix for the arrivals in one round of the barrier. */
function generationPrefix(prefix: string, generation: number): Bytes {
  return `${prefix}at/${generation}/` as Bytes;
}

/**
 * Reports whether the arrival `id` was counted in the barrier round `generation`. Returns undefined
 * if that round is not complete, and "unknown" if a later round has replaced its list of arrivals.
 */
export function wasCounted(
  state: BarrierState,
  generation: number,
  id: string,
): boolean | "unknown" | undefined {
  if (state.generation < generation) return undefined;
  return state.generation > generation ? "unknown" : state.met.includes(id);
}

function readState(tx: Tx, prefix: string): BarrierState | undefined {
  const kv = tx.get(stateKey(prefix));
  return kv === undefined ? undefined : barrierState.decode(kv);
}

function readArrivals(tx: Tx, prefix: string, generation: number): readonly KeyValue[] {
  const from = generationPrefix(prefix, generation);
  return tx.byAge(from, prefixEnd(from));
}

function idOf({ key }: KeyValue): Bytes {
  return key.slice(key.lastIndexOf("/") + 1) as Bytes;
}

function hasReplaced({ value }: KeyValue, id: string): boolean {
  const ids = fieldsOf(value).get("replaces");
  return Array.isArray(ids) && ids.includes(id);
}

export interface ArriveReply {
  /** The number of the barrier round that the party joined. */
  readonly generation: number;
  readonly complete: boolean;
  readonly arrived: number;
  /** The stored number of parties, which overrides the caller's number. */
  readonly parties: number;
}

export const arrive = procedure(
  "selection/barrier/arrive@1",
  is.shape({
    prefix: is.prefix,
    /** Identifies the arrival within its round of the barrier. */
    id: is.key,
    /** The session's lease id in decimal. */
    lease: is.leaseId,
    record: newContender,
    parties: is.integerBetween(1, PARTIES_MAX),
    /** True for a double barrier, where a party's key remains until the party leaves. */
    stays: is.flag,
    /** The arrivals of the caller's failed calls, which may be stored or still in flight. */
    replaces: is.optional(is.list(is.key, PARTIES_MAX)),
  }),
  (tx, args): ArriveReply => {
    const { prefix, replaces } = args;
    const before = readState(tx, prefix);
    // A barrier's state has no expiry, so a new barrier is new data.
    if (before !== undefined) tx.useReserve("locks");
    const { parties, generation: last } = before ?? { parties: args.parties, generation: 0 };
    const generation = last + 1;
    const key = (generationPrefix(prefix, generation) + args.id) as Bytes;
    const found = readArrivals(tx, prefix, generation).filter((kv) => kv.key !== key);
    if (found.some((kv) => hasReplaced(kv, args.id)))
      return { generation, complete: false, arrived: found.length, parties };
    const isReplaced = (kv: KeyValue): boolean => replaces?.includes(idOf(kv)) === true;
    for (const kv of found.filter(isReplaced)) tx.delete(kv.key);
    const others = found.filter((kv) => !isReplaced(kv));
    const arrived = others.length + 1;
    const complete = arrived >= parties;
    if (complete || before === undefined) {
      const met = complete ? [...others.map(idOf), args.id] : [];
      const reached = complete ? generation : last;
      const state = { ...before, parties, generation: reached, met };
      tx.put(stateKey(prefix), barrierState.encode(state));
    }
    if (!complete || args.stays) {
      const value = { ...args.record, layout: 1 as const, since: tx.now, replaces };
      tx.put(key, encodeRecord(value), { lease: BigInt(args.lease) });
    }
    if (complete && !args.stays) for (const kv of others) tx.delete(kv.key);
    return { generation, complete, arrived, parties };
  },
  byPrefix,
);

const departArgs = is.shape({
  prefix: is.prefix,
  id: is.key,
  /** The round in which the party arrived. */
  generation: is.count,
});
export type DepartArgs = is.Read<typeof departArgs>;

export interface DepartReply {
  /** True if it was too late to withdraw: all parties, including this one, had already arrived. */
  readonly passed: boolean | "unknown";
  /** True if the arrival had already been deleted, for example because its session ended. */
  readonly absent: boolean;
  /** The number of parties that had arrived, including the caller. */
  readonly arrived: number;
}

/** Withdraws an arrival, unless all parties of its round have already arrived. */
export const depart: Procedure<DepartArgs, DepartReply> = lockProcedure(
  "selection/barrier/depart@1",
  departArgs,
  (tx, { prefix, id, generation }) => {
    const state = readState(tx, prefix);
    const last = state?.generation ?? 0;
    const met = state && wasCounted(state, generation, id);
    if (met !== undefined) return { passed: met, absent: !met, arrived: 0 };
    const arrivals = readArrivals(tx, prefix, last + 1);
    const own = arrivals.find((kv) => kv.key.endsWith(`/${id}`));
    if (own !== undefined) tx.delete(own.key);
    return { passed: false, absent: own === undefined, arrived: arrivals.length };
  },
  byPrefix,
);

/**
 * The number of parties that are still inside the barrier, and the key of the earliest to arrive.
 */
export interface LeaveReply {
  readonly inside: number;
  readonly oldest?: string | undefined;
}

/**
 * Removes a party from a double barrier. Returns how many parties of the same round are still
 * inside. Idempotent.
 */
export const leaveGeneration = lockProcedure(
  "selection/barrier/leave@1",
  is.shape({ prefix: is.prefix, id: is.key, generation: is.count }),
  (tx, { prefix, id, generation }): LeaveReply => {
    const key = (generationPrefix(prefix, generation) + id) as Bytes;
    const arrivals = readArrivals(tx, prefix, generation);
    const others = arrivals.filter((kv) => kv.key !== key);
    if (others.length < arrivals.length) tx.delete(key);
    return { inside: others.length, oldest: others[0]?.key };
  },
  byPrefix,
);

/** The data for `explain`. */
export interface BarrierSnapshot {
  readonly parties?: number | undefined;
  readonly generation: number;
  readonly now: number;
  readonly arrived: readonly StoredArrival[];
  readonly inside: readonly StoredArrival[];
}

export interface StoredArrival {
  readonly key: string;
  readonly record: SeenRecord;
}

export const survey = lockProcedure(
  "selection/barrier/survey@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }): BarrierSnapshot => {
    const state = readState(tx, prefix);
    const generation = state?.generation ?? 0;
    const [from, next] = [`${prefix}at/` as Bytes, generationPrefix(prefix, generation + 1)];
    const all = tx
      .byAge(from, prefixEnd(from))
      .map((kv) => ({ key: kv.key, record: decodeRecord(kv) }));
    const arrived = all.filter(({ key }) => key.startsWith(next));
    const inside = all.filter(({ key }) => !key.startsWith(next));
    return { parties: state?.parties, generation, now: tx.now, arrived, inside };
  },
  byPrefix,
);
