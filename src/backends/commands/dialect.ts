/** What differs between the servers that execute commands: their encoding, limits and errors. */
import { after, type Bytes } from "../../base/bytes.ts";
import type { Failure, Outcome } from "../../base/errors.ts";
import { OPEN_END, type KeyValue } from "../../contract/requests.ts";
import { unversionedKey } from "../../contract/validate.ts";

/** The maximum number of keys that one range deletion may remove. */
export const DELETED_MAX = 10_000;
/** How long a server keeps key history, and the replies with which it deduplicates retries. */
export const RETENTION_MS = 300_000;
/** The minimum time without a reply after which a connection counts as broken. */
export const SILENCE_MS = 3_000;
/**
 * A snapshot's changes omit the values that do not fit into this size, so that renewals do not wait
 * behind the values of other clients. The executor's snapshots are exempt. A scan with `readsAhead`
 * stops before a larger value.
 */
export const FOLLOWED_BYTES_MAX: number = 32 << 10;

export interface Dialect {
  /** The server's name in errors. */
  readonly name: string;
  readonly keyBytesMax: number;
  /** Selects the keys that change without a revision. No procedure, watch or condition may name one. */
  readonly isUnversioned?: (key: Bytes, end?: Bytes) => boolean;
  /** Reports whether a range may hold unversioned keys. A watch of that range would miss events. */
  readonly mayHoldUnversioned?: (key: Bytes, end: Bytes) => boolean;
  /** Encodes a key. */
  readonly encode: (bytes: Bytes) => string;
  readonly encodeValue: (bytes: Bytes) => string;
  readonly decode: (text: string) => Bytes;
}

export function requireVersioned({ isUnversioned }: Dialect, key: Bytes, end?: Bytes): void {
  if (isUnversioned?.(key, end) === true) throw unversionedKey(key);
}

/** Classifies the errors of a server and its driver. */
export interface Faults {
  /** True if a retry may succeed. The outcome of a commit is then unknown. */
  readonly isTransient: (error: unknown) => boolean;
  /** True if the server gave up at a time limit, and the connection still works. */
  readonly isCancelled: (error: unknown) => boolean;
  /** True if the server gave up at a time limit other than the lock timeout. */
  readonly isTooSlow: (error: unknown) => boolean;
  readonly failureOf: (error: unknown, object: string, outcome: Outcome) => Failure;
}

/**
 * Reports whether the server gave up before it could commit. A lock timeout precedes the commit, but
 * a statement timeout might coincide with it.
 */
export function hasNotRun({ isCancelled, isTooSlow }: Faults, error: unknown): boolean {
  return isCancelled(error) && !isTooSlow(error);
}

export type Row = readonly [
  key: string,
  value: string,
  created: number,
  modified: number,
  version: number,
  lease: string,
];

export function keyValue({ decode }: Dialect, row: Row): KeyValue {
  return {
    key: decode(row[0]),
    value: decode(row[1]),
    createRevision: row[2],
    modRevision: row[3],
    version: row[4],
    lease: BigInt(row[5]),
  };
}

export interface Bounds {
  readonly key: string;
  /** Null if the range has no upper bound. */
  readonly end: string | null;
}

/**
 * Returns the bounds of a range or a single key. The bounds exclude the empty key, which the server
 * reserves.
 */
export function bounds(
  { encode }: Dialect,
  range: { readonly key: Bytes; readonly end?: Bytes | undefined },
): Bounds {
  const { key, end } = range;
  return {
    key: encode(key === "" ? after(key) : key),
    end: end === OPEN_END ? null : encode(end ?? after(key)),
  };
}
