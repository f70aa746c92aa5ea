/**
 * DDSketch: a histogram whose buckets grow by a constant factor, so that each quantile has a
 * bounded relative error.
 *
 * Invariants:
 * - I1 Bucket i counts the magnitudes in (γ^(i−1), γ^i], where γ = (1 + error) / (1 − error).
 * - I2 The buckets do not depend on the order of values. So merging gives the quantiles of one
 *   sketch of all values.
 *
 * Source: Masson, Rim and Lee, "DDSketch" (2019). Not implemented: collapsing buckets, which would
 * break I1. Only buckets that are in use take memory.
 */
import { intCodec, Malformed, numberCodec, type ByteReader } from "../../base/codec.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger, requireMergeable, requireNumber, requireTotal } from "../arguments.ts";
import { readInteger, readNumber, restorable, store, type Restorable } from "../stored.ts";

export interface DdSketchOptions {
  /** The maximum relative error of a quantile. From 0.0001 to 0.5, default 0.01. */
  readonly relativeError?: number | undefined;
}

/** Estimates quantiles, such as the 99th percentile of a latency. */
export interface DdSketch {
  /**
   * Records a value from −1e100 to 1e100, `count` times (default 1). Magnitudes below 1e-100 count
   * as 0.
   */
  add(value: number, count?: number): void;
  /**
   * Estimates the value of rank ⌊q × (total − 1)⌋. Returns undefined if the sketch is empty. The
   * results for q = 0 and q = 1 are exact.
   */
  quantile(q: number): number | undefined;
  /** The number of recorded values. */
  readonly total: number;
  /** The sum of the values. */
  readonly sum: number;
  /**
   * Adds the values of `other` to this sketch. Merging the same sketch again adds its values again.
   * Throws INVALID unless both sketches have the same relative error.
   */
  merge(other: DdSketch): this;
  /** Serialises the sketch. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

const OBJECT = "ddSketch";
const ERROR_MIN = 0.0001;
const MAGNITUDE_MIN = 1e-100;
const MAGNITUDE_MAX = 1e100;
/**
 * Added to a bucket index to make it positive. The sign of a bucket id is then free to mark
 * negative values, so sorting the ids sorts the buckets by value.
 */
const BIAS = 2 ** 21;

/**
 * Creates a quantile sketch. At 1 % error, it uses up to 116 buckets per order of magnitude that
 * the values span.
 */
export const ddSketch: Restorable<[options?: DdSketchOptions], DdSketch> = restorable(
  OBJECT,
  (options = {}) => {
    requireKnownOptions(OBJECT, options, { relativeError: true });
    return new Histogram(
      requireNumber(OBJECT, "relativeError", options.relativeError ?? 0.01, ERROR_MIN, 0.5),
    );
  },
  (body) => Histogram.read(body),
);

interface Bucket {
  readonly id: number;
  count: number;
}

class Histogram implements DdSketch {
  readonly #error: number;
  readonly #logGamma: number;
  readonly #buckets = new Map<number, Bucket>();
  #sorted: Bucket[] = [];
  #total = 0;
  #sum = 0;
  #min = MAGNITUDE_MAX;
  #max = -MAGNITUDE_MAX;

  constructor(error: number) {
    this.#error = error;
    this.#logGamma = Math.log((1 + error) / (1 - error));
  }
  static read(body: ByteReader): Histogram {
    const sketch = new Histogram(readNumber(body, ERROR_MIN, 0.5));
    sketch.#sum = numberCodec.decode(body);
    sketch.#min = readNumber(body, -MAGNITUDE_MAX, MAGNITUDE_MAX);
    sketch.#max = readNumber(body, -MAGNITUDE_MAX, MAGNITUDE_MAX);
    let id = intCodec.decode(body);
    for (let left = body.uint(); left > 0; left--) {
      id += body.uint();
      if (Math.abs(id) > 2 * BIAS) throw new Malformed("a bucket is out of range");
      const count = readInteger(body, 1, Number.MAX_SAFE_INTEGER - sketch.#total);
      sketch.#total += count;
      sketch.#count(id, count);
    }
    if (!sketch.#isConsistent()) throw new Malformed("the summary contradicts the buckets");
    return sketch;
  }

  get total(): number {
    return this.#total;
  }
  get sum(): number {
    return this.#sum;
  }
  add(value: number, count = 1): void {
    requireNumber(OBJECT, "value", value, -MAGNITUDE_MAX, MAGNITUDE_MAX);
    if (requireInteger(OBJECT, "count", count, 0) === 0) return;
    this.#summarise(count, value * count, value, value);
    this.#count(this.#idOf(value), count);
  }
  quantile(q: number): number | undefined {
    requireNumber(OBJECT, "q", q, 0, 1);
    let rank = Math.floor(q * (this.#total - 1));
    const bucket = this.#inOrder().find(({ count }) => (rank -= count) < 0);
    if (bucket === undefined) return undefined;
    if (q === 0) return this.#min;
    if (q === 1) return this.#max;
    const upper = Math.exp((Math.abs(bucket.id) - BIAS) * this.#logGamma);
    const value = Math.sign(bucket.id) * upper * (1 - this.#error);
    return Math.min(this.#max, Math.max(this.#min, value));
  }
  merge(other: Histogram): this {
    requireMergeable(OBJECT, other instanceof Histogram && other.#error === this.#error);
    this.#summarise(other.#total, other.#sum, other.#min, other.#max);
    for (const { id, count } of other.#buckets.values()) this.#count(id, count);
    return this;
  }
  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      for (const value of [this.#error, this.#sum, this.#min, this.#max])
        numberCodec.encode(body, value);
      const buckets = this.#inOrder();
      let previous = buckets[0]?.id ?? 0;
      intCodec.encode(body, previous);
      body.uint(buckets.length);
      for (const { id, count } of buckets) {
        body.uint(id - previous);
        body.uint(count);
        previous = id;
      }
    });
  }

  #idOf(value: number): number {
    const magnitude = Math.abs(value);
    const id =
      magnitude < MAGNITUDE_MIN ? 0 : BIAS + Math.ceil(Math.log(magnitude) / this.#logGamma);
    return (value < 0 ? -id : id) | 0;
  }
  /** Checks the sum, minimum and maximum against the buckets, with some slack for rounding. */
  #isConsistent(): boolean {
    const [first, last] = [this.#inOrder()[0], this.#inOrder().at(-1)];
    if (first === undefined || last === undefined)
      return this.#sum === 0 && this.#min === MAGNITUDE_MAX && this.#max === -MAGNITUDE_MAX;
    return (
      this.#min <= this.#max &&
      Math.abs(first.id - this.#idOf(this.#min)) <= 1 &&
      Math.abs(last.id - this.#idOf(this.#max)) <= 1 &&
      Math.abs(this.#sum) <= 2 * this.#total * Math.max(-this.#min, this.#max)
    );
  }
  #summarise(count: number, sum: number, min: number, max: number): void {
    this.#total = requireTotal(OBJECT, this.#total + count);
    this.#sum += sum;
    if (min < this.#min) this.#min = min;
    if (max > this.#max) this.#max = max;
  }
  #count(id: number, count: number): void {
    const bucket = this.#buckets.get(id);
    if (bucket === undefined) this.#buckets.set(id, { id, count });
    else bucket.count += count;
  }
  #inOrder(): readonly Bucket[] {
    if (this.#sorted.length !== this.#buckets.size)
      this.#sorted = [...this.#buckets.values()].sort((a, b) => a.id - b.id);
    return this.#sorted;
  }
}
