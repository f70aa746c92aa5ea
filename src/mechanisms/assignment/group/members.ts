/**
 * The stored state of a group: one record for each member, with the units that it holds. A unit is
 * a partition or a shard. Nothing else is stored, so a group without members has no keys.
 *
 * Invariants:
 * - I1 A unit appears in at most one record.
 * - I2 Only a member's own calls write its record. The end of its session or lease deletes it.
 * - I3 A token is the revision of the commit that claimed the unit, plus the token base.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { record, type RecordOf, type StoredRecord } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { fencingToken } from "../../kit/holds/token.ts";

/** The start of the members' keys, after the object's prefix. */
export const MEMBERS = "members/";
export const MEMBERS_MAX = 1_000;
export const UNITS_MAX = 4_096;
export const WEIGHT_MAX = 1_000_000;

/** A procedure cannot store its own revision. This token stands for the revision of the record. */
export const NEW_TOKEN = 0;

export interface Hold {
  readonly unit: string;
  readonly token: number;
  /** When the unit was claimed. All times are by the backend's clock. */
  readonly since: number;
  /** When the member was asked to release the unit. The request is never withdrawn. */
  readonly revokedAt?: number | undefined;
  /** How often in a row the callback has ended early and was called again. */
  readonly restarts?: number | undefined;
}

/** What a member says about itself when it joins. */
export const profileFields = {
  who: is.shortText,
  weight: is.integerBetween(1, WEIGHT_MAX),
  zone: is.optional(is.shortText),
  /** How long the member may take to release a revoked unit, in ms. */
  drainMs: is.durationMs,
  /** The number of partitions that the member states. Absent if the units are not partitions. */
  partitions: is.optional(is.integerBetween(1, UNITS_MAX)),
  /**
   * The token base plus the revision at which the member first joined. It is kept after a lost
   * session, so that a member of an old release does not become the newest by joining again.
   */
  firstJoin: is.optional(is.count),
  /** Data of the primitive that uses the group, such as the member's address. */
  meta: is.optional(is.json),
};
export type Profile = is.Shape<typeof profileFields>;

export interface MemberRecord extends Profile {
  readonly since: number;
  readonly tokenBase: number;
  readonly holds: readonly Hold[];
  /** True once the member is stopping. It is assigned nothing. */
  readonly isLeaving?: boolean | undefined;
  /** The last error that a callback threw. */
  readonly error?: string | undefined;
  /** Set if the member has a deadline in place of a session. */
  readonly expiresAt?: number | undefined;
}

/** A member as it was read. Its tokens are resolved. */
export interface Member extends MemberRecord {
  readonly id: string;
}

export interface Roster {
  /** Oldest first. */
  readonly members: readonly Member[];
  /** The ids of the records that cannot be read. */
  readonly unreadable: readonly string[];
  /** True if a live member may hold units that are not listed. No unit may be claimed then. */
  readonly isPartial: boolean;
}

/**
 * Neighbouring holds that differ only in their unit. One step usually claims or revokes many units, so
 * this form is a tenth of the size. Every member receives and parses each version of each record.
 */
const run = is.shape({
  units: is.list(is.shortText),
  token: is.count,
  since: is.instantMs,
  revokedAt: is.optional(is.instantMs),
  restarts: is.optional(is.count),
});
type Run = is.Read<typeof run>;
const packedRecord = record(
  "group",
  is.shape({
    ...profileFields,
    since: is.instantMs,
    tokenBase: is.count,
    holds: is.where(
      is.list(run),
      `a list of at most ${2 * UNITS_MAX} units`,
      (runs) => runs.reduce((sum, { units }) => sum + units.length, 0) <= 2 * UNITS_MAX,
    ),
    isLeaving: is.optional(is.flag),
    error: is.optional(is.shortText),
    expiresAt: is.optional(is.instantMs),
  }),
);
type Packed = RecordOf<typeof packedRecord>;

export const memberRecord: StoredRecord<MemberRecord> = {
  encode: (member) => packedRecord.encode({ ...member, holds: pack(member.holds) }),
  decode: (kv) => unpack(packedRecord.decode(kv)),
  read: (kv) => {
    const packed = packedRecord.read(kv);
    return packed && unpack(packed);
  },
};

function pack(holds: readonly Hold[]): Run[] {
  const runs: (Run & { readonly units: string[] })[] = [];
  for (const { unit, token, since, revokedAt, restarts } of holds) {
    const last = runs.at(-1);
    const isSameClaim = last?.token === token && last.since === since;
    if (isSameClaim && last.revokedAt === revokedAt && last.restarts === restarts)
      last.units.push(unit);
    else runs.push({ units: [unit], token, since, revokedAt, restarts });
  }
  return runs;
}

function unpack(packed: Packed): MemberRecord {
  const holds: Hold[] = [];
  for (const { units, token, since, revokedAt, restarts } of packed.holds)
    for (const unit of units) holds.push({ unit, token, since, revokedAt, restarts });
  return { ...packed, holds };
}

export function memberKey(prefix: string, id: string): Bytes {
  return (prefix + MEMBERS + id) as Bytes;
}

/** Reads the members of the object with `prefix`. Cost: one read. */
export function readRoster(tx: Tx, prefix: string): Roster {
  const start = memberKey(prefix, "");
  const kvs = tx.range(start, prefixEnd(start), { limit: MEMBERS_MAX + 1 });
  const roster = rosterOf(prefix, kvs);
  return kvs.length > MEMBERS_MAX ? { ...roster, isPartial: true } : roster;
}

/** Decodes the member records among `kvs`, whose keys start with `prefix`. Ignores other keys. */
export function rosterOf(prefix: string, kvs: Iterable<KeyValue>): Roster {
  const start = memberKey(prefix, "");
  const members: Member[] = [];
  const unreadable: string[] = [];
  let isPartial = false;
  for (const kv of [...kvs].filter(({ key }) => key.startsWith(start)).toSorted(byAge)) {
    const [id, stored] = [kv.key.slice(start.length), memberRecord.read(kv)];
    if (stored !== undefined) members.push(memberOf(id, stored, kv));
    else unreadable.push(id);
    // A record with a session was written by a process that still runs, such as a newer release.
    isPartial ||= stored === undefined && kv.lease !== 0n;
  }
  return { members, unreadable, isPartial };
}

function memberOf(id: string, stored: MemberRecord, kv: KeyValue): Member {
  const created = kv.createRevision === 0 ? undefined : stored.tokenBase + kv.createRevision;
  return {
    ...stored,
    id,
    firstJoin: stored.firstJoin ?? created,
    holds: resolveTokens(stored, kv),
  };
}

function resolveTokens({ holds, tokenBase }: MemberRecord, kv: KeyValue): readonly Hold[] {
  // Revision 0 stands for a write of the present commit.
  if (kv.modRevision === 0) return holds;
  const token = fencingToken(tokenBase, kv.modRevision);
  return holds.map((each) => (each.token === NEW_TOKEN ? { ...each, token } : each));
}

function byAge(a: KeyValue, b: KeyValue): number {
  const ageOf = (kv: KeyValue): number => kv.createRevision || Number.MAX_SAFE_INTEGER;
  return ageOf(a) - ageOf(b) || (a.key < b.key ? -1 : 1);
}
