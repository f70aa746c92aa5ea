/**
 * Reads HTTP/2 frames: a nine-byte header (length, type, flags, stream), then the payload.
 *
 * Invariants:
 * - I1 Only complete frames are delivered. A header that declares an oversized payload ends the
 *   connection.
 * - I2 A frame that arrives in a single chunk is not copied.
 *
 * Source: RFC 9113, §4.1.
 */
import { assert } from "../../base/assert.ts";
import { CODE, ensure } from "./errors.ts";

export const FRAME = {
  data: 0,
  headers: 1,
  priority: 2,
  rstStream: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

export const FLAG = {
  none: 0,
  ack: 0x1,
  endStream: 0x1,
  endHeaders: 0x4,
  padded: 0x8,
  priority: 0x20,
} as const;

export const HEAD_BYTES = 9;
/** Maximum payload size in both directions. Every peer must accept this size. */
export const PAYLOAD_BYTES_MAX = 16_384;

/** Receives frames. The payload is `array[start, end)`. */
export interface FrameSink {
  /** True while the sink cannot accept frames. */
  readonly full: boolean;
  frame(
    type: number,
    flags: number,
    stream: number,
    array: Uint8Array,
    start: number,
    end: number,
  ): void;
}

export class FrameReader {
  /** Buffers an incomplete frame. It grows to the frame's size once the header has arrived. */
  #part: Uint8Array = new Uint8Array(HEAD_BYTES);
  #filled = 0;

  /**
   * Passes complete frames to `sink` until the sink is full. Returns the offset reached in `chunk`.
   * Throws `ConnectionError` if a frame is too large.
   */
  push(chunk: Uint8Array, from: number, sink: FrameSink): number {
    let at = from;
    while (at < chunk.length && !sink.full) {
      if (this.#filled > 0) {
        at = this.#complete(chunk, at, sink);
        continue;
      }
      const frameBytes = chunk.length - at >= HEAD_BYTES ? HEAD_BYTES + payloadBytes(chunk, at) : 0;
      if (frameBytes === 0 || frameBytes > chunk.length - at)
        at = this.#buffer(chunk, at, HEAD_BYTES);
      else {
        deliver(sink, chunk, at, at + frameBytes);
        at += frameBytes;
      }
    }
    return at;
  }

  /** Appends to the incomplete frame, and delivers the frame once it is complete. */
  #complete(chunk: Uint8Array, from: number, sink: FrameSink): number {
    const afterHead = this.#filled < HEAD_BYTES ? this.#buffer(chunk, from, HEAD_BYTES) : from;
    if (this.#filled < HEAD_BYTES) return afterHead;
    const frameBytes = HEAD_BYTES + payloadBytes(this.#part, 0);
    if (this.#part.length < frameBytes) {
      const larger = new Uint8Array(frameBytes);
      larger.set(this.#part);
      this.#part = larger;
    }
    const at = this.#buffer(chunk, afterHead, frameBytes);
    if (this.#filled < frameBytes) return at;
    const frame = this.#part;
    this.#part = new Uint8Array(HEAD_BYTES);
    this.#filled = 0;
    deliver(sink, frame, 0, frameBytes);
    return at;
  }

  #buffer(chunk: Uint8Array, from: number, upTo: number): number {
    assert(this.#filled <= upTo, "the buffered bytes do not exceed the target size");
    const end = Math.min(chunk.length, from + upTo - this.#filled);
    this.#part.set(chunk.subarray(from, end), this.#filled);
    this.#filled += end - from;
    return end;
  }
}

function payloadBytes(array: Uint8Array, at: number): number {
  const bytes =
    ((array[at] as number) << 16) | ((array[at + 1] as number) << 8) | (array[at + 2] as number);
  ensure(bytes <= PAYLOAD_BYTES_MAX, CODE.frameSizeError, "frame too large");
  return bytes;
}

function deliver(sink: FrameSink, array: Uint8Array, start: number, end: number): void {
  const stream = u31(array, start + 5);
  const [type, flags] = [array[start + 3] as number, array[start + 4] as number];
  sink.frame(type, flags, stream, array, start + HEAD_BYTES, end);
}

/** Reads a 31-bit integer, ignoring the reserved high bit. */
export function u31(array: Uint8Array, at: number): number {
  return u32(array, at) & 0x7fff_ffff;
}

export function u32(array: Uint8Array, at: number): number {
  const high = ((array[at] as number) << 8) | (array[at + 1] as number);
  return high * 0x1_0000 + (((array[at + 2] as number) << 8) | (array[at + 3] as number));
}
