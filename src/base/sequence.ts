/**
 * A list that grows at the end and shrinks from the front, stored in fixed-size chunks. A value
 * keeps its position until it is removed.
 *
 * A plain array is copied when it grows or loses its first element. With a million values, one such
 * copy takes 20 to 60 ms on Node 20. Chunks avoid that pause.
 */
import { assert } from "./assert.ts";

const CHUNK_BITS = 12;
const CHUNK: number = 1 << CHUNK_BITS;

export class Sequence<T> {
  #chunks: (T | undefined)[][] = [];
  /** The position at which the first chunk starts. Always a multiple of the chunk size. */
  #origin = 0;
  #start = 0;
  #end = 0;

  /** The position of the first remaining value. */
  get start(): number {
    return this.#start;
  }
  /** The position that the next value gets. */
  get end(): number {
    return this.#end;
  }

  push(value: T): void {
    const at = this.#end - this.#origin;
    const chunk = this.#chunks[at >>> CHUNK_BITS];
    if (chunk === undefined) this.#chunks.push([value]);
    else chunk.push(value);
    this.#end++;
  }

  /** Returns the value at `position`, or undefined if the position is outside [start, end). */
  at(position: number): T | undefined {
    if (position < this.#start || position >= this.#end) return undefined;
    const at = position - this.#origin;
    return this.#chunks[at >>> CHUNK_BITS]?.[at & (CHUNK - 1)];
  }

  /** Removes and returns the last value. */
  pop(): T | undefined {
    if (this.#end === this.#start) return undefined;
    this.#end--;
    const at = this.#end - this.#origin;
    const chunk = this.#chunks[at >>> CHUNK_BITS] as T[];
    const value = chunk.pop();
    if (chunk.length === 0) this.#chunks.pop();
    return value;
  }

  /** Drops the first value, and releases it at once: its chunk may stay long, and values can be large. */
  dropFirst(): void {
    assert(this.#start < this.#end, "dropFirst: the sequence is empty");
    (this.#chunks[0] as (T | undefined)[])[this.#start++ - this.#origin] = undefined;
    if (this.#start - this.#origin < CHUNK) return;
    this.#chunks.shift();
    this.#origin += CHUNK;
  }
}
