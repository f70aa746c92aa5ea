/**
 * Finds the most frequent keys with the Space-Saving algorithm. A new key takes over the smallest
 * counter and inherits its count.
 *
 * Invariants, which merging preserves:
 * - I1 The true count of a tracked key is between `count − error` and `count`.
 * - I2 The smallest counter is an upper bound on every `error`, and on the true count of every
 *   untracked key.
 * - I3 The counters add up to at most `total`, so the smallest is at most `total / counters`.
 *
 * Sources: Metwally, Agrawal and El Abbadi, "Efficient Computation of Frequent and Top-k Elements
 * in Data Streams" (2005). Merging: Cafaro, Pulimeno and Tempesta, "A Parallel Space Saving
 * Algorithm" (2016).
 *
 * Deviation: the counters are kept in a heap, to support increments above 1.
 */
import { jsonCodec, Malformed } from "../../base/codec.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { invalid, requireInteger, requireMergeable, requireTotal } from "../arguments.ts";
import { readInteger, restorable, store, type Restorable } from "../stored.ts";

export interface TopKOptions {
  /**
   * The number of keys to track. Choose at least ten times as many as you want to list. Default
   * 1,000.
   */
  readonly counters?: number | undefined;
}

export interface TopKEntry {
  readonly key: string;
  /** The key's estimated count, which is never below its true count. */
  readonly count: number;
  /** The true count is at least `count − error`. */
  readonly error: number;
}

/** Finds the most frequent keys. It tracks every key whose count exceeds `total / counters`. */
export interface TopK {
  /** Counts a key `count` times (default 1). Takes O(log counters). */
  add(key: string, count?: number): void;
  /** Returns up to `k` keys, the most frequent first. */
  top(k: number): TopKEntry[];
  /** The exact sum of all counts. */
  readonly total: number;
  /**
   * Adds the counts of `other` to this sketch. Merging the same sketch again adds its counts again.
   * Throws INVALID unless both sketches have the same number of counters.
   */
  merge(other: TopK): this;
  /** Serialises the sketch. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

const OBJECT = "topK";
const COUNTERS_MAX = 1_000_000;

/** Creates a sketch of the most frequent keys. */
export const topK: Restorable<[options?: TopKOptions], TopK> = restorable(
  OBJECT,
  (options = {}) => {
    requireKnownOptions(OBJECT, options, { counters: true });
    return new SpaceSaving(
      requireInteger(OBJECT, "counters", options.counters ?? 1_000, 1, COUNTERS_MAX),
      0,
      [],
    );
  },
  (body) => {
    const [capacity, total] = [readInteger(body, 1, COUNTERS_MAX), body.uint()];
    const entries = new Map<string, TopKEntry>();
    for (let left = readInteger(body, 0, capacity); left > 0; left--) {
      const key = jsonCodec.decode(body);
      if (typeof key !== "string" || entries.has(key)) throw new Malformed("a key is invalid");
      const count = readInteger(body, 1, total);
      entries.set(key, { key, count, error: readInteger(body, 0, count) });
    }
    return new SpaceSaving(capacity, total, [...entries.values()]);
  },
);

interface Counter {
  key: string;
  count: number;
  error: number;
  /** The counter's index in the heap. */
  at: number;
}

function mostFrequentFirst(a: TopKEntry, b: TopKEntry): number {
  return b.count - a.count || (a.key < b.key ? -1 : 1);
}

class SpaceSaving implements TopK {
  readonly #capacity: number;
  #total: number;
  #byKey = new Map<string, Counter>();
  /**
   * A min-heap by count. It stays empty until all counters are in use, because no key is evicted
   * before then.
   */
  #heap: Counter[] = [];

  constructor(capacity: number, total: number, entries: TopKEntry[]) {
    this.#capacity = capacity;
    this.#total = total;
    this.#keepLargest(entries);
  }

  get total(): number {
    return this.#total;
  }
  add(key: string, count = 1): void {
    if (typeof key !== "string") throw invalid(OBJECT, "the key", key, "a string");
    this.#total = requireTotal(OBJECT, this.#total + requireInteger(OBJECT, "count", count, 0));
    if (count === 0) return;
    const counter = this.#byKey.get(key) ?? this.#takeOver(key);
    if (counter === undefined) {
      this.#byKey.set(key, { key, count, error: 0, at: 0 });
      if (this.#byKey.size === this.#capacity) this.#keepLargest([...this.#byKey.values()]);
    } else {
      counter.count += count;
      this.#sink(counter);
    }
  }
  top(k: number): TopKEntry[] {
    return [...this.#byKey.values()]
      .sort(mostFrequentFirst)
      .slice(0, requireInteger(OBJECT, "k", k, 1))
      .map(({ key, count, error }) => ({ key, count, error }));
  }
  merge(other: SpaceSaving): this {
    requireMergeable(OBJECT, other instanceof SpaceSaving && other.#capacity === this.#capacity);
    this.#total = requireTotal(OBJECT, this.#total + other.#total);
    const keys = new Set([...this.#byKey.keys(), ...other.#byKey.keys()]);
    const sums = [...keys].map((key) => {
      const [ours, theirs] = [this.#bounds(key), other.#bounds(key)];
      return { key, count: ours.count + theirs.count, error: ours.error + theirs.error };
    });
    this.#keepLargest(sums);
    return this;
  }
  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      for (const value of [this.#capacity, this.#total, this.#byKey.size]) body.uint(value);
      for (const { key, count, error } of this.top(this.#capacity)) {
        // Encode the key as JSON, because UTF-8 cannot represent an unpaired UTF-16 surrogate.
        jsonCodec.encode(body, key);
        body.uint(count);
        body.uint(error);
      }
    });
  }

  #bounds(key: string): TopKEntry {
    const least = this.#heap[0]?.count ?? 0;
    return this.#byKey.get(key) ?? { key, count: least, error: least };
  }
  #takeOver(key: string): Counter | undefined {
    const smallest = this.#heap[0];
    if (smallest === undefined) return undefined;
    this.#byKey.delete(smallest.key);
    this.#byKey.set(key, smallest);
    smallest.key = key;
    smallest.error = smallest.count;
    return smallest;
  }
  #keepLargest(entries: TopKEntry[]): void {
    const ascending = entries.sort(mostFrequentFirst).slice(0, this.#capacity).reverse();
    const counters = ascending.map(({ key, count, error }, at) => ({ key, count, error, at }));
    this.#byKey = new Map(counters.map((counter) => [counter.key, counter]));
    this.#heap = counters.length === this.#capacity ? counters : [];
  }
  #sink(counter: Counter): void {
    const heap = this.#heap;
    for (let at = counter.at; 2 * at + 1 < heap.length; at = counter.at) {
      const left = heap[2 * at + 1] as Counter;
      const right = heap[2 * at + 2] ?? left;
      const child = right.count < left.count ? right : left;
      if (child.count >= counter.count) return;
      counter.at = child.at;
      child.at = at;
      heap[counter.at] = counter;
      heap[at] = child;
    }
  }
}
