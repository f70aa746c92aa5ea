/**
 * The notice that a commit sends to the clients that have watches. It says which keys changed, but
 * never holds a value.
 *
 * Invariant: if a notice has `keys`, every change of its revisions is in `keys` or within `ranges`.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Write } from "../executor/port.ts";
import { NOTICE_BYTES_MAX } from "./commit-sql.ts";
import { escapeBytes, unescapeBytes } from "./rows.ts";

/** A directory with more changes than this is named as a range. */
const LISTED_MAX = 4;
/** The room for the two revisions of a notice. */
const HEADER_BYTES = 64;

/** `ordinal` counts the commit's revisions from 1. */
type Listed = readonly [ordinal: number, key: string, isDeleted: boolean];
/** Both ends are included. */
type Span<K> = readonly [low: K, high: K];
type Summary = readonly [keys: readonly Listed[], ranges: readonly Span<string>[]];

export type Notice = readonly [
  first: number,
  last: number,
  keys?: readonly Listed[] | null,
  ranges?: readonly Span<string>[] | null,
];

export interface Noticed {
  readonly last: number;
  readonly keys: readonly { revision: number; key: Bytes; isDeleted: boolean }[];
  readonly ranges: readonly Span<Bytes>[];
}

/** Returns undefined if the notice does not say what changed. */
export function decodeNotice([first, last, keys, ranges]: Notice): Noticed | undefined {
  if (keys === undefined || keys === null) return undefined;
  return {
    last,
    keys: keys.map(([ordinal, key, isDeleted]) => ({
      revision: first + ordinal - 1,
      key: unescapeBytes(key),
      isDeleted,
    })),
    ranges: (ranges ?? []).map(([low, high]) => [unescapeBytes(low), unescapeBytes(high)]),
  };
}

/**
 * Describes the writes of a round that follows `since`. If the description is too long, it groups
 * the keys by ever shorter directories. Returns undefined if even that does not fit.
 */
export function summarize(writes: readonly Write[], since: number): Summary | undefined {
  let directories = writes.map(({ key }) => parentOf(key));
  for (;;) {
    const summary = summarizeBy(writes, directories, since);
    // PostgreSQL writes a space after each comma.
    const bytes = JSON.stringify(summary).length + 3 * summary[0].length + 2 * summary[1].length;
    if (bytes <= NOTICE_BYTES_MAX - HEADER_BYTES) return summary;
    if (directories.every((each) => each === "")) return undefined;
    directories = directories.map(parentOf);
  }
}

function summarizeBy(
  writes: readonly Write[],
  directories: readonly string[],
  since: number,
): Summary {
  const groups = new Map<string | undefined, { count: number; low: Bytes; high: Bytes }>();
  writes.forEach(({ key }, at) => {
    const group = groups.get(directories[at]) ?? { count: 0, low: key, high: key };
    if (group.count++ === 0) groups.set(directories[at], group);
    if (key < group.low) group.low = key;
    if (key > group.high) group.high = key;
  });
  return [
    writes
      .filter((_, at) => (groups.get(directories[at])?.count ?? 0) <= LISTED_MAX)
      .map(({ revision, key, kv }) => [revision - since, escapeBytes(key), kv === undefined]),
    [...groups.values()]
      .filter(({ count }) => count > LISTED_MAX)
      .map(({ low, high }) => [escapeBytes(low), escapeBytes(high)]),
  ];
}

function parentOf(key: string): string {
  return key.slice(0, Math.max(0, key.lastIndexOf("/")));
}
