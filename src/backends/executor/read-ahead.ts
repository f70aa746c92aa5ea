/**
 * Chooses the scans that fetch an evaluation's misses. They fetch more than was asked for, so that
 * later calls find the neighbouring keys in the mirror.
 */
import { after, type Bytes } from "../../base/bytes.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { nameOf, type Read } from "./evaluation.ts";
import type { Page, Scan } from "./port.ts";

const EXTRA_KEYS_MIN = 4;
const EXTRA_KEYS_MAX = 1_024;
/** This many keys that differ only in their last byte show a sequential read. */
const SEQUENCE_MIN = 16;

/**
 * Returns a scan for the missing part of each read, or for the whole read if nothing is missing.
 * `fetches` counts the earlier fetches for the same calls. Each fetch doubles the extra keys.
 */
export function scansFor(reads: readonly Read[], fetches: number): readonly Scan[] {
  const extra = Math.min(EXTRA_KEYS_MAX, EXTRA_KEYS_MIN * 2 ** fetches);
  const scans = new Map<string, Scan>();
  for (const read of reads) {
    const scan = widen(read, extra, fetches);
    const name = `${scan.reverse} ${scan.readsAhead} ${nameOf(scan)}`;
    const other = scans.get(name);
    if (other === undefined || (scan.limit ?? Infinity) > (other.limit ?? Infinity))
      scans.set(name, scan);
  }
  return [...scans.values()];
}

/**
 * Returns long scans if `misses` show a sequential read, as of a queue's backlog. Otherwise each round
 * would fetch its own part, and run all its calls again after each fetch.
 */
export function sequentialScans(misses: readonly Read[]): readonly Scan[] {
  const counts = new Map<string, number>();
  const scans = new Map<Bytes, Scan>();
  const add = (from: Bytes, to: Bytes): void =>
    void scans.set(to, { from, to, limit: EXTRA_KEYS_MAX, reverse: false, readsAhead: "next" });
  for (const { from } of misses.map(({ scan }) => scan).filter(isOneKey)) {
    const stem = from.slice(0, -1);
    counts.set(stem, (counts.get(stem) ?? 0) + 1);
    // Scan the keys that differ only in their last three digits. That range can fill a whole scan.
    if (counts.get(stem) === SEQUENCE_MIN) add(from, `${from.slice(0, -3)}\xff` as Bytes);
  }
  if (scans.size === 0) return [];
  for (const { scan, missing = scan } of misses)
    if (!scan.reverse && (scan.limit ?? 0) >= SEQUENCE_MIN) add(missing.from, scan.to);
  return [...scans.values()];
}

function isOneKey({ from, to }: Scan): boolean {
  return to === after(from);
}

/**
 * Returns the page that `scan` has found. It ends before `largeKey`, if the backend has stopped there.
 * Otherwise an incomplete page ends at the last of `kvs`.
 */
export function pageOf(
  { from, to, reverse }: Scan,
  isComplete: boolean,
  kvs: KeyValue[],
  largeKey: Bytes | undefined,
): Page {
  if (largeKey !== undefined) return { from, to: largeKey, kvs };
  const last = isComplete ? undefined : kvs.at(-1)?.key;
  if (reverse) return { from: last ?? from, to, kvs: kvs.reverse() };
  return { from, to: last === undefined ? to : after(last), kvs };
}

function widen({ scan, missing = scan, isBlindMiss }: Read, extra: number, fetches: number): Scan {
  const { from, to, limit, reverse } = scan;
  // Before the first fetch, a call may have derived the key that it writes from a wrong guess.
  const readsAhead = isBlindMiss && fetches === 0 ? "all" : "next";
  const ahead = { from, reverse: false, readsAhead } as const;
  // If the key is absent, the next key shows how far the gap extends. New keys often fill that gap.
  if (isOneKey(scan) && fetches < 2)
    return { ...ahead, to: endOfPrefix(from, from.indexOf("/")), limit: 1 };
  // More distant keys may have large values that no call needs, such as the events of a topic.
  if (isOneKey(scan))
    return { ...ahead, to: endOfPrefix(from, from.lastIndexOf("/")), limit: extra };
  const rest = reverse ? { from, to: missing.to } : { from: missing.from, to };
  const most = 2 * Math.ceil(limit ?? Infinity) + extra;
  return { ...rest, limit: Number.isSafeInteger(most) ? most : undefined, reverse };
}

/** Returns the end of the range of keys that share the prefix of `key` up to the index `slash`. */
function endOfPrefix(key: Bytes, slash: number): Bytes {
  return slash < 0 ? after(key) : (`${key.slice(0, slash)}0` as Bytes);
}
