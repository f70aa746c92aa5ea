/**
 * Count-Min sketch. Each key maps to one counter per row, and the smallest of those counters is its
 * estimate.
 *
 * Invariants:
 * - I1 Each of a key's counters is at least the key's true count, even after a merge.
 * - I2 A counter is at most the sum of the true counts of the keys that map to it.
 *
 * The sketch uses conservative update, so it cannot support negative counts.
 *
 * Sources: Cormode and Muthukrishnan, "An Improved Data Stream Summary" (2005). Conservative
 * update: Estan and Varghese, "New Directions in Traffic Measurement and Accounting" (2002).
 */
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger, requireMergeable, requireNumber, requireTotal } from "../arguments.ts";
import { hashKey, indexBelow, mix, type Hash, type Key } from "../hash.ts";
import { readInteger, restorable, store, type Restorable } from "../stored.ts";

export interface CountMinOptions {
  /** An estimate exceeds the true count by at most this fraction of `total`. Default 0.001. */
  readonly error?: number | undefined;
  /** The probability that an estimate stays within `error`. Default 0.99. */
  readonly confidence?: number | undefined;
}

/** Estimates how often each key was added. */
export interface CountMinSketch {
  /** Counts a key `count` times (default 1), and returns its new estimate. */
  add(key: Key, count?: number): number;
  /** Returns the estimate for a key, which is never below the true count. */
  count(key: Key): number;
  /** The exact sum of all counts. */
  readonly total: number;
  /**
   * Adds the counts of `other` to this sketch. Merging the same sketch again adds its counts again.
   * Throws INVALID unless both sketches have the same size.
   */
  merge(other: CountMinSketch): this;
  /** Serialises the sketch. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

const OBJECT = "countMinSketch";

/**
 * Creates a sketch of ⌈e / error⌉ × ⌈−ln(1 − confidence)⌉ counters of 8 bytes: 106 KiB by default.
 */
export const countMinSketch: Restorable<[options?: CountMinOptions], CountMinSketch> = restorable(
  OBJECT,
  (options = {}) => {
    requireKnownOptions(OBJECT, options, { error: true, confidence: true });
    const error = requireNumber(OBJECT, "error", options.error ?? 0.001, 1e-6, 0.5);
    const confidence = requireNumber(
      OBJECT,
      "confidence",
      options.confidence ?? 0.99,
      0.5,
      0.99999,
    );
    const width = Math.ceil(Math.E / error);
    return new CountMin(width, new Float64Array(width * Math.ceil(-Math.log(1 - confidence))), 0);
  },
  (body) => {
    const [width, depth, total] = [readInteger(body, 1), readInteger(body, 1), body.uint()];
    // Grow the array while reading, so that a forged size cannot cause a huge allocation.
    const counters: number[] = [];
    while (counters.length < width * depth) counters.push(readInteger(body, 0, total));
    return new CountMin(width, new Float64Array(counters), total);
  },
);

class CountMin implements CountMinSketch {
  readonly #width: number;
  readonly #depth: number;
  readonly #counters: Float64Array;
  #total: number;

  constructor(width: number, counters: Float64Array, total: number) {
    this.#width = width;
    this.#depth = counters.length / width;
    this.#counters = counters;
    this.#total = total;
  }

  get total(): number {
    return this.#total;
  }
  add(key: Key, count = 1): number {
    const hash = hashKey(OBJECT, key);
    this.#total = requireTotal(OBJECT, this.#total + requireInteger(OBJECT, "count", count, 0));
    const estimate = this.#estimate(hash) + count;
    for (let row = 0; row < this.#depth; row++) {
      const at = this.#counterOf(hash, row);
      if ((this.#counters[at] as number) < estimate) this.#counters[at] = estimate;
    }
    return estimate;
  }
  count(key: Key): number {
    return this.#estimate(hashKey(OBJECT, key));
  }
  merge(other: CountMin): this {
    requireMergeable(
      OBJECT,
      other instanceof CountMin && other.#width === this.#width && other.#depth === this.#depth,
    );
    this.#total = requireTotal(OBJECT, this.#total + other.#total);
    other.#counters.forEach((count, at) => {
      this.#counters[at] = (this.#counters[at] as number) + count;
    });
    return this;
  }
  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      for (const value of [this.#width, this.#depth, this.#total]) body.uint(value);
      for (const count of this.#counters) body.uint(count);
    });
  }
  #estimate(hash: Hash): number {
    let least = Infinity;
    for (let row = 0; row < this.#depth; row++)
      least = Math.min(least, this.#counters[this.#counterOf(hash, row)] as number);
    return least;
  }
  #counterOf(hash: Hash, row: number): number {
    return (
      row * this.#width + indexBelow(mix((hash[0] + Math.imul(row, hash[1])) | 0), this.#width)
    );
  }
}
