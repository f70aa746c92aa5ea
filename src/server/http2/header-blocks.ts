/**
 * Reassembles header blocks that span several frames.
 *
 * Invariants:
 * - I1 No other frame comes between HEADERS and the last CONTINUATION.
 * - I2 A block has a maximum number of frames and of encoded bytes, regardless of its decoded size.
 *
 * Source: RFC 9113, §4.3 and §6.10.
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/codec.ts";
import { CODE, ensure } from "./errors.ts";
import { LIST_BYTES_MAX } from "./settings.ts";

/**
 * Maximum size of an encoded header block. Huffman coding can make headers larger, but only a
 * malicious client would exceed this size.
 */
const BLOCK_BYTES_MAX: number = 4 * LIST_BYTES_MAX;
const FRAMES_MAX = 16;

/** Buffers an incomplete header block. */
export class HeaderBlocks {
  readonly #buffer = new ByteWriter();
  #frames = 0;
  stream = 0;
  endStream = false;

  /** Whether a block is waiting for more CONTINUATION frames. */
  get open(): boolean {
    return this.#frames > 0;
  }

  begin(stream: number, endStream: boolean, part: Uint8Array): void {
    assert(!this.open, "only one header block is open at a time");
    this.stream = stream;
    this.endStream = endStream;
    this.#frames = 1;
    this.#buffer.array(part);
  }

  /** Appends a fragment. Throws `ConnectionError` if the block exceeds a limit. */
  add(part: Uint8Array): void {
    assert(this.open, "a header block is open");
    this.#frames++;
    this.#buffer.array(part);
    const withinLimits = this.#frames <= FRAMES_MAX && this.#buffer.length <= BLOCK_BYTES_MAX;
    ensure(withinLimits, CODE.enhanceYourCalm, "header block too large");
  }

  take(): Uint8Array {
    const block = this.#buffer.take();
    this.#buffer.reset();
    this.#frames = 0;
    return block;
  }
}
