/**
 * An index that finds the ranges containing a key. Ranges are sorted by their start key. For each
 * position, `#reach` stores the largest end key up to that position.
 *
 * Invariants:
 * - I1 A lookup sees every range that was added and not deleted.
 * - I2 `#reach` never decreases.
 *
 * A lookup finds the last range that starts at or before the key. It then walks back until no
 * earlier range can contain the key. This costs O(log n + matches) for disjoint or nested ranges,
 * such as prefixes. For a chain of overlapping ranges, the cost is linear in the length of the
 * chain.
 *
 * There is no tree to balance. New ranges go to an unsorted list that every lookup scans, and
 * deleted ranges stay in place. After many additions or deletions, the next lookup rebuilds the
 * index in O(n). It also does so once the scans of the list have cost more than a rebuild.
 */
import type { Bytes } from "../../base/bytes.ts";

/** The range [from, until). It has no upper bound if `until` is undefined. */
export interface Ranged {
  readonly from: Bytes;
  readonly until: Bytes | undefined;
}

/** The index is rebuilt after `PENDING_MIN + (size >> PENDING_BITS)` additions or deletions. */
const PENDING_MIN = 256;
const PENDING_BITS = 6;
/** For each range, a rebuild costs about as much as scanning this many unsorted ones. */
const SCANS_PER_REBUILD = 64;

export class RangeWatchers<T extends Ranged> {
  readonly #all = new Set<T>();
  #sorted: T[] = [];
  /** `#reach[i]` is the largest end in `#sorted[0..i]`, or undefined if it is unbounded. */
  #reach: (Bytes | undefined)[] = [];
  /** Ranges added since the last sort. */
  #added: T[] = [];
  /** Number of deleted ranges that are still in the arrays. */
  #deleted = 0;
  /** Number of unsorted ranges that lookups have scanned since the last sort. */
  #scanned = 0;

  [Symbol.iterator](): Iterator<T> {
    return this.#all.values();
  }
  /** Adds a range. Each range may be added only once. */
  add(range: T): void {
    this.#all.add(range);
    this.#added.push(range);
  }
  delete(range: T): void {
    // An index without lookups must free its ranges too.
    if (this.#all.delete(range) && ++this.#deleted > PENDING_MIN + this.#all.size) this.#sort();
  }

  /** Visits every range that contains `key`. The visitor must not add or delete. */
  visit(key: Bytes, found: (range: T) => void): void {
    const limit = PENDING_MIN + (this.#sorted.length >> PENDING_BITS);
    this.#scanned += this.#added.length;
    const hasPaid = this.#scanned > SCANS_PER_REBUILD * (this.#sorted.length + PENDING_MIN);
    if (hasPaid || this.#added.length > limit || this.#deleted > limit) this.#sort();
    for (const range of this.#added)
      if (key >= range.from && this.#all.has(range) && endsAfter(range, key)) found(range);
    for (let at = this.#lastFrom(key); at >= 0; at--) {
      const reach = this.#reach[at];
      if (reach !== undefined && reach <= key) return;
      const range = this.#sorted[at] as T;
      if (endsAfter(range, key) && this.#all.has(range)) found(range);
    }
  }

  /** Returns the position of the last range that starts at or before `key`. */
  #lastFrom(key: Bytes): number {
    let low = 0;
    let high = this.#sorted.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#sorted[middle] as T).from <= key) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  #sort(): void {
    const all = [...this.#sorted, ...this.#added].filter((range) => this.#all.has(range));
    // The built-in sort handles the already sorted prefix in linear time.
    this.#sorted = all.sort((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0));
    this.#added = [];
    this.#deleted = 0;
    this.#scanned = 0;
    this.#reach = [];
    let reach: Bytes | undefined = "" as Bytes;
    for (const { until } of this.#sorted) {
      if (reach !== undefined) reach = until === undefined || until > reach ? until : reach;
      this.#reach.push(reach);
    }
  }
}

function endsAfter({ until }: Ranged, key: Bytes): boolean {
  return until === undefined || key < until;
}
