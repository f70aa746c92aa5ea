/**
 * Framing for the native protocol. A frame is a 32-bit big-endian length followed by that many
 * bytes.
 *
 * Outgoing messages are batched into one write. An incoming chunk is decoded without copying if it
 * holds complete frames.
 */
import {
  ByteReader,
  ByteWriter,
  Malformed,
  REQUEST_ITEMS_MAX,
  u32At,
  type Codec,
} from "../../base/codec.ts";
import { type Failure, failure } from "../../base/errors.ts";
import { STRANGER_MESSAGE_BYTES_MAX } from "../../base/ports/network.ts";

const LENGTH_BYTES = 4;
/**
 * The size limits of one socket write. A full batch is sent immediately, so that the peer can start
 * working on it. With 64 messages per write, the client, server and disk waited for each other, and
 * throughput fell by a quarter.
 */
const BATCH_MESSAGES_MAX = 32;
const BATCH_BYTES_MAX: number = 64 << 10;
/** A writer gives a larger buffer away, so that an idle connection does not keep it. */
const KEPT_BYTES_MAX: number = 256 << 10;
/** Enough of a frame for its length, its kind and its id. */
const HEAD_BYTES = 16;

/** Buffers framed messages until `take` is called. */
export class FrameWriter<T> {
  readonly #codec: Codec<T>;
  readonly #bytesMax: number;
  #writer = new ByteWriter(1 << 10);
  #count = 0;

  constructor(codec: Codec<T>, bytesMax: number) {
    this.#codec = codec;
    this.#bytesMax = bytesMax;
  }
  get length(): number {
    return this.#writer.length;
  }
  /** Whether the batch has reached the byte limit for one write. */
  get large(): boolean {
    return this.#writer.length >= BATCH_BYTES_MAX;
  }
  /** Whether the batch has reached the message limit or the byte limit for one write. */
  get full(): boolean {
    return this.#count >= BATCH_MESSAGES_MAX || this.large;
  }
  /**
   * Appends `message`. Returns false if it exceeds the maximum frame size, and throws if it cannot
   * be encoded. In both cases, it appends nothing.
   */
  add(message: T): boolean {
    const start = this.#writer.length;
    this.#writer.u32(0);
    try {
      this.#codec.encode(this.#writer, message);
    } catch (error) {
      // A partial frame would corrupt the frames after it.
      this.#writer.truncate(start);
      throw error;
    }
    const length = this.#writer.length - start - LENGTH_BYTES;
    if (length > this.#bytesMax) {
      this.#writer.truncate(start);
      return false;
    }
    this.#writer.patchU32(start, length);
    this.#count++;
    return true;
  }
  /** Returns the buffered frames and empties the writer. */
  take(): Uint8Array {
    const isKept = this.#writer.capacity <= KEPT_BYTES_MAX;
    const gathered = isKept ? this.#writer.take() : this.#writer.view();
    if (isKept) this.#writer.reset();
    else this.#writer = new ByteWriter();
    this.#count = 0;
    return gathered;
  }
}

/** The error for a request on which `FrameWriter.add` has thrown `error`. */
export function encodingError(object: string, error: unknown): Failure {
  return failure("INVALID", {
    object,
    what: `cannot be encoded: ${error instanceof Error ? error.message : String(error)}`,
    remedy: "Check that each field has the declared type.",
  });
}

/**
 * Splits incoming bytes into messages. The consumer can stop after any message and resume later.
 */
export class FrameReader<T> {
  readonly #codec: Codec<T>;
  readonly #bytesMax: number;
  /** Bytes that have been received but not yet decoded. */
  #rest: Uint8Array[] = [];
  #restBytes = 0;
  /** The number of bytes that must be buffered before decoding can continue. */
  #needed = LENGTH_BYTES;
  readonly #refuses: ((head: ByteReader) => boolean) | undefined;
  /** The bytes of a refused frame that have yet to arrive. */
  #skipping = 0;

  /**
   * A server passes `refuses`. It gets the head of each frame that is too long for a stranger, and
   * returns true to discard the frame.
   */
  constructor(codec: Codec<T>, bytesMax: number, refuses?: (head: ByteReader) => boolean) {
    this.#codec = codec;
    this.#bytesMax = bytesMax;
    this.#refuses = refuses;
  }

  get bufferedBytes(): number {
    return this.#restBytes;
  }

  /** Whether a complete message may be available. */
  get ready(): boolean {
    return this.#restBytes >= this.#needed;
  }

  /** Buffers `chunk`. Call `take` to decode the messages. */
  push(chunk: Uint8Array): void {
    const skipped = Math.min(this.#skipping, chunk.length);
    this.#skipping -= skipped;
    if (skipped === chunk.length) return;
    this.#rest.push(skipped === 0 ? chunk : chunk.subarray(skipped));
    this.#restBytes += chunk.length - skipped;
    // Tiny chunks would take far more memory than their bytes.
    if (this.#rest.length > 32 + (this.#restBytes >> 10)) this.#rest = [this.#concatenate()];
  }

  /**
   * Passes each complete message to `each`, until `each` returns false. Throws `Malformed` for an
   * invalid frame.
   */
  take(each: (message: T) => boolean): void {
    if (!this.ready) return;
    const array = this.#concatenate();
    let at = 0;
    this.#needed = LENGTH_BYTES;
    while (array.length - at >= LENGTH_BYTES) {
      const length = u32At(array, at);
      if (length > this.#bytesMax)
        throw new Malformed(`a frame of ${length} bytes exceeds the limit of ${this.#bytesMax}`);
      const end = at + LENGTH_BYTES + length;
      if (length > STRANGER_MESSAGE_BYTES_MAX && this.#refuses !== undefined) {
        if (array.length - at < HEAD_BYTES) break;
        if (this.#refuses(new ByteReader(array, at + LENGTH_BYTES, at + HEAD_BYTES))) {
          at = Math.min(end, array.length);
          this.#skipping = end - at;
          continue;
        }
      }
      if (end > array.length) {
        this.#needed = LENGTH_BYTES + length;
        break;
      }
      const wantsMore = each(this.#decode(array, at + LENGTH_BYTES, end));
      at = end;
      if (!wantsMore) break;
    }
    this.#rest = at === array.length ? [] : [array.subarray(at)];
    this.#restBytes = array.length - at;
  }

  #decode(array: Uint8Array, start: number, end: number): T {
    const reader = new ByteReader(array, start, end);
    if (this.#refuses !== undefined) reader.itemsLeft = REQUEST_ITEMS_MAX;
    const message = this.#codec.decode(reader);
    if (!reader.done) throw new Malformed("bytes after the message");
    return message;
  }

  #concatenate(): Uint8Array {
    if (this.#rest.length === 1) return this.#rest[0] as Uint8Array;
    const array = new Uint8Array(this.#restBytes);
    let at = 0;
    for (const part of this.#rest) {
      array.set(part, at);
      at += part.length;
    }
    return array;
  }
}
