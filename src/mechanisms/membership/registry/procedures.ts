/**
 * The registry's records, and the procedures that change them.
 *
 * The end of a session deletes a member without running a procedure, so no procedure can count
 * departures. The epoch is therefore derived: it is a stored mark minus the number of members.
 *
 * Invariants:
 * - I1 Every write of a member raises the mark by at least 2 and adds at most one member. A
 *   deletion removes one. So every change raises the epoch, and nothing else does.
 * - I2 The mark is at least the time of its write in microseconds, so it also grows across a
 *   restore or a move to another store.
 * - I3 An address has at most one member. It has a deadline if and only if it has no session.
 * - I4 Renewing a deadline writes no key that views watch.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { ID_LENGTH_MAX, YEAR_MS } from "../../kit/values/arguments.ts";
import { byPrefix, deadlineProcedure, lockProcedure } from "../../kit/records/procedure.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

/** Every process that follows the registry holds the metadata of all members. */
const META_BYTES_MAX = 4_096;

/** The keys of a view, relative to the registry's prefix. */
export const VIEW = "v/";
export const MARK = "v/mark";
export const MEMBERS = "v/m/";

export interface Announced {
  readonly meta?: unknown;
  readonly healthy: boolean;
  readonly by: string;
}

const ANNOUNCED = { meta: is.optional(is.json), healthy: is.flag, by: is.shortText };

export const memberRecord = record(
  "registry",
  is.shape({
    ...ANNOUNCED,
    joinedAtMs: is.instantMs,
    /** Identifies one call of `join`. Absent for a member with a deadline. */
    holder: is.optional(is.shortText),
    /** Grows with each write of the holder, so that a delayed write cannot undo a later one. */
    version: is.optional(is.count),
  }),
);
export type MemberRecord = RecordOf<typeof memberRecord>;

export const markRecord = record("registry", is.shape({ mark: is.count }));
const deadlineRecord = record("registry", is.shape({ atMs: is.instantMs }));

const PLACE = {
  prefix: is.prefix,
  address: is.where(
    is.text,
    `text of 1 to ${ID_LENGTH_MAX} characters`,
    ({ length }) => length >= 1 && length <= ID_LENGTH_MAX,
  ),
};

export const memberKey = ({ prefix, address }: Place): Bytes =>
  (prefix + MEMBERS + utf8(address)) as Bytes;
const deadlineKey = ({ prefix, address }: Place): Bytes => `${prefix}d/${utf8(address)}` as Bytes;

/** Writes a member that ends with a session. Returns false if another member has the address. */
export const register = lockProcedure(
  "membership/registry/register@1",
  is.shape({
    ...PLACE,
    ...ANNOUNCED,
    lease: is.leaseId,
    holder: is.shortText,
    version: is.count,
    /** Replaces the member of another holder. Only the first write of a holder does. */
    takesOver: is.flag,
  }),
  (tx, { prefix, address, lease, takesOver, ...given }): boolean => {
    const place = { prefix, address };
    const kv = tx.get(memberKey(place));
    const stored = kv && memberRecord.read(kv);
    const own = stored?.holder === given.holder ? stored : undefined;
    if (kv !== undefined && own === undefined && !takesOver) return false;
    if ((own?.version ?? -1) >= given.version) return true;
    clearDeadline(tx, place);
    putMember(tx, place, { ...given, joinedAtMs: own?.joinedAtMs ?? tx.now }, BigInt(lease));
    return true;
  },
  byPrefix,
);

interface Leasing extends Place, Announced {
  readonly ttlMs: number;
}

