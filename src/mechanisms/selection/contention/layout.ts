/**
 * The keys and records of locks, read/write locks, semaphores and elections.
 *
 * Rules:
 * - SEL-1 Contenders are stored under `<primitive>/<name>/`. `%` and `/` in the name are escaped,
 *   so prefixes never nest.
 * - SEL-2 A contender's key is the session's lease in hexadecimal. Later holds of the same session
 *   add `-<n>`.
 * - SEL-3 A key with another `/` after the prefix is not a contender.
 * - SEL-4 Every other key is a contender, regardless of its value.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { fail, type QuorateError } from "../../../base/errors.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import {
  type Fields,
  fieldsIn,
  fieldsOf,
  flagIn,
  integerIn,
  numberIn,
  stringIn,
} from "../../kit/records/fields.ts";
import { decodeKeyPart } from "../../kit/values/name.ts";

/**
 * Returns the key with which a session joins a lock's queue. `hold` numbers the session's
 * acquisitions.
 */
export function contenderKey(prefix: Bytes, lease: bigint, hold: number): Bytes {
  const hex = BigInt.asUintN(64, lease).toString(16);
  return (prefix + (hold === 0 ? hex : `${hex}-${hold}`)) as Bytes;
}

/** Returns the prefix of the queue that a contender's key is in. */
export function prefixOfKey(key: string): Bytes {
  return key.slice(0, key.lastIndexOf("/") + 1) as Bytes;
}

export function isContender(prefix: Bytes, key: Bytes): boolean {
  return !key.slice(prefix.length).includes("/");
}

/** The value stored at a contender's key. */
export interface ContenderRecord {
  readonly layout: 1;
  readonly service: string;
  readonly host: string;
  readonly pid: number;
  readonly label?: string | undefined;
  readonly slowMs?: number | undefined;
  /** When the contender joined the queue or got the lock, in ms on the backend's clock. */
  readonly since: number;
  readonly mode?: "read" | "write" | undefined;
  readonly weight?: number | undefined;
  /** For `lease`: the deadline, in ms on the backend's clock. */
  readonly expiresAt?: number | undefined;
  /** For `q.locks`: the prefixes of all locks in the call. */
  readonly with?: readonly string[] | undefined;
  /** For a `q.locks` call that has yielded: the prefix of the queue whose front it reached. */
  readonly turnAt?: string | undefined;
  /** For a call that has joined again: the revision of its first join. */
  readonly arrived?: number | undefined;
  /** True if the holder watches its key for a revocation. */
  readonly revocable?: boolean | undefined;
  /** Set when another process has called `revoke()`. */
  readonly revoked?: { readonly reason: string; readonly by: string } | undefined;
  /** The value that an election's leader publishes. */
  readonly value?: string | undefined;
}

/** A decoded record. Any field can be missing, because any client can write the key. */
export type SeenRecord = {
  readonly [Field in keyof ContenderRecord]?: ContenderRecord[Field] | undefined;
};

export function encodeRecord(record: ContenderRecord): Bytes {
  return utf8(JSON.stringify(record));
}

/**
 * Decodes a contender's record, and omits invalid fields. Returns an empty record for a value in
 * another format.
 */
export function decodeRecord(kv: Pick<KeyValue, "value">): SeenRecord {
  const given = fieldsOf(kv.value);
  if (given.get("layout") !== 1) return {};
  const mode = given.get("mode");
  return {
    layout: 1,
    service: stringIn(given, "service"),
    host: stringIn(given, "host"),
    pid: numberIn(given, "pid"),
    label: stringIn(given, "label"),
    slowMs: positive(numberIn(given, "slowMs")),
    since: numberIn(given, "since"),
    mode: mode === "read" || mode === "write" ? mode : undefined,
    weight: positive(integerIn(given, "weight")),
    expiresAt: numberIn(given, "expiresAt"),
    with: prefixesIn(given, "with"),
    turnAt: stringIn(given, "turnAt"),
    arrived: integerIn(given, "arrived"),
    revocable: flagIn(given, "revocable"),
    revoked: revokedIn(given),
    value: stringIn(given, "value"),
  };
}

/** Like `decodeRecord`, in a queue that etcd programs share. Their candidates store a bare value. */
export function decodeShared(kv: Pick<KeyValue, "value">): SeenRecord {
  const record = decodeRecord(kv);
  return record.layout === 1 || kv.value === "" ? record : { value: text(kv.value) };
}

function positive(value: number | undefined): number | undefined {
  return value !== undefined && value > 0 ? value : undefined;
}

function prefixesIn(fields: Fields, name: string): readonly string[] | undefined {
  const value = fields.get(name);
  const isPrefix = (each: unknown): boolean => typeof each === "string" && each !== "";
  return Array.isArray(value) && value.every(isPrefix) ? value : undefined;
}

function revokedIn(fields: Fields): ContenderRecord["revoked"] {
  const revoked = fieldsIn(fields.get("revoked"));
  const reason = stringIn(revoked, "reason");
  const by = stringIn(revoked, "by");
  return reason === undefined || by === undefined ? undefined : { reason, by };
}

/** Returns the value with `changes` applied. Unknown fields are preserved. */
export function updateRecord(kv: KeyValue, changes: SeenRecord): Bytes {
  const fields = fieldsOf(kv.value);
  for (const [name, value] of Object.entries(changes)) fields.set(name, value);
  return utf8(JSON.stringify(Object.fromEntries(fields)));
}

/**
 * Reports whether a newer version of Quorate wrote the value. This version must not rewrite such a
 * value.
 */
export function isNewer(kv: Pick<KeyValue, "value">): boolean {
  const layout = fieldsOf(kv.value).get("layout");
  return typeof layout === "number" && layout > 1;
}

/** Returns the error for a record that a newer version wrote. */
export function newerLayoutError(object: string): QuorateError {
  return fail("LAYOUT", {
    object,
    what: "was written in a layout that this version does not know",
    remedy: "Use the version that wrote it, or a newer one.",
  });
}

/** Returns a contender's name for messages: `billing@pod-7 (pid 12)`. */
export function describe(record: SeenRecord, key: string): string {
  if (record.service === undefined) return `a foreign client (key ${key})`;
  // A client of the HTTP protocol need not give a pid.
  const details = [record.pid && `pid ${record.pid}`, record.label].filter(Boolean).join(", ");
  return `${record.service}@${record.host ?? "?"}${details && ` (${details})`}`;
}

/** Turns the prefix `lock/orders%2F42/` into the name `lock orders/42`. */
export function objectName(prefix: string): string {
  const [primitive = "", name = ""] = text(prefix as Bytes).split("/");
  return `${primitive} ${decodeKeyPart(name)}`;
}

/**
 * Returns a clause that names the other locks of a `q.locks` call, or "". The first call in one
 * queue may still wait in another. A lease with a deadline has all of its locks.
 */
export function describeOtherLocks(record: SeenRecord, key: string): string {
  const others = record.with?.filter((prefix) => !key.startsWith(prefix)) ?? [];
  if (others.length === 0 || record.expiresAt !== undefined) return "";
  return `; the holder's q.locks call also holds or waits for ${others.map(objectName).join(", ")}`;
}
