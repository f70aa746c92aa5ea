/**
 * Framing for the native protocol. A frame is a 32-bit big-endian length followed by that many
 * bytes.
 *
 * Outgoing messages are batched into one write. An incoming chunk is decoded without copying if it
 * holds complete frames.
 */
import { ByteReader, ByteWriter, Malformed, u32At, type Codec } from "../../base/codec.ts";
import { type Failure, failure } from "../../base/errors.ts";

const LENGTH_BYTES = 4;
/**
 * The size limits of one socket write. A full batch is sent immediately, so that the peer can start
 * working on it. With 64 messages per write, the client, server and disk waited for each other, and
 * throughput fell by a quarter.
 */
const BATCH_MESSAGES_MAX = 32;
const BATCH_BYTES_MAX: number = 64 << 10;

/** Buffers framed messages until `take` is called. */
export class FrameWriter<T> {
  readonly #codec: Codec<T>;
  readonly #bytesMax: number;
  readonly #writer = new ByteWriter(16 << 10);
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
    const gathered = this.#writer.take();
    this.#writer.reset();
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

  constructor(codec: Codec<T>, bytesMax: number) {
    this.#codec = codec;
    this.#bytesMax = bytesMax;
  }

  /** Whether a complete message may be available. */
  get ready(): boolean {
    return this.#restBytes >= this.#needed;
  }

  /** Buffers `chunk`. Call `take` to decode the messages. */
  push(chunk: Uint8Array): void {
    this.#rest.push(chunk);
    this.#restBytes += chunk.length;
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