/** Writes or renews a member that ends at a deadline. Returns the deadline. */
export const lease: Procedure<Leasing, number> = lockProcedure(
  "membership/registry/lease@1",
  is.shape({ ...PLACE, ...ANNOUNCED, ttlMs: is.integerBetween(1, YEAR_MS) }),
  (tx, { prefix, address, ttlMs, ...given }) => {
    const place = { prefix, address };
    const kv = tx.get(memberKey(place));
    const own = kv?.lease === 0n ? memberRecord.read(kv) : undefined;
    const isSame =
      own?.healthy === given.healthy && JSON.stringify(own.meta) === JSON.stringify(given.meta);
    const atMs = Math.ceil(tx.now + ttlMs);
    if (!isSame) putMember(tx, place, { ...given, joinedAtMs: own?.joinedAtMs ?? tx.now }, 0n);
    clearDeadline(tx, place);
    tx.put(deadlineKey(place), deadlineRecord.encode({ atMs }));
    tx.setDeadline(atMs, deadlineKey(place), expire, place);
    return atMs;
  },
  byPrefix,
);

/**
 * Deletes the member of `holder`. Without `holder`, deletes a member that has no session, even an
 * unreadable one. Reports whether there was such a member.
 */
export const leave: Procedure<Place & { readonly holder?: string | undefined }, boolean> =
  lockProcedure(
    "membership/registry/leave@1",
    is.shape({ ...PLACE, holder: is.optional(is.shortText) }),
    (tx, { holder, ...place }) => {
      const kv = tx.get(memberKey(place));
      if (kv === undefined) return false;
      if (holder === undefined ? kv.lease !== 0n : memberRecord.read(kv)?.holder !== holder)
        return false;
      tx.delete(kv.key);
      clearDeadline(tx, place);
      return true;
    },
    byPrefix,
  );

const placeSchema = is.shape(PLACE);
export type Place = is.Read<typeof placeSchema>;

export const expire: Procedure<Place, void> = deadlineProcedure(
  "membership/registry/expire@1",
  placeSchema,
  (tx, place) => {
    const kv = tx.get(deadlineKey(place));
    if (((kv && deadlineRecord.read(kv))?.atMs ?? Infinity) > tx.now) return;
    tx.delete(deadlineKey(place));
    if (tx.get(memberKey(place))?.lease === 0n) tx.delete(memberKey(place));
  },
  byPrefix,
);

/** Deletes the mark of a registry that has no members. */
export const forget = lockProcedure(
  "membership/registry/delete@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }): "deleted" | "in-use" | "not-found" => {
    const [first] = tx.range(`${prefix}v/` as Bytes, `${prefix}v0` as Bytes, { limit: 1 });
    if (first === undefined) return "not-found";
    // Members sort before the mark.
    if (first.key !== prefix + MARK) return "in-use";
    tx.delete(first.key);
    return "deleted";
  },
  byPrefix,
);

function putMember(tx: Tx, place: Place, member: MemberRecord, session: bigint): void {
  requireSmall(member.meta);
  const key = (place.prefix + MARK) as Bytes;
  const kv = tx.get(key);
  const stored = kv === undefined ? { mark: 0 } : markRecord.decode(kv);
  const mark = Math.max(stored.mark + 2, Math.floor(tx.now) * 1_000);
  tx.put(key, markRecord.encode({ ...stored, mark }));
  tx.put(memberKey(place), memberRecord.encode(member), { lease: session });
}

function clearDeadline(tx: Tx, place: Place): void {
  const kv = tx.get(deadlineKey(place));
  if (kv === undefined) return;
  tx.delete(kv.key);
  const atMs = deadlineRecord.read(kv)?.atMs;
  if (atMs !== undefined) tx.cancelDeadline(atMs, kv.key);
}

/** Throws TOO_LARGE (definite) about `object` if the JSON of `meta` is too long. */
export function requireSmall(meta: unknown, object: string = "registry"): void {
  const { length } = utf8(JSON.stringify(meta) ?? "");
  if (length <= META_BYTES_MAX) return;
  throw fail("TOO_LARGE", {
    object,
    what: `meta has ${length} bytes, and the limit is ${META_BYTES_MAX}`,
    remedy: "Let the member serve the details at its address.",
  });
}
