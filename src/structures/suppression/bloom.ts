/**
 * A Bloom filter of a fixed size.
 *
 * Invariants:
 * - I1 A key that was added is always found.
 * - I2 The bits depend only on the set of keys. So merging two filters gives the filter of the
 *   union.
 *
 * Source: Bloom, "Space/Time Trade-offs in Hash Coding with Allowable Errors" (1970).
 */
import type { ByteReader } from "../../base/codec.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger, requireMergeable, requireNumber, requireTableSize } from "../arguments.ts";
import { hashKey, indexBelow, mix, type Hash, type Key } from "../hash.ts";
import { readInteger, restorable, store, type Restorable } from "../stored.ts";

export interface FilterOptions {
  /** The number of distinct keys that you will add. */
  readonly capacity: number;
  /**
   * The probability that `has` returns true for a key that was never added, once `capacity` is
   * reached. Default 0.01.
   */
  readonly falsePositiveRate?: number | undefined;
}

/** A probabilistic set with false positives but no false negatives. */
export interface BloomFilter {
  /**
   * Adds a key. Returns true if the key is certainly new. Beyond the capacity, false positives
   * become more frequent.
   */
  add(key: Key): boolean;
  /** Returns true if the key was probably added, and false if it certainly was not. */
  has(key: Key): boolean;
  /** Adds all keys of `other`. Throws INVALID unless both have the same size. */
  merge(other: BloomFilter): this;
  /** The size of the bit array. */
  readonly sizeBytes: number;
  /** Serialises the filter. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

/**
 * Creates a Bloom filter. It takes 9.6 bits per key at 1 % false positives, and 14.4 bits at 0.1 %.
 */
export const bloomFilter: Restorable<[options: FilterOptions], BloomFilter> = restorable(
  "bloomFilter",
  (options) => Bloom.sized(options),
  (body) => Bloom.read(body),
);

const PROBES_MAX = 64;

class Bloom implements BloomFilter {
  readonly #probes: number;
  readonly #bits: Uint8Array;

  private constructor(probes: number, bits: Uint8Array) {
    this.#probes = probes;
    this.#bits = bits;
  }
  static sized(options: FilterOptions): Bloom {
    requireKnownOptions("bloomFilter", options, { capacity: true, falsePositiveRate: true });
    const { falsePositiveRate = 0.01 } = options;
    const capacity = requireInteger("bloomFilter", "capacity", options.capacity, 1);
    const rate = requireNumber("bloomFilter", "falsePositiveRate", falsePositiveRate, 1e-12, 0.5);
    const probes = Math.min(PROBES_MAX, Math.round(-Math.log2(rate)));
    const bits = (-probes * capacity) / Math.log(1 - rate ** (1 / probes));
    return new Bloom(probes, new Uint8Array(requireTableSize("bloomFilter", Math.ceil(bits / 8))));
  }
  static read(body: ByteReader): Bloom {
    return new Bloom(readInteger(body, 1, PROBES_MAX), body.array(readInteger(body, 1)));
  }

  get sizeBytes(): number {
    return this.#bits.length;
  }
  add(key: Key): boolean {
    return !this.#probe(hashKey("bloomFilter", key), true);
  }
  has(key: Key): boolean {
    return this.#probe(hashKey("bloomFilter", key), false);
  }
  /** Returns true if all bits for the hash were already set. Sets them if `isAdding` is true. */
  #probe(hash: Hash, isAdding: boolean): boolean {
    const bits = this.#bits;
    const step = hash[1] | 1;
    let missing = 0;
    for (let left = this.#probes, next = hash[0]; left > 0; left--, next = (next + step) | 0) {
      // Scramble each derived hash. Plain double hashing cannot reach low false positive rates in
      // small filters.
      const word = mix(next);
      const at = indexBelow(word, bits.length);
      const bit = 1 << ((word ^ (step >>> 29)) & 7);
      const byte = bits[at] as number;
      missing |= bit & ~byte;
      if (isAdding) bits[at] = byte | bit;
      else if (missing !== 0) break;
    }
    return missing === 0;
  }
  merge(other: Bloom): this {
    requireMergeable(
      "bloomFilter",
      other instanceof Bloom &&
        other.#probes === this.#probes &&
        other.sizeBytes === this.sizeBytes,
    );
    const [into, from] = [this.#bits, other.#bits];
    for (let at = 0; at < into.length; at++) into[at] = (into[at] as number) | (from[at] as number);
    return this;
  }
  toBytes(): Uint8Array {
    return store("bloomFilter", (body) => {
      body.uint(this.#probes);
      body.uint(this.#bits.length);
      body.array(this.#bits);
    });
  }
}
