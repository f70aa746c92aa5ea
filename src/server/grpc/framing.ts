/**
 * gRPC message framing: a one-byte compression flag, a four-byte length, then the message.
 * Compressed messages are rejected.
 *
 * Invariants:
 * - I1 An oversized message is rejected as soon as its header arrives, before its body is buffered.
 * - I2 A message that arrives in a single chunk is not copied.
 * - I3 The buffer for an incomplete message grows with the bytes received, not with the declared
 *   length.
 */
import { STRANGER_MESSAGE_BYTES_MAX } from "../../base/ports/network.ts";
import { ProtoWriter, type Init, type Message } from "../../wire/protobuf.ts";
import { GRPC, RpcStatus } from "./status.ts";

const HEAD_BYTES = 5;
const NOTHING = new Uint8Array(0);

const sharedWriter = new ProtoWriter();

/** Encodes `value` as a framed message. */
export function frame<T extends object>(of: Message<T>, value: Init<T>): Uint8Array {
  sharedWriter.clear();
  writeFrame(sharedWriter, of, value);
  return sharedWriter.take();
}

/** Appends `value` to `writer` as a framed message. */
export function writeFrame<T extends object>(
  writer: ProtoWriter,
  of: Message<T>,
  value: Init<T>,
): void {
  writer.u8(0);
  const length = writer.openU32();
  of.write(writer, value);
  writer.patchU32(length, writer.length - length - 4);
}

/** Returns the frame header for a message that consists of `parts`. */
export function frameHead(parts: readonly Uint8Array[]): Uint8Array {
  const head = new Uint8Array(HEAD_BYTES);
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  new DataView(head.buffer).setUint32(1, length);
  return head;
}

/** Splits a byte stream into messages. */
export class MessageReader {
  readonly #bytesMax: number;
  /** Number of header bytes received so far. */
  #headLength = 0;
  #compressed = 0;
  #messageLength = 0;
  /**
   * Buffers an incomplete message in one array. A list of chunks would be costly if the message
   * arrived byte by byte.
   */
  #partial: Uint8Array = NOTHING;
  #filled = 0;
  readonly #onLong: (() => void) | undefined;

  /** `onLong` is called before a message that is too long for a stranger, and may throw. */
  constructor(bytesMax: number, onLong?: () => void) {
    this.#onLong = onLong;
    this.#bytesMax = bytesMax;
  }

  /** True between two messages. */
  get atBoundary(): boolean {
    return this.#headLength === 0;
  }

  /** Number of bytes buffered for the incomplete message. */
  get bufferedBytes(): number {
    return this.#filled;
  }

  /**
   * Calls `each` for every message that `chunk` completes. Throws `RpcStatus` if a message is
   * compressed or too large.
   */
  push(chunk: Uint8Array, each: (message: Uint8Array) => void): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#headLength < HEAD_BYTES) {
        this.#addToHead(chunk[at++] as number);
        if (this.#headLength < HEAD_BYTES) continue;
        this.#checkHeader();
      }
      const end = Math.min(chunk.length, at + this.#messageLength - this.#filled);
      const part = chunk.subarray(at, end);
      at = end;
      if (this.#filled + part.length < this.#messageLength) return this.#buffer(part);
      each(this.#take(part));
    }
  }

  /** Frees the buffer of the incomplete message. */
  discard(): void {
    this.#partial = NOTHING;
    this.#filled = 0;
  }

  #addToHead(byte: number): void {
    if (this.#headLength++ > 0) this.#messageLength = this.#messageLength * 0x100 + byte;
    else [this.#compressed, this.#messageLength] = [byte, 0];
  }

  /** Throws if the header announces a compressed or oversized message. */
  #checkHeader(): void {
    if (this.#compressed !== 0)
      throw new RpcStatus(GRPC.unimplemented, "grpc: compressed messages are not supported");
    if (this.#messageLength > STRANGER_MESSAGE_BYTES_MAX) this.#onLong?.();
    if (this.#messageLength <= this.#bytesMax) return;
    throw new RpcStatus(
      GRPC.resourceExhausted,
      `grpc: received message larger than max (${this.#messageLength} vs. ${this.#bytesMax})`,
    );
  }

  #take(last: Uint8Array): Uint8Array {
    this.#headLength = 0;
    if (this.#filled === 0) return last;
    this.#buffer(last);
    const message = this.#partial;
    this.discard();
    return message;
  }

  #buffer(part: Uint8Array): void {
    const filled = this.#filled + part.length;
    if (filled > this.#partial.length) {
      const larger = new Uint8Array(Math.min(this.#messageLength, 2 * filled));
      larger.set(this.#partial.subarray(0, this.#filled));
      this.#partial = larger;
    }
    this.#partial.set(part, this.#filled);
    this.#filled = filled;
  }
}
