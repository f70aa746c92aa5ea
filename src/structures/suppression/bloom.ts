/**
 * Bloom filters of a fixed size: the classic one, and one that keeps the bits of a key in one block
 * of 32 bytes.
 *
 * Invariants:
 * - I1 A key that was added is always found.
 * - I2 The bits depend only on the set of keys. So merging two filters gives the filter of the
 *   union.
 *
 * Sources: Bloom, "Space/Time Trade-offs in Hash Coding with Allowable Errors" (1970). Putze,
 * Sanders and Singler, "Cache-, Hash- and Space-Efficient Bloom Filters" (2007). Apple, "Split
 * Block Bloom Filters" (2021).
 */
import type { ByteReader, ByteWriter } from "../../base/codec.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger, requireMergeable, requireNumber, requireTableSize } from "../arguments.ts";
import type { Hash, Key } from "../hash.ts";
import { hashKey, indexBelow, mix } from "../hash.ts";
import type { Restorable } from "../stored.ts";
import { readInteger, restorable, store } from "../stored.ts";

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
  /** Adds all keys of `other`. Throws INVALID unless both have the same kind and size. */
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
  (options) => ClassicBloom.sized(...parseFilterOptions("bloomFilter", options, 1e-12)),
  (body) => ClassicBloom.read(body),
);

/**
 * Creates a Bloom filter that reads only one block of memory per key. At large sizes it is faster
 * than `bloomFilter`. It takes 10.5 bits per key at 1 % false positives.
 */
export const blockedBloomFilter: Restorable<[options: FilterOptions], BloomFilter> = restorable(
  "blockedBloomFilter",
  (options) => BlockedBloom.sized(...parseFilterOptions("blockedBloomFilter", options, 1e-6)),
  (body) => new BlockedBloom(body.array(readInteger(body, 1) * BLOCK_BYTES)),
);

export function parseFilterOptions(
  object: string,
  options: FilterOptions,
  rateMin: number,
): [capacity: number, rate: number] {
  requireKnownOptions(object, options, { capacity: true, falsePositiveRate: true });
  const { capacity, falsePositiveRate = 0.01 } = options;
  return [
    requireInteger(object, "capacity", capacity, 1),
    requireNumber(object, "falsePositiveRate", falsePositiveRate, rateMin, 0.5),
  ];
}

const PROBES_MAX = 64;
const BLOCK_BYTES = 32;
const BLOCK_WORDS = 8;

export class ClassicBloom implements BloomFilter {
  readonly #probes: number;
  readonly #bits: Uint8Array;

  private constructor(probes: number, bits: Uint8Array) {
    this.#probes = probes;
    this.#bits = bits;
  }
  static sized(capacity: number, rate: number): ClassicBloom {
    const probes = Math.min(PROBES_MAX, Math.round(-Math.log2(rate)));
    const bits = (-probes * capacity) / Math.log(1 - rate ** (1 / probes));
    return new ClassicBloom(
      probes,
      new Uint8Array(requireTableSize("bloomFilter", Math.ceil(bits / 8))),
    );
  }
  static read(body: ByteReader): ClassicBloom {
    return new ClassicBloom(readInteger(body, 1, PROBES_MAX), body.array(readInteger(body, 1)));
  }

  get sizeBytes(): number {
    return this.#bits.length;
  }
  add(key: Key): boolean {
    return !this.probe(hashKey("bloomFilter", key), true);
  }
  has(key: Key): boolean {
    return this.probe(hashKey("bloomFilter", key), false);
  }
  /** Returns true if all bits for the hash were already set. Sets them if `isAdding` is true. */
  probe(hash: Hash, isAdding: boolean): boolean {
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
  merge(other: ClassicBloom): this {
    requireMergeable(
      "bloomFilter",
      other instanceof ClassicBloom && other.#probes === this.#probes,
    );
    unite("bloomFilter", this.#bits, other.#bits);
    return this;
  }
  toBytes(): Uint8Array {
    return store("bloomFilter", (body) => this.write(body));
  }
  write(body: ByteWriter): void {
    body.uint(this.#probes);
    body.uint(this.#bits.length);
    body.array(this.#bits);
  }
}

/** Maps each key to one block, and to one bit in each of the block's eight words. */
class BlockedBloom implements BloomFilter {
  readonly #bits: Uint8Array;

  constructor(bits: Uint8Array) {
    this.#bits = bits;
  }
  static sized(capacity: number, rate: number): BlockedBloom {
    let keysPerBlock = 80;
    while (blockedRate(keysPerBlock) > rate) keysPerBlock -= 0.125;
    const bytes = Math.ceil(capacity / keysPerBlock) * BLOCK_BYTES;
    return new BlockedBloom(new Uint8Array(requireTableSize("blockedBloomFilter", bytes)));
  }

  get sizeBytes(): number {
    return this.#bits.length;
  }
  add(key: Key): boolean {
    return !this.#probe(key, true);
  }
  has(key: Key): boolean {
    return this.#probe(key, false);
  }
  merge(other: BlockedBloom): this {
    requireMergeable("blockedBloomFilter", other instanceof BlockedBloom);
    unite("blockedBloomFilter", this.#bits, other.#bits);
    return this;
  }
  toBytes(): Uint8Array {
    return store("blockedBloomFilter", (body) => {
      body.uint(this.#bits.length / BLOCK_BYTES);
      body.array(this.#bits);
    });
  }
  #probe(key: Key, isAdding: boolean): boolean {
    const bits = this.#bits;
    const hash = hashKey("blockedBloomFilter", key);
    const block = indexBelow(hash[0], bits.length / BLOCK_BYTES) * BLOCK_BYTES;
    let missing = 0;
    for (let word = 0, choices = hash[1]; word < BLOCK_WORDS; word++, choices >>= 5) {
      // Choosing a bit in a word uses five hash bits. The first 32 hash bits run out after six
      // words, so derive more.
      if (word === 6) choices = mix(hash[0] ^ hash[1]);
      const at = block + 4 * word + ((choices >> 3) & 3);
      const bit = 1 << (choices & 7);
      const byte = bits[at] as number;
      missing |= bit & ~byte;
      if (isAdding) bits[at] = byte | bit;
      else if (missing !== 0) break;
    }
    return missing === 0;
  }
}

/**
 * Returns the false positive rate if the number of keys per block has a Poisson distribution with
 * this mean.
 */
function blockedRate(mean: number): number {
  let rate = 0;
  let probability = Math.exp(-mean);
  let shareUnset = 1;
  for (let keys = 1; keys < 2 * mean + 30; keys++) {
    probability *= mean / keys;
    shareUnset *= 31 / 32;
    rate += probability * (1 - shareUnset) ** BLOCK_WORDS;
  }
  return rate;
}

function unite(object: string, into: Uint8Array, from: Uint8Array): void {
  requireMergeable(object, into.length === from.length);
  for (let at = 0; at < into.length; at++) into[at] = (into[at] as number) | (from[at] as number);
}
