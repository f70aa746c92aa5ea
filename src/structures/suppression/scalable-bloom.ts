/**
 * A Bloom filter that grows: a series of filters, each larger and stricter than the one before.
 *
 * Invariants:
 * - I1 A key that was added is always found.
 * - I2 The false positive rates of all layers add up to less than the rate that was asked for.
 *
 * Source: Almeida, Baquero, Preguiça and Hutchison, "Scalable Bloom Filters" (2007).
 * Not implemented: merging. The union of two full layers would break I2.
 */
import { must } from "../../base/assert.ts";
import { numberCodec } from "../../base/codec.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireNumber } from "../arguments.ts";
import type { Hash, Key } from "../hash.ts";
import { hashKey } from "../hash.ts";
import type { Restorable } from "../stored.ts";
import { readInteger, readNumber, restorable, store } from "../stored.ts";
import type { BloomFilter } from "./bloom.ts";
import { ClassicBloom } from "./bloom.ts";

export interface ScalableBloomOptions {
  /**
   * The maximum probability that `has` returns true for a key that was never added. Default 0.01.
   */
  readonly falsePositiveRate?: number | undefined;
}

/** A Bloom filter that grows as keys are added. It cannot be merged. */
export type ScalableBloomFilter = Omit<BloomFilter, "merge">;

const OBJECT = "scalableBloomFilter";
const RATE_MIN = 1e-12;
const TIGHTENING = 0.85;

/**
 * Creates a Bloom filter for an unknown number of keys. It takes 14 to 40 bits per key at 1 % false
 * positives, and at least 7 KiB.
 */
export const scalableBloomFilter: Restorable<
  [options?: ScalableBloomOptions],
  ScalableBloomFilter
> = restorable(
  OBJECT,
  (options = {}) => {
    requireKnownOptions(OBJECT, options, { falsePositiveRate: true });
    const { falsePositiveRate = 0.01 } = options;
    return new ScalableBloom(
      requireNumber(OBJECT, "falsePositiveRate", falsePositiveRate, RATE_MIN, 0.5),
      [],
      0,
    );
  },
  (body) => {
    const rate = readNumber(body, RATE_MIN, 0.5);
    const length = readInteger(body, 0, 1_000);
    const layers = Array.from({ length }, () => ClassicBloom.read(body));
    return new ScalableBloom(
      rate,
      layers,
      readInteger(body, 0, length === 0 ? 0 : capacityOf(length - 1)),
    );
  },
);

/**
 * Returns the capacity of the filter at index `layer`. The first holds 4,096 keys, and each later
 * filter holds twice as many, up to a cap that keeps it within `TABLE_BYTES_MAX`.
 */
function capacityOf(layer: number): number {
  return 2 ** Math.min(12 + layer, 24);
}

class ScalableBloom implements ScalableBloomFilter {
  readonly #rate: number;
  readonly #layers: ClassicBloom[];
  /** The number of keys that still fit in the newest filter of the series. */
  #free: number;

  constructor(rate: number, layers: ClassicBloom[], free: number) {
    this.#rate = rate;
    this.#layers = layers;
    this.#free = free;
  }

  get sizeBytes(): number {
    return this.#layers.reduce((sum, layer) => sum + layer.sizeBytes, 0);
  }
  add(key: Key): boolean {
    const hash = hashKey(OBJECT, key);
    if (this.#contains(hash)) return false;
    if (this.#free === 0) this.#grow();
    must(this.#layers.at(-1), "a layer has space").probe(hash, true);
    this.#free--;
    return true;
  }
  has(key: Key): boolean {
    return this.#contains(hashKey(OBJECT, key));
  }
  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      numberCodec.encode(body, this.#rate);
      body.uint(this.#layers.length);
      for (const layer of this.#layers) layer.write(body);
      body.uint(this.#free);
    });
  }
  #contains(hash: Hash): boolean {
    return this.#layers.some((layer) => layer.probe(hash, false));
  }
  #grow(): void {
    const layer = this.#layers.length;
    const rate = this.#rate * (1 - TIGHTENING) * TIGHTENING ** layer;
    this.#layers.push(ClassicBloom.sized(capacityOf(layer), rate));
    this.#free = capacityOf(layer);
  }
}
