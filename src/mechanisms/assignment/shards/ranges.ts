/**
 * Positions and ranges. The position of a key is the key itself, or its hash as 8 hexadecimal digits.
 *
 * Invariants:
 * - I1 Positions are ordered by code point, which is the order of their UTF-8 bytes.
 * - I2 The position of a key never changes. The placement of users' data depends on it.
 */
import { utf8 } from "../../../base/bytes.ts";
import { COPY_STEPS, spend } from "../../../contract/budget.ts";
import { hashKey } from "../../../structures/hash.ts";

/** What the ranges of a map divide: the hashes of the keys, or the keys themselves. */
export type ShardedBy = "hash" | "key";

/** The positions from `start` up to, but not including, `end`. The first range starts at "". */
export interface ShardRange {
  readonly start: string;
  /** Absent in the last range. */
  readonly end?: string | undefined;
}

const HASHES = 2 ** 32;
const BOUNDARY_BYTES_MAX = 256;

/** What `isBoundary` accepts, for messages. */
export const BOUNDARY_FORMS: Readonly<Record<ShardedBy, string>> = {
  hash: "8 lower-case hexadecimal digits, such as 80000000",
  key: `a key of 1 to ${BOUNDARY_BYTES_MAX} bytes`,
};

export function positionOf(by: ShardedBy, key: string): string {
  return by === "key" ? key : hashPosition(hashKey("shards", key)[0] >>> 0);
}

function hashPosition(hash: number): string {
  return hash.toString(16).padStart(8, "0");
}

/** Reports whether a range other than the first may start at `position`. */
export function isBoundary(by: ShardedBy, position: unknown): position is string {
  if (typeof position !== "string") return false;
  if (by === "hash") return /^(?!0{8})[0-9a-f]{8}$/.test(position);
  const fits = position !== "" && utf8(position).length <= BOUNDARY_BYTES_MAX;
  return fits && !/\p{Surrogate}/u.test(position);
}

/** Returns the boundaries between `count` hash ranges of equal size. */
export function evenBoundaries(count: number): string[] {
  const boundary = (at: number): string => hashPosition(Math.floor((HASHES * at) / count));
  return Array.from({ length: count - 1 }, (_, at) => boundary(at + 1));
}

/** Returns the hash in the middle of a hash range. */
export function middleOf({ start, end }: ShardRange): string {
  const [low, high] = [Number(`0x0${start}`), end === undefined ? HASHES : Number(`0x${end}`)];
  return hashPosition(Math.floor((low + high) / 2));
}

export function comparePositions(a: string, b: string): number {
  // `<` compares UTF-16 code units, and so sorts an emoji before U+FFFD.
  for (let at = 0; at < a.length && at < b.length; at++)
    if (a[at] !== b[at]) return (a.codePointAt(at) ?? 0) - (b.codePointAt(at) ?? 0);
  return a.length - b.length;
}

function isBefore(position: string, end: string | undefined): boolean {
  return end === undefined || comparePositions(position, end) < 0;
}

export function contains({ start, end }: ShardRange, position: string): boolean {
  return !isBefore(position, start) && isBefore(position, end);
}

/** Returns the positions that are in both ranges, or undefined if there are none. */
export function intersection(a: ShardRange, b: ShardRange): ShardRange | undefined {
  const start = isBefore(a.start, b.start) ? b.start : a.start;
  const end = a.end !== undefined && isBefore(a.end, b.end) ? a.end : b.end;
  return isBefore(start, end) ? { start, end } : undefined;
}

/** Returns the index of the last range that starts at or before `position`, or -1. */
export function indexOf(sorted: readonly ShardRange[], position: string): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(position, sorted[middle]?.start)) high = middle;
    else low = middle + 1;
  }
  return low - 1;
}

/** Returns those of the sorted, disjoint ranges that overlap `range`, cut to their overlap. */
export function within<T extends ShardRange>(sorted: readonly T[], range: ShardRange): T[] {
  const last = range.end === undefined ? sorted.length : indexOf(sorted, range.end) + 1;
  const overlapping = sorted.slice(Math.max(0, indexOf(sorted, range.start)), last);
  return overlapping.flatMap((each) => {
    // Callers repeat this for each item of another stored list.
    spend(COPY_STEPS + ((each.start.length + (each.end?.length ?? 0)) >> 2));
    const overlap = intersection(each, range);
    return overlap === undefined ? [] : [{ ...each, ...overlap }];
  });
}

/** Returns the parts of `range` that none of the sorted, disjoint ranges covers. */
export function gapsIn(sorted: readonly ShardRange[], range: ShardRange): ShardRange[] {
  const gaps: ShardRange[] = [];
  let start: string | undefined = range.start;
  for (const covered of within(sorted, range)) {
    if (start !== undefined && start !== covered.start) gaps.push({ start, end: covered.start });
    start = covered.end;
  }
  if (start !== undefined && start !== range.end) gaps.push({ start, end: range.end });
  return gaps;
}

export function byStart(a: ShardRange, b: ShardRange): number {
  return comparePositions(a.start, b.start);
}
