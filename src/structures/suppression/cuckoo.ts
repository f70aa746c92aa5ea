/**
 * A cuckoo filter: short fingerprints of keys in buckets of four slots. Each fingerprint has two
 * possible buckets.
 *
 * Invariants:
 * - I1 A key that was added more often than deleted is always found.
 * - I2 An `add` or `merge` that finds no space changes nothing.
 *
 * Source: Fan, Andersen, Kaminsky and Mitzenmacher, "Cuckoo Filter: Practically Better Than Bloom"
 * (2014).
 * Deviation: the other bucket is found by subtraction instead of XOR, so the table need not be a
 * power of two.
 */
import { fail } from "../../base/errors.ts";
import { requireMergeable, requireTableSize } from "../arguments.ts";
import type { Hash, Key } from "../hash.ts";
import { hashKey, indexBelow, mix } from "../hash.ts";
import type { Restorable } from "../stored.ts";
import { readInteger, restorable, store } from "../stored.ts";
import type { FilterOptions } from "./bloom.ts";
import { parseFilterOptions } from "./bloom.ts";

/**
 * Like a Bloom filter, but keys can be deleted. A key that is added twice must be deleted twice.
 */
export interface CuckooFilter {
  /**
   * Adds one copy of a key. Throws QUOTA (definite) if the filter is full or if it already has
   * eight copies of the key.
   */
  add(key: Key): void;
  /** Returns true if the key is probably in the filter, and false if it certainly is not. */
  has(key: Key): boolean;
  /**
   * Deletes one copy of `key`, and returns whether a copy was found. Delete only keys that you
   * added. Otherwise a different key with the same fingerprint may be removed.
   */
  delete(key: Key): boolean;
  /**
   * Adds all keys of `other`. If they do not fit, throws QUOTA and changes nothing. Throws INVALID
   * if the filters differ in size.
   */
  merge(other: CuckooFilter): this;
  /** The size of the table. */
  readonly sizeBytes: number;
  /** Serialises the filter. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

const OBJECT = "cuckooFilter";
const SLOTS = 4;
const EMPTY = 0;
const LOAD = 0.94;
/**
 * Extra buckets added to every table. Small tables need them because they fill less evenly than
 * large ones.
 */
const SPARE_BUCKETS = 16;
const KICKS_MAX = 1_000;
const BITS_MIN = 8;
const BITS_MAX = 24;

/**
 * Creates a cuckoo filter. It takes 10.6 bits per key at 1 % false positives, and 13.8 bits at 0.1
 * %.
 */
export const cuckooFilter: Restorable<[options: FilterOptions], CuckooFilter> = restorable(
  OBJECT,
  (options) => {
    const [capacity, rate] = parseFilterOptions(OBJECT, options, 1e-6);
    const bits = Math.max(BITS_MIN, Math.ceil(Math.log2((2 * SLOTS) / rate)));
    const buckets = 2 * Math.ceil(capacity / LOAD / SLOTS / 2) + SPARE_BUCKETS;
    return new Cuckoo(
      bits,
      buckets,
      new Uint8Array(requireTableSize(OBJECT, tableBytes(bits, buckets))),
    );
  },
  (body) => {
    const bits = readInteger(body, BITS_MIN, BITS_MAX);
    const buckets = 2 * readInteger(body, 1);
    return new Cuckoo(bits, buckets, body.array(tableBytes(bits, buckets)));
  },
);

/**
 * Returns the table size. It includes three bytes of padding, because each slot is read as a 32-bit
 * word.
 */
function tableBytes(bits: number, buckets: number): number {
  return (bits * buckets * SLOTS) / 8 + 3;
}

class Cuckoo implements CuckooFilter {
  readonly #bits: number;
  readonly #mask: number;
  /** The number of buckets, which is always even. */
  readonly #buckets: number;
  readonly #table: Uint8Array;
  readonly #words: DataView;

  constructor(bits: number, buckets: number, table: Uint8Array) {
    this.#bits = bits;
    this.#mask = (1 << bits) - 1;
    this.#buckets = buckets;
    this.#table = table;
    this.#words = new DataView(table.buffer);
  }

