/**
 * The notice that a commit sends to the clients that have watches. It says which keys changed, but
 * never holds a value.
 *
 * Invariant: if a notice has `keys`, every change of its revisions is in `keys` or within `ranges`.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Write } from "../executor/port.ts";
import { escapeBytes, unescapeBytes } from "./escape.ts";

/** A NOTIFY payload of PostgreSQL must be shorter than 8,000 bytes. */
export const NOTICE_BYTES_MAX = 7_900;
const RUNS_MAX = 64;
/** If the individually listed keys have more changes than this, they are sent as ranges too. */
const LISTED_MAX = 160;
/** The bytes reserved for the first and last revision of a notice. */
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
  /** The number of revisions, starting at `first`, that have no change. Ordinals skip them. */
  unused?: number,
];

export interface Noticed {
  readonly last: number;
  readonly keys: readonly { revision: number; key: Bytes; isDeleted: boolean }[];
  readonly ranges: readonly Span<Bytes>[];
}

/** Returns undefined for a payload that no commit has sent. */
export function parseNotice(payload: string): Notice | undefined {
  try {
    const notice = JSON.parse(payload) as Notice;
    const [first, last] = notice;
    decodeNotice(notice);
    return Number.isSafeInteger(first) && Number.isSafeInteger(last) ? notice : undefined;
  } catch {
    return undefined;
  }
}

/** Returns undefined if the notice does not say what changed. */
export function decodeNotice([first, last, keys, ranges, unused = 0]: Notice): Noticed | undefined {
  if (keys === undefined || keys === null) return undefined;
  return {
    last,
    keys: keys.map(([ordinal, key, isDeleted]) => ({
      revision: first + unused + ordinal - 1,
      key: unescapeBytes(key),
      isDeleted,
    })),
    ranges: (ranges ?? []).map(([low, high]) => [unescapeBytes(low), unescapeBytes(high)]),
  };
}

/**
 * Summarizes the writes of a round that follows revision `since`. If there are few writes, it lists
 * them all. Otherwise it splits the sorted keys into runs, at the points where neighbours share the
 * shortest prefix. A run of one key is listed, and a longer run becomes a range. Returns undefined
 * if even one range does not fit.
 */
export function summarize(writes: readonly Write[], since: number): Summary | undefined {
  if (writes.length > 0 && writes.length <= RUNS_MAX) {
    const summary: Summary = [listOf(writes, since), []];
    if (fits(summary)) return summary;
  }
  const keys = [...new Set(writes.map(({ key }) => key))].sort();
  const cuts = keys
    .slice(1)
    .map((key, at) => ({ at: at + 1, shared: sharedLength(keys[at] as Bytes, key) }))
    .sort((a, b) => a.shared - b.shared);
  for (let runs = Math.min(RUNS_MAX, keys.length); runs > 0; runs >>= 1) {
    const starts = [0, ...cuts.slice(0, runs - 1).map(({ at }) => at)].sort((a, b) => a - b);
    const spans = starts.map(
      (start, at) => [keys[start], keys[(starts[at + 1] ?? keys.length) - 1]] as Span<Bytes>,
    );
    const summary = describe(writes, spans, since);
    if (fits(summary)) return summary;
  }
  return undefined;
}

function fits(summary: Summary): boolean {
  // PostgreSQL writes a space after each comma.
  const bytes = JSON.stringify(summary).length + 3 * summary[0].length + 2 * summary[1].length;
  return bytes <= NOTICE_BYTES_MAX - HEADER_BYTES;
}

function listOf(writes: readonly Write[], since: number): readonly Listed[] {
  return writes.map(({ revision, key, kv }) => [
    revision - since,
    escapeBytes(key),
    kv === undefined,
  ]);
}

function describe(writes: readonly Write[], spans: readonly Span<Bytes>[], since: number): Summary {
  const listed = new Set(spans.filter(([low, high]) => low === high).map(([key]) => key));
  const changes = writes.filter(({ key }) => listed.has(key));
  if (changes.length > LISTED_MAX) listed.clear();
  return [
    listed.size > 0 ? listOf(changes, since) : [],
    spans
      .filter(([low]) => !listed.has(low))
      .map(([low, high]) => [escapeBytes(low), escapeBytes(high)]),
  ];
}

function sharedLength(a: Bytes, b: Bytes): number {
  let length = 0;
  while (length < a.length && a.charCodeAt(length) === b.charCodeAt(length)) length++;
  return length;
}
