/**
 * A hash table of a connection's open streams, plus the ids of recently closed streams.
 *
 * `sliding-window.ts` in `base` explains why this is not a Map. Ids increase by two, so consecutive
 * streams use consecutive buckets and rarely collide.
 *
 * Invariants:
 * - I1 A stream is in the table exactly while it is open.
 * - I2 Recently closed ids are kept, in order to handle frames that were in flight when the stream
 *   closed.
 */
import { assert } from "../../base/assert.ts";
import type { Http2Stream } from "./stream.ts";

const RESET_REMEMBERED = 1_024;
const ENDED_REMEMBERED = 64;

/**
 * How a stream closed:
 * - `ended`: the client must not send on it any more.
 * - `reset`: the server reset it, and the client may still be sending.
 */
export type Closing = "ended" | "reset";

export class StreamTable {
  #buckets: (Http2Stream | undefined)[] = Array.from({ length: 64 }, () => undefined);
  #size = 0;
  readonly #reset = new LastIds(RESET_REMEMBERED);
  readonly #ended = new LastIds(ENDED_REMEMBERED);

  get size(): number {
    return this.#size;
  }

  get(id: number): Http2Stream | undefined {
    let stream = this.#buckets[this.#bucketOf(id)];
    while (stream !== undefined && stream.id !== id) stream = stream.next;
    return stream;
  }

  add(stream: Http2Stream): void {
    assert(stream.next === undefined && this.get(stream.id) === undefined, "an id is used once");
    if (this.#size >= this.#buckets.length) this.#grow();
    this.#put(stream);
    this.#size++;
  }

  remove(stream: Http2Stream, how: Closing): void {
    this.remember(stream.id, how);
    const bucket = this.#bucketOf(stream.id);
    const { next } = stream;
    stream.next = undefined;
    let before = this.#buckets[bucket];
    if (before === stream) this.#buckets[bucket] = next;
    else {
      while (before !== undefined && before.next !== stream) before = before.next;
      assert(before !== undefined, "a stream that is removed is in the table");
      before.next = next;
    }
    this.#size--;
  }

  /** Records `id` as closed. */
  remember(id: number, how: Closing): void {
    if (how === "reset") this.#reset.add(id);
    else this.#ended.add(id);
  }

  /** Returns how the stream closed, or undefined if it is not among the recently closed streams. */
  closing(id: number): Closing | undefined {
    if (this.#reset.has(id)) return "reset";
    return this.#ended.has(id) ? "ended" : undefined;
  }

  all(): readonly Http2Stream[] {
    const all: Http2Stream[] = [];
    for (const first of this.#buckets)
      for (let stream = first; stream !== undefined; stream = stream.next) all.push(stream);
    assert(all.length === this.#size, "the size matches the number of streams");
    return all;
  }

  #bucketOf(id: number): number {
    return (id >>> 1) & (this.#buckets.length - 1);
  }

  #put(stream: Http2Stream): void {
    const bucket = this.#bucketOf(stream.id);
    stream.next = this.#buckets[bucket];
    this.#buckets[bucket] = stream;
  }

  #grow(): void {
    const all = this.all();
    this.#buckets = Array.from({ length: this.#buckets.length * 2 }, () => undefined);
    for (const stream of all) this.#put(stream);
  }
}

class LastIds {
  readonly #ids: Int32Array;
  #at = 0;

  constructor(most: number) {
    this.#ids = new Int32Array(most);
  }
  add(id: number): void {
    this.#ids[this.#at] = id;
    this.#at = (this.#at + 1) % this.#ids.length;
  }
  has(id: number): boolean {
    return this.#ids.includes(id);
  }
}
