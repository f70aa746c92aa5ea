/**
 * Leases the machine ids of Snowflake generators. A lease is a range of timestamps: its holder may
 * put only those into its ids.
 *
 * Invariants:
 * - I1 The ranges of one machine id never overlap. A new range begins after the stored one, and the
 *   end of a range never moves back. So uniqueness depends on no clock and no timing.
 * - I2 The record of a machine id outlives its lease, because the next range must begin after it.
 * - I3 All leases count from one stored epoch. An unreadable record keeps its machine id taken.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { LIFETIME_MS, MACHINE_IDS } from "./id.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { byPrefix, procedure } from "../../kit/records/procedure.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

export const TTL_MS_MAX = 86_400_000;

const wholeInstant = is.integerBetween(-8.64e15, 8.64e15);

/** The holder may use the timestamps from `fromMs` up to but not including `untilMs`. */
const machineRecord = record(
  "snowflake",
  is.shape({ holder: is.shortText, by: is.shortText, fromMs: wholeInstant, untilMs: wholeInstant }),
);
type MachineRecord = RecordOf<typeof machineRecord>;

const epochRecord = record("snowflake", is.shape({ epochMs: wholeInstant }));

const machineKey = (prefix: string, machineId: number): Bytes =>
  `${prefix}m/${String(machineId).padStart(4, "0")}` as Bytes;

const leaseArgs = is.shape({
  prefix: is.prefix,
  holder: is.shortText,
  by: is.shortText,
  ttlMs: is.integerBetween(1, TTL_MS_MAX),
  epochMs: wholeInstant,
  machines: is.integerBetween(1, MACHINE_IDS),
  /** The machine id of the holder's last lease. It saves reading all records. */
  previous: is.optional(is.integerBetween(0, MACHINE_IDS - 1)),
});
export type LeaseArgs = is.Read<typeof leaseArgs>;

export interface Granted {
  readonly machineId: number;
  readonly fromMs: number;
  readonly untilMs: number;
  readonly nowMs: number;
}

/** `retryAfterMs` is the time until the first lease ends, unless it is renewed. */
export type LeaseReply = Granted | { readonly retryAfterMs: number };

/** Extends the holder's lease, or else gives it the lowest free machine id. Idempotent. */
export const lease: Procedure<LeaseArgs, LeaseReply> = procedure(
  "ordering/snowflake/lease@1",
  leaseArgs,
  (tx, args): LeaseReply => {
    const { prefix, holder, by, ttlMs, machines, previous } = args;
    const nowMs = Math.floor(tx.now);
    requireEpoch(tx, args, nowMs);
    const grant = (machineId: number, own: MachineRecord | undefined): Granted => {
      const fromMs = own?.fromMs ?? nowMs;
      const untilMs = Math.max(own?.untilMs ?? nowMs, nowMs + ttlMs);
      const value = machineRecord.encode({ ...own, holder, by, fromMs, untilMs });
      tx.put(machineKey(prefix, machineId), value);
      return { machineId, fromMs, untilMs, nowMs };
    };
    if (previous !== undefined && previous < machines) {
      const kv = tx.get(machineKey(prefix, previous));
      const last = kv && machineRecord.read(kv);
      if (last?.holder === holder) return grant(previous, last);
    }
    const stored = new Map(readMachines(tx, prefix).map((kv) => [kv.key, machineRecord.read(kv)]));
    let free: number | undefined;
    let retryAfterMs = ttlMs;
    for (let machineId = 0; machineId < machines; machineId++) {
      const key = machineKey(prefix, machineId);
      const last = stored.get(key);
      if (last?.holder === holder) return grant(machineId, last);
      if (!stored.has(key) || (last?.untilMs ?? Infinity) <= nowMs) free ??= machineId;
      else if (last !== undefined) retryAfterMs = Math.min(retryAfterMs, last.untilMs - nowMs);
    }
    return free === undefined ? { retryAfterMs } : grant(free, undefined);
  },
  byPrefix,
);

export interface Survey {
  readonly nowMs: number;
  readonly leases: readonly (Omit<MachineRecord, "holder"> & { readonly machineId: number })[];
  readonly unreadable: number;
}

/** Returns the leases that have not ended. It writes nothing. */
export const survey = procedure(
  "ordering/snowflake/survey@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }): Survey => {
    const leases = [];
    let unreadable = 0;
    for (const kv of readMachines(tx, prefix)) {
      const [stored, machineId] = [machineRecord.read(kv), Number(kv.key.slice(-4))];
      if (stored === undefined || !Number.isInteger(machineId)) unreadable++;
      else if (stored.untilMs > tx.now)
        leases.push({ machineId, by: stored.by, fromMs: stored.fromMs, untilMs: stored.untilMs });
    }
    return { nowMs: tx.now, leases, unreadable };
  },
  byPrefix,
);

function readMachines(tx: Tx, prefix: string): readonly KeyValue[] {
  const kvs = tx.range(`${prefix}m/` as Bytes, `${prefix}m0` as Bytes, { limit: MACHINE_IDS + 1 });
  if (kvs.length <= MACHINE_IDS) return kvs;
  // A record beyond the limit would look like a free machine id.
  throw fail("LAYOUT", {
    object: "snowflake",
    what: `has more than ${MACHINE_IDS} records of machine ids`,
    remedy: "Delete the keys that another program has written there.",
  });
}

/** Stores the epoch with the first lease. Ids that count from different epochs could be equal. */
function requireEpoch(tx: Tx, { prefix, epochMs, ttlMs }: LeaseArgs, nowMs: number): void {
  const invalid = (what: string, remedy: string): Error =>
    fail("INVALID", { object: "snowflake", what, remedy });
  const given = dateOf(epochMs).toISOString();
  if (epochMs > nowMs || nowMs + ttlMs - epochMs > LIFETIME_MS)
    throw invalid(`epoch is ${given}`, "Give a time within the last 69 years.");
  const key = `${prefix}epoch` as Bytes;
  const kv = tx.get(key);
  if (kv === undefined) return tx.put(key, epochRecord.encode({ epochMs }));
  tx.useReserve("locks");
  const stored = dateOf(epochRecord.decode(kv).epochMs).toISOString();
  if (stored !== given)
    throw invalid(`has the epoch ${stored}, not ${given}`, "Give the same epoch everywhere.");
}
