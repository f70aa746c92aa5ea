/**
 * Replaces `digest.ts` in the edge bundle. Web Crypto is asynchronous, but handles compute keys
 * synchronously.
 *
 * Source: FIPS 180-4, sections 4.2.2, 5.1.1, 5.3.3 and 6.2.
 */
import { ByteWriter } from "../base/codec.ts";
import type { Digest, Sha256 } from "../base/ports/digest.ts";

const BLOCK_BYTES = 64;

const PRIMES: number[] = [];
for (let n = 2; PRIMES.length < 64; n++) if (PRIMES.every((p) => n % p !== 0)) PRIMES.push(n);
const fraction = (root: number): number => (root % 1) * 2 ** 32;
const INITIAL = Uint32Array.from(PRIMES.slice(0, 8), (prime) => fraction(Math.sqrt(prime)));
const ROUNDS = Uint32Array.from(PRIMES, (prime) => fraction(Math.cbrt(prime)));

export const hostSha256: Sha256 = Object.assign(start, { hex });

function start(): Digest {
  const input = new ByteWriter();
  return { add: (bytes) => input.array(bytes), take: () => hash(input) };
}

function hex(input: string | Uint8Array): string {
  const digest = start();
  digest.add(typeof input === "string" ? new TextEncoder().encode(input) : input);
  return Array.from(digest.take(), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function hash(input: ByteWriter): Uint8Array {
  const bits = input.length * 8;
  input.u8(0x80);
  while (input.length % BLOCK_BYTES !== BLOCK_BYTES - 8) input.u8(0);
  input.u32(Math.floor(bits / 2 ** 32));
  input.u32(bits >>> 0);
  const blocks = new DataView(input.take().buffer);
  const state = INITIAL.slice();
  for (let at = 0; at < blocks.byteLength; at += BLOCK_BYTES) compress(state, schedule(blocks, at));
  const output = new ByteWriter(32);
  for (const word of state) output.u32(word);
  return output.take();
}

function schedule(blocks: DataView, offset: number): Uint32Array {
  const words = new Uint32Array(64);
  const word = (at: number): number => words[at] as number;
  for (let t = 0; t < 16; t++) words[t] = blocks.getUint32(offset + 4 * t);
  for (let t = 16; t < 64; t++) {
    const [x, y] = [word(t - 15), word(t - 2)];
    const sigma0 = rotate(x, 7) ^ rotate(x, 18) ^ (x >>> 3);
    const sigma1 = rotate(y, 17) ^ rotate(y, 19) ^ (y >>> 10);
    words[t] = word(t - 16) + sigma0 + word(t - 7) + sigma1;
  }
  return words;
}

function compress(state: Uint32Array, words: Uint32Array): void {
  let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state;
  for (let t = 0; t < 64; t++) {
    const choice = (e & f) ^ (~e & g);
    const majority = (a & b) ^ (a & c) ^ (b & c);
    const sum0 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22);
    const sum1 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
    const first = h + sum1 + choice + (ROUNDS[t] as number) + (words[t] as number);
    [h, g, f, e, d, c, b, a] = [g, f, e, (d + first) | 0, c, b, a, (first + sum0 + majority) | 0];
  }
  for (const [at, word] of [a, b, c, d, e, f, g, h].entries())
    state[at] = (state[at] as number) + word;
}

function rotate(word: number, by: number): number {
  return (word >>> by) | (word << (32 - by));
}
