/**
 * Jump consistent hashing, for buckets that are numbered.
 *
 * Invariant: when a bucket is added, a key stays or moves to the new bucket.
 * Source: Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm" (2014).
 */
import { requireInteger } from "../arguments.ts";
import { hashKey, type Key } from "../hash.ts";

/**
 * Returns the bucket of a key, from 0 to `buckets` − 1. Only the last bucket can be removed. Takes
 * O(log buckets) time and no memory.
 */
export function jumpHash(key: Key, buckets: number): number {
  requireInteger("jumpHash", "buckets", buckets, 1, 2 ** 31 - 1);
  const hash = hashKey("jumpHash", key);
  return jump(hash[1], hash[0], buckets);
}

/** The high and low 32 bits of jump hash's multiplier, 2862933555777941757. */
const MULTIPLIER_HIGH = 0x27bb2ee6;
const MULTIPLIER_LOW = 0x87b0b0fd;

/**
 * Computes the jump hash as published by Lamping and Veach. The 64-bit key is passed as two 32-bit
 * halves, because bigint arithmetic is slow.
 */
export function jump(keyHigh: number, keyLow: number, buckets: number): number {
  let high = keyHigh;
  let low = keyLow >>> 0;
  let bucket = 0;
  for (let next = 0; next < buckets;) {
    bucket = next;
    const nextLow = (Math.imul(low, MULTIPLIER_LOW) + 1) >>> 0;
    // The floating-point product is off by far less than 2^31, so rounding gives the exact carry.
    const carry = Math.floor((low * MULTIPLIER_LOW - nextLow) / 2 ** 32 + 0.5);
    high = (Math.imul(high, MULTIPLIER_LOW) + Math.imul(low, MULTIPLIER_HIGH) + carry) | 0;
    low = nextLow;
    next = Math.floor((bucket + 1) * (2 ** 31 / ((high >>> 1) + 1)));
  }
  return bucket;
}