  get sizeBytes(): number {
    return this.#table.length;
  }
  add(key: Key): void {
    const hash = hashKey(OBJECT, key);
    this.#insert(indexBelow(hash[0], this.#buckets), this.#fingerprint(hash));
  }
  has(key: Key): boolean {
    return this.#slotOf(key) >= 0;
  }
  delete(key: Key): boolean {
    const slot = this.#slotOf(key);
    if (slot >= 0) this.#swap(slot, EMPTY);
    return slot >= 0;
  }
  merge(other: Cuckoo): this {
    requireMergeable(
      OBJECT,
      other instanceof Cuckoo && other.#bits === this.#bits && other.#buckets === this.#buckets,
    );
    const merged = new Cuckoo(this.#bits, this.#buckets, this.#table.slice());
    for (let slot = 0; slot < this.#buckets * SLOTS; slot++) {
      const fingerprint = other.#read(slot);
      if (fingerprint !== EMPTY) merged.#insert(Math.floor(slot / SLOTS), fingerprint);
    }
    this.#table.set(merged.#table);
    return this;
  }
  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      body.uint(this.#bits);
      body.uint(this.#buckets / 2);
      body.array(this.#table);
    });
  }

  #insert(first: number, fingerprint: number): void {
    if (this.#place(first, fingerprint)) return;
    const kicked: number[] = [];
    let bucket = first;
    let moving = fingerprint;
    while (kicked.length < KICKS_MAX) {
      bucket = this.#otherBucket(bucket, moving);
      if (this.#place(bucket, moving)) return;
      const slot = bucket * SLOTS + indexBelow(mix(mix(moving) + kicked.length), SLOTS);
      moving = this.#swap(slot, moving);
      kicked.push(slot);
    }
    for (const slot of kicked.reverse()) moving = this.#swap(slot, moving);
    const what = "has no space: it is full, or the same key was added many times";
    throw fail("QUOTA", {
      object: OBJECT,
      what,
      remedy: "Add each key only once. If the filter is full, delete keys or create a larger one.",
    });
  }
  #place(bucket: number, fingerprint: number): boolean {
    const slot = this.#find(bucket, EMPTY);
    if (slot >= 0) this.#swap(slot, fingerprint);
    return slot >= 0;
  }
  #slotOf(key: Key): number {
    const hash = hashKey(OBJECT, key);
    const fingerprint = this.#fingerprint(hash);
    const bucket = indexBelow(hash[0], this.#buckets);
    const slot = this.#find(bucket, fingerprint);
    return slot >= 0 ? slot : this.#find(this.#otherBucket(bucket, fingerprint), fingerprint);
  }
  #fingerprint(hash: Hash): number {
    return 1 + indexBelow(hash[1], this.#mask);
  }
  /**
   * Returns the other of a fingerprint's two possible buckets. The two bucket indexes have an odd
   * sum, so they always differ.
   */
  #otherBucket(bucket: number, fingerprint: number): number {
    const other = (indexBelow(mix(fingerprint), this.#buckets) | 1) - bucket;
    return other < 0 ? other + this.#buckets : other;
  }
  #find(bucket: number, fingerprint: number): number {
    for (let slot = bucket * SLOTS; slot < (bucket + 1) * SLOTS; slot++)
      if (this.#read(slot) === fingerprint) return slot;
    return -1;
  }
  #read(slot: number): number {
    const bit = slot * this.#bits;
    return (this.#words.getInt32(bit >>> 3, true) >>> (bit & 7)) & this.#mask;
  }
  /** Writes a slot and returns its previous value. */
  #swap(slot: number, fingerprint: number): number {
    const before = this.#read(slot);
    const bit = slot * this.#bits;
    const word = this.#words.getInt32(bit >>> 3, true);
    this.#words.setInt32(bit >>> 3, word ^ ((before ^ fingerprint) << (bit & 7)), true);
    return before;
  }
}
