/**
 * Decodes header blocks into request heads.
 *
 * A client usually sends the same short block for every call, so decoded heads are cached by the
 * block's bytes.
 *
 * Invariants:
 * - I1 A cached block was decoded with the current dynamic table and did not modify that table.
 *   Decoding the block again would give the same head.
 * - I2 The cache holds only a few short blocks.
 */
import { assert } from "../../base/assert.ts";
import { HpackDecoder } from "./hpack-decoder.ts";
import type { HeaderField } from "./hpack-static.ts";
import type { RequestHead } from "./request-head.ts";
import { parseRequestHead, areValidTrailers } from "./request-head.ts";
import { LIST_BYTES_MAX } from "./settings.ts";

const BLOCKS_MAX = 8;
const BLOCK_BYTES_MAX = 256;

interface CacheEntry {
  readonly block: Uint8Array;
  readonly head: RequestHead;
}

/** The reason why a header block is not a valid request head. */
export type HeadError = "too long" | "malformed";

export class HeadReader {
  readonly #decoder = new HpackDecoder();
  #cache: CacheEntry[] = [];
  #next = 0;

  /**
   * Decodes the request head in `array[start, end)`. Throws `ConnectionError` if the block is not
   * valid HPACK.
   */
  head(array: Uint8Array, start: number, end: number): RequestHead | HeadError {
    for (const each of this.#cache) if (bytesEqual(each.block, array, start, end)) return each.head;
    const version = this.#decoder.version;
    const fields = this.#read(array, start, end);
    if (fields === undefined) return "too long";
    const head = parseRequestHead(fields);
    if (head === undefined) return "malformed";
    const isCacheable = version === this.#decoder.version && end - start <= BLOCK_BYTES_MAX;
    if (isCacheable) this.#addToCache({ block: array.slice(start, end), head });
    return head;
  }

  /**
   * Decodes a block and returns whether it holds valid trailers. Throws `ConnectionError` if the
   * block is not valid HPACK.
   */
  trailers(array: Uint8Array, start: number, end: number): boolean {
    const fields = this.#read(array, start, end);
    return fields !== undefined && areValidTrailers(fields);
  }

  #read(array: Uint8Array, start: number, end: number): readonly HeaderField[] | undefined {
    const version = this.#decoder.version;
    const fields = this.#decoder.decode(array, start, end, LIST_BYTES_MAX);
    if (version !== this.#decoder.version && this.#cache.length > 0) {
      this.#cache = [];
      this.#next = 0;
    }
    return fields;
  }

  #addToCache(read: CacheEntry): void {
    this.#cache[this.#next] = read;
    this.#next = (this.#next + 1) % BLOCKS_MAX;
    assert(this.#cache.length <= BLOCKS_MAX, "the header cache is bounded");
  }
}

function bytesEqual(block: Uint8Array, array: Uint8Array, start: number, end: number): boolean {
  if (block.length !== end - start) return false;
  for (let at = 0; at < block.length; at++) if (block[at] !== array[start + at]) return false;
  return true;
}
