/**
 * Splits a byte stream into the texts of consecutive JSON values.
 *
 * Invariants:
 * - I1 Each emitted text is one value, or the remainder at the end of the stream. The caller's
 *   parser must validate it.
 * - I2 A value over the size limit throws `RpcStatus` before the excess is buffered.
 */
import { ByteWriter, REQUEST_ITEMS_MAX } from "../../base/codec.ts";
import { STRANGER_MESSAGE_BYTES_MAX } from "../../base/ports/network.ts";
import { GRPC, RpcStatus } from "../grpc/status.ts";

const [QUOTE, BACKSLASH, OPEN, CLOSE, OPEN_LIST, CLOSE_LIST] = [34, 92, 123, 125, 91, 93] as const;

export class JsonValues {
  readonly #bytesMax: number;
  readonly #decoder = new TextDecoder("utf-8", { fatal: true });
  readonly #onLong: (() => void) | undefined;
  #value = new ByteWriter();
  /** The objects and lists in the value. */
  #items = 0;
  #depth = 0;
  #inString = false;
  #escaped = false;

  /** `onLong` is called when a value becomes too long for a stranger, and may throw. */
  constructor(bytesMax: number, onLong?: () => void) {
    this.#onLong = onLong;
    this.#bytesMax = bytesMax;
  }

  /** Calls `each` for every value that `chunk` completes. */
  push(chunk: Uint8Array, each: (text: string, bytes: number) => void): void {
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      const code = chunk[at] as number;
      if (!this.#scan(code)) continue;
      // A closing bracket is part of the value, but trailing whitespace is not.
      const end = isSpace(code) ? at : at + 1;
      this.#buffer(chunk.subarray(start, end));
      this.#emit(each);
      start = at + 1;
    }
    this.#buffer(chunk.subarray(start));
  }

  /** Emits the remaining bytes at the end of the stream. */
  end(each: (text: string, bytes: number) => void): void {
    this.#emit(each);
  }

  /** Advances the scanner by one byte. Returns true if the byte ends a value. */
  #scan(code: number): boolean {
    if (this.#inString) {
      if (this.#escaped) this.#escaped = false;
      else if (code === BACKSLASH) this.#escaped = true;
      else if (code === QUOTE) this.#inString = false;
      return false;
    }
    if (code === QUOTE) this.#inString = true;
    else if (code === OPEN || code === OPEN_LIST) {
      this.#depth++;
      this.#items++;
    } else if (code === CLOSE || code === CLOSE_LIST) return --this.#depth <= 0;
    return this.#depth === 0 && isSpace(code);
  }

  #buffer(part: Uint8Array): void {
    if (part.length === 0) return;
    const [before, after] = [this.#value.length, this.#value.length + part.length];
    if (before <= STRANGER_MESSAGE_BYTES_MAX && after > STRANGER_MESSAGE_BYTES_MAX)
      this.#onLong?.();
    if (after > this.#bytesMax || this.#items > REQUEST_ITEMS_MAX)
      throw new RpcStatus(
        GRPC.resourceExhausted,
        `quorate: the JSON request is longer than ${this.#bytesMax} bytes or ${REQUEST_ITEMS_MAX} objects`,
      );
    this.#value.array(part);
  }

  #emit(each: (text: string, bytes: number) => void): void {
    const bytes = this.#value.view();
    if (bytes.length > 0) this.#value = new ByteWriter();
    this.#items = 0;
    this.#depth = 0;
    const text = this.#decode(bytes);
    if (text.trim() !== "") each(text, bytes.length);
  }

  #decode(bytes: Uint8Array): string {
    try {
      return this.#decoder.decode(bytes);
    } catch {
      throw new RpcStatus(GRPC.invalidArgument, "quorate: the request is not valid UTF-8");
    }
  }
}

function isSpace(code: number): boolean {
  return code === 32 || (code >= 9 && code <= 13);
}
