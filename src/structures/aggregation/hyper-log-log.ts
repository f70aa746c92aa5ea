/**
 * HyperLogLog: a key chooses a register, which keeps the longest run of leading zeros that it has
 * seen in a hash.
 *
 * Invariant: the registers depend only on the set of keys. So merging two sketches gives the sketch
 * of the union.
 * Sources: Flajolet, Fusy, Gandouet and Meunier, "HyperLogLog" (2007). The estimator is from Ertl,
 * "New Cardinality Estimation Algorithms for HyperLogLog Sketches" (2017), which needs no table of
 * corrections. Not implemented: Ertl's correction for saturated registers, which matters only near
 * 2^32 keys per register.
 */
import { Malformed } from "../../base/codec.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger, requireMergeable } from "../arguments.ts";
import { hashKey, type Key } from "../hash.ts";
import { readInteger, restorable, store, type Restorable } from "../stored.ts";

export interface HyperLogLogOptions {
  /**
   * From 6 to 18. The sketch takes 2^precision bytes. Default 14: 16 KiB, and a standard error of
   * 0.81 %.
   */
  readonly precision?: number | undefined;
}

/** Estimates the number of distinct keys. */
export interface HyperLogLog {
  add(key: Key): void;
  /**
   * Returns the estimate, with a standard error of 1.04 / √(2^precision). Scans the whole sketch.
   */
  count(): number;
  /**
   * Adds all keys of `other` to this sketch. Merging the same sketch again changes nothing. Throws
   * INVALID unless both sketches have the same precision.
   */
  merge(other: HyperLogLog): this;
  /** Serialises the sketch. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

const OBJECT = "hyperLogLog";
const PRECISION_MIN = 6;
const PRECISION_MAX = 18;
const RANK_MAX = 33;

/** Creates a sketch that counts distinct keys in constant memory. */
export const hyperLogLog: Restorable<[options?: HyperLogLogOptions], HyperLogLog> = restorable(
  OBJECT,
  (options = {}) => {
    requireKnownOptions(OBJECT, options, { precision: true });
    const precision = requireInteger(
      OBJECT,
      "precision",
      options.precision ?? 14,
      PRECISION_MIN,
      PRECISION_MAX,
    );
    return new Registers(precision, new Uint8Array(1 << precision));
  },
  (body) => {
    const precision = readInteger(body, PRECISION_MIN, PRECISION_MAX);
    const ranks = body.array(1 << precision);
    if (ranks.some((rank) => rank > RANK_MAX)) throw new Malformed("a register is out of range");
    return new Registers(precision, ranks);
  },
);

class Registers implements HyperLogLog {
  readonly #precision: number;
  readonly #ranks: Uint8Array;

  constructor(precision: number, ranks: Uint8Array) {
    this.#precision = precision;
    this.#ranks = ranks;
  }

  add(key: Key): void {
    const hash = hashKey(OBJECT, key);
    this.#raise(hash[0] >>> (32 - this.#precision), Math.clz32(hash[1]) + 1);
  }
  count(): number {
    const { length } = this.#ranks;
    let empty = 0;
    let sum = 0;
    for (const rank of this.#ranks) {
      if (rank === 0) empty++;
      else sum += 2 ** -rank;
    }
    if (empty === length) return 0;
    return Math.round(length ** 2 / (2 * Math.LN2) / (length * sigma(empty / length) + sum));
  }
  merge(other: Registers): this {
    requireMergeable(OBJECT, other instanceof Registers && other.#precision === this.#precision);
    other.#ranks.forEach((rank, at) => this.#raise(at, rank));
    return this;
  }
  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      body.uint(this.#precision);
      body.array(this.#ranks);
    });
  }
  #raise(at: number, rank: number): void {
    if (rank > (this.#ranks[at] as number)) this.#ranks[at] = rank;
  }
}

/**
 * Returns the contribution of the empty registers: Ertl's σ(x) = x + Σ x^(2^k) · 2^(k−1), for x
 * below 1.
 */
function sigma(x: number): number {
  let sum = x;
  for (let power = x * x, factor = 1; power > 0; power *= power, factor *= 2) sum += power * factor;
  return sum;
}
