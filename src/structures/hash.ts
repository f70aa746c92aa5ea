/**
 * The hash of all structures: MurmurHash3 x86_128 (Appleby, 2011) of a key's UTF-8 bytes, with a
 * fixed seed.
 *
 * Invariants:
 * - I1 The hash of a key never changes. Stored filters and the placement of keys depend on it.
 * - I2 A string and its UTF-8 bytes are the same key. So are a number and its decimal text.
 *
 * The hash has no secret. An attacker who chooses keys can make them collide.
 */
import { toArray, utf8 } from "../base/bytes.ts";
import { invalid, isByteArray } from "./arguments.ts";

/**
 * A value that can be hashed. `42`, `42n`, `"42"` and the UTF-8 bytes of `"42"` are the same key.
 */
export type Key = string | number | bigint | Uint8Array;

/**
 * A 128-bit hash as four signed 32-bit words. To avoid allocation, the next call to the hash
 * function overwrites them.
 */
export type Hash = Readonly<Record<0 | 1 | 2 | 3, number>>;

const SEED = 0x51756f72;
const C1 = 0x239b961b;
const C2 = 0xab0e9789;
const C3 = 0x38b34ae5;
const C4 = 0xa1e38b93;

const result = new Int32Array(4) as Int32Array & Record<keyof Hash, number>;
const scratch = new Uint8Array(256);

/** Hashes a key. Throws an INVALID error about `object` if the value is not a valid key. */
export function hashKey(object: string, key: Key): Hash {
  if (typeof key === "string") return hashText(key);
  if (isByteArray(key)) return murmur3(key, key.length, SEED);
  if (typeof key === "bigint" || Number.isFinite(key)) return hashText(String(key));
  throw invalid(object, "the key", key, "a string, a finite number, a bigint or a Uint8Array");
}

/** A permutation of 32-bit words in which each input bit affects each output bit. */
export function mix(word: number): number {
  let x = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35);
  return x ^ (x >>> 16);
}

/** Maps a uniform 32-bit word to an index below `size`, without a division. */
export function indexBelow(word: number, size: number): number {
  return ((word >>> 0) * 2 ** -32 * size) | 0;
}

function hashText(text: string): Hash {
  const { length } = text;
  if (length <= scratch.length) {
    let allBits = 0;
    for (let at = 0; at < length; at++) allBits |= scratch[at] = text.charCodeAt(at);
    if (allBits < 0x80) return murmur3(scratch, length, SEED);
  }
  const bytes = toArray(utf8(text));
  return murmur3(bytes, bytes.length, SEED);
}

/** Returns the hash of the first `length` bytes. */
export function murmur3(bytes: Uint8Array, length: number, seed: number): Hash {
  let a = seed;
  let b = seed;
  let c = seed;
  let d = seed;
  for (let at = 0; at < length; at += 16) {
    const isWhole = at + 16 <= length;
    a ^= Math.imul(rotate(Math.imul(wordAt(bytes, at, length), C1), 15), C2);
    if (isWhole) a = (Math.imul(rotate(a, 19) + b, 5) + 0x561ccd1b) | 0;
    b ^= Math.imul(rotate(Math.imul(wordAt(bytes, at + 4, length), C2), 16), C3);
    if (isWhole) b = (Math.imul(rotate(b, 17) + c, 5) + 0x0bcaa747) | 0;
    c ^= Math.imul(rotate(Math.imul(wordAt(bytes, at + 8, length), C3), 17), C4);
    if (isWhole) c = (Math.imul(rotate(c, 15) + d, 5) + 0x96cd1c35) | 0;
    d ^= Math.imul(rotate(Math.imul(wordAt(bytes, at + 12, length), C4), 18), C1);
    if (isWhole) d = (Math.imul(rotate(d, 13) + a, 5) + 0x32ac3b17) | 0;
  }
  a = ((a ^ length) + (b ^ length) + (c ^ length) + (d ^ length)) | 0;
  b = mix(((b ^ length) + a) | 0);
  c = mix(((c ^ length) + a) | 0);
  d = mix(((d ^ length) + a) | 0);
  a = (mix(a) + b + c + d) | 0;
  result[0] = a;
  result[1] = a + b;
  result[2] = a + c;
  result[3] = a + d;
  return result;
}

/** Reads a little-endian 32-bit word. Bytes at or beyond `end` count as zero. */
function wordAt(bytes: Uint8Array, at: number, end: number): number {
  if (at + 4 <= end)
    return (
      (bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24)
    );
  let word = 0;
  for (let next = end - 1; next >= at; next--) word = (word << 8) | (bytes[next] as number);
  return word;
}

function rotate(word: number, by: number): number {
  return (word << by) | (word >>> (32 - by));
}
