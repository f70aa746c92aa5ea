/**
 * A set of keys, stored as sorted disjoint intervals. It represents the union of a user's
 * permissions. Overlapping and adjacent intervals are merged, so several permissions can cover one
 * range together.
 */
import { after, type Bytes } from "../../../base/bytes.ts";
import type { KeyRange } from "../../../contract/auth.ts";
import { scanEnd } from "../../../contract/range.ts";
import { OPEN_END } from "../../../contract/requests.ts";

/** The interval [from, to). It has no upper bound if `to` is undefined. */
interface Interval {
  readonly from: Bytes;
  readonly to: Bytes | undefined;
}

/** Converts an etcd range (one key, all keys from a key, or [key, end)) to an interval. */
function intervalOf({ key, end }: KeyRange): Interval {
  if (end === undefined) return { from: key, to: after(key) };
  return { from: key, to: scanEnd(end) };
}

/** Reports whether `to` >= `other`, where undefined means infinity. */
function reaches(to: Bytes | undefined, other: Bytes | undefined): boolean {
  return to === undefined || (other !== undefined && to >= other);
}

export class Intervals {
  readonly #all: readonly Interval[];

  constructor(ranges: readonly KeyRange[]) {
    const sorted = ranges
      .map(intervalOf)
      // Drop empty intervals.
      .filter(({ from, to }) => to === undefined || from < to)
      .sort((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0));
    const merged: Interval[] = [];
    for (const next of sorted) {
      const last = merged.at(-1);
      if (last === undefined || !reaches(last.to, next.from)) merged.push(next);
      else if (!reaches(last.to, next.to)) merged[merged.length - 1] = { ...last, to: next.to };
    }
    this.#all = merged;
  }

  /**
   * Reports whether the set contains every key of the range. An empty range counts as covered if
   * the set contains its start key.
   */
  covers(range: KeyRange): boolean {
    const requested = intervalOf(range);
    const empty = requested.to !== undefined && requested.to <= requested.from;
    const to = empty ? after(requested.from) : requested.to;
    const found = this.#last(requested.from);
    return found !== undefined && reaches(found.to, to);
  }

  /** Returns the parts of the set that lie within `range`. */
  within(range: KeyRange): readonly KeyRange[] {
    const bounds = intervalOf(range);
    return this.#all.flatMap(({ from, to }) => {
      const key = from > bounds.from ? from : bounds.from;
      const end = reaches(to, bounds.to) ? bounds.to : to;
      return end === undefined || key < end ? [{ key, end: end ?? OPEN_END }] : [];
    });
  }

  /** Returns the last interval that starts at or before `key`. */
  #last(key: Bytes): Interval | undefined {
    let low = 0;
    let high = this.#all.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#all[middle] as Interval).from <= key) low = middle + 1;
      else high = middle;
    }
    return this.#all[low - 1];
  }
}
