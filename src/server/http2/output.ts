/**
 * Encodes outgoing frames into one buffer.
 *
 * Invariants:
 * - I1 A header block is never interrupted by another frame.
 * - I2 No payload exceeds `PAYLOAD_BYTES_MAX`.
 */
import { assert } from "../../base/assert.ts";
import { FLAG, FRAME, HEAD_BYTES, PAYLOAD_BYTES_MAX } from "./frames.ts";

/** Above this size, `take` returns the buffer itself instead of a copy. */
const COPY_BYTES_MAX: number = 32 << 10;
/**
 * Bounds for a new buffer's size. After a large write, the next buffer starts at that write's size.
 */
const BYTES_MIN = 512;
const LARGE_BYTES: number = 160 << 10;
const NOTHING = new Uint8Array(0);
/** The HPACK instruction that sets the dynamic table's size to zero. */
const NO_TABLE = 0x20;

export class Output {
  #array: Uint8Array = NOTHING;
  #length = 0;
  #bytesMin = BYTES_MIN;
  /**
   * Set when the peer lowers its limit for the HPACK dynamic table. The next header block must then
   * start with a table size update.
   */
  needsTableSizeUpdate = false;

  get length(): number {
    return this.#length;
  }

  /** Removes and returns the buffered output. Returns undefined if it is empty. */
  take(): Uint8Array | undefined {
    if (this.#length === 0) return undefined;
    const [array, length] = [this.#array, this.#length];
    const isLarge = length > COPY_BYTES_MAX;
    this.#length = 0;
    this.#bytesMin = isLarge ? Math.min(length, LARGE_BYTES) : BYTES_MIN;
    if (isLarge || array.length > 2 * COPY_BYTES_MAX) this.#array = NOTHING;
    return isLarge ? array.subarray(0, length) : array.slice(0, length);
  }

  /** Writes a HEADERS frame, followed by CONTINUATION frames if needed. */
  block(stream: number, block: Uint8Array, endStream: boolean): void {
    const ends = endStream ? FLAG.endStream : FLAG.none;
    if (this.needsTableSizeUpdate || block.length > PAYLOAD_BYTES_MAX)
      return this.#longBlock(stream, block, ends);
    this.#head(block.length, FRAME.headers, FLAG.endHeaders | ends, stream);
    this.#bytes(block, 0, block.length);
  }

  #longBlock(stream: number, given: Uint8Array, ends: number): void {
    const block = this.needsTableSizeUpdate ? Uint8Array.of(NO_TABLE, ...given) : given;
    this.needsTableSizeUpdate = false;
    for (let at = 0; at < block.length || at === 0; at += PAYLOAD_BYTES_MAX) {
      const end = Math.min(block.length, at + PAYLOAD_BYTES_MAX);
      const last = end === block.length ? FLAG.endHeaders : FLAG.none;
      const [type, flags] = at === 0 ? [FRAME.headers, ends | last] : [FRAME.continuation, last];
      this.#head(end - at, type, flags, stream);
      this.#bytes(block, at, end);
    }
  }

  /** Writes a DATA frame's header. The caller adds the payload with `part`. */
  data(stream: number, length: number): void {
    this.#head(length, FRAME.data, FLAG.none, stream);
  }
  /** Ends a stream without trailers. */
  end(stream: number): void {
    this.#head(0, FRAME.data, FLAG.endStream, stream);
  }
  part(array: Uint8Array, start: number, end: number): void {
    this.#bytes(array, start, end);
  }

  reset(stream: number, code: number): void {
    this.#head(4, FRAME.rstStream, FLAG.none, stream);
    this.#u32(code);
  }

  /** Writes a SETTINGS frame. */
  settings(settings: readonly (readonly [id: number, value: number])[]): void {
    this.#head(6 * settings.length, FRAME.settings, FLAG.none, 0);
    for (const [id, value] of settings) {
      this.#u8(id >>> 8);
      this.#u8(id);
      this.#u32(value);
    }
  }
  settingsAck(): void {
    this.#head(0, FRAME.settings, FLAG.ack, 0);
  }
  pingAck(array: Uint8Array, start: number, end: number): void {
    this.#head(end - start, FRAME.ping, FLAG.ack, 0);
    this.#bytes(array, start, end);
  }
  windowUpdate(stream: number, by: number): void {
    assert(by > 0, "the window increment is positive");
    this.#head(4, FRAME.windowUpdate, FLAG.none, stream);
    this.#u32(by);
  }
  /** Writes a GOAWAY frame. `text` must be ASCII. */
  goAway(last: number, code: number, text: string): void {
    this.#head(8 + text.length, FRAME.goAway, FLAG.none, 0);
    this.#u32(last);
    this.#u32(code);
    for (let at = 0; at < text.length; at++) this.#u8(text.charCodeAt(at));
  }

  #head(length: number, type: number, flags: number, stream: number): void {
    assert(length <= PAYLOAD_BYTES_MAX, "the payload fits in a frame");
    this.#reserve(HEAD_BYTES);
    const [array, at] = [this.#array, this.#length];
    array[at] = length >>> 16;
    array[at + 1] = length >>> 8;
    array[at + 2] = length;
    array[at + 3] = type;
    array[at + 4] = flags;
    this.#length = at + 5;
    this.#u32(stream);
  }
  #bytes(from: Uint8Array, start: number, end: number): void {
    this.#reserve(end - start);
    this.#length = copy(from, start, end, this.#array, this.#length);
  }
  #u32(value: number): void {
    for (let shift = 24; shift >= 0; shift -= 8) this.#u8(value >>> shift);
  }
  #u8(value: number): void {
    this.#reserve(1);
    this.#array[this.#length++] = value;
  }
  #reserve(more: number): void {
    const needed = this.#length + more;
    if (needed <= this.#array.length) return;
    const larger = new Uint8Array(Math.max(needed, this.#bytesMin, this.#array.length * 2));
    larger.set(this.#array.subarray(0, this.#length));
    this.#array = larger;
  }
}

/** Up to this length, copying bytes in a loop is faster than `Uint8Array.set`. */
const LOOP_MAX = 64;

function copy(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): number {
  if (end - start > LOOP_MAX) to.set(from.subarray(start, end), at);
  else for (let each = start; each < end; each++) to[at + each - start] = from[each] as number;
  return at + end - start;
}
