/**
 * The stored form of a limit's key: a tag, and then big-endian doubles. The script of Redis reads and
 * writes the same bytes, which would be hard to guarantee for decimal text.
 */
import { type Bytes, fromArray } from "../../../base/bytes.ts";
import { OPEN_END } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { Policy, State } from "./rules.ts";

export interface Entry {
  readonly state: State;
  readonly blockedUntil: number;
  /** The time of the first refundable call. A refund uses it to detect that the entry was reset. */
  readonly since: number;
}

/** The policy of the latest write. Only `explain` and `list` read it. */
type Rated = Pick<Policy, "count" | "burst">;

/**
 * The layout is: tag, count, burst, state. With `long`, `blockedUntil` and `since` come before the
 * state. No UTF-8 text begins with either tag.
 */
export const TAGS = { short: 0xff, long: 0xfe };

const ENTRY_KEY = /^((?:ns\/[^/]*\/)*)(l\/[^/]+\/)[tgrwTGRW]\d+\//;
const NAMESPACE = /^(?:ns\/[^/]*\/)*/;
const BYTES = new Uint8Array(8);
const DOUBLE = new DataView(BYTES.buffer);

/** Reports whether `key`, which includes its namespace, is that of an entry. */
export function isEntryKey(key: string): boolean {
  return ENTRY_KEY.test(key);
}

/** Reports whether a range overlaps the keys of limits, in any namespace. */
export function mayHoldEntries(key: Bytes, end: Bytes): boolean {
  const namespace = NAMESPACE.exec(key)?.[0] as Bytes;
  const endsAfter = (other: string): boolean => end === OPEN_END || other < end;
  if (namespace !== "" && endsAfter(prefixEnd(namespace))) return true;
  return ["l", "ns"].some(
    (root) => key < `${namespace}${root}0` && endsAfter(`${namespace}${root}/`),
  );
}

/** Returns a sample entry key under a limit's `prefix`, for checking access to its entries. */
export function entryKeyUnder(prefix: string): Bytes {
  return `${prefix}t1/` as Bytes;
}

/** Returns the namespace of an entry's key, and the prefix of its limit in that namespace. */
export function splitEntryKey(key: string): readonly [string, string] | undefined {
  return ENTRY_KEY.exec(key)?.slice(1) as [string, string] | undefined;
}

export function encodeEntry(
  { state, blockedUntil, since }: Entry,
  { count, burst }: Rated,
  now: number,
): Bytes {
  const until = blockedUntil > now ? blockedUntil : 0;
  const isLong = until > 0 || since > 0;
  const numbers = isLong ? [count, burst, until, since, ...state] : [count, burst, ...state];
  const bytes = new Uint8Array(1 + 8 * numbers.length);
  bytes[0] = isLong ? TAGS.long : TAGS.short;
  numbers.forEach((number, i) => {
    // Adding 0 turns -0 into 0.
    DOUBLE.setFloat64(0, number + 0);
    for (let at = 0; at < 8; at++) bytes[1 + 8 * i + at] = BYTES[at] as number;
  });
  return fromArray(bytes);
}

/** Returns undefined for a malformed value. */
export function parseEntry(value: Bytes): (Entry & Rated) | undefined {
  const tag = value.charCodeAt(0);
  if (!(tag >= TAGS.long) || value.length % 8 !== 1) return undefined;
  const state: number[] = [];
  for (let from = 1; from < value.length; from += 8) {
    for (let at = 0; at < 8; at++) BYTES[at] = value.charCodeAt(from + at);
    state.push(DOUBLE.getFloat64(0));
  }
  const [count = 0, burst = 0] = [state.shift(), state.shift()];
  if (!state.every(Number.isFinite)) return undefined;
  const [blockedUntil = 0, since = 0] = tag === TAGS.long ? state.splice(0, 2) : [];
  return state.length < 2 ? undefined : { state, blockedUntil, since, count, burst };
}

export function expiryOf({ state, blockedUntil }: Entry): number {
  return Math.max(state[0] ?? 0, blockedUntil);
}
