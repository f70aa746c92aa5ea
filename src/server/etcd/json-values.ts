/**
 * Splits a byte stream into the texts of consecutive JSON values.
 *
 * Invariants:
 * - I1 Each emitted text is one value, or the remainder at the end of the stream. The caller's
 *   parser must validate it.
 * - I2 A value over the size limit throws `RpcStatus` before the excess is buffered.
 */
import { GRPC, RpcStatus } from "../grpc/status.ts";

const [QUOTE, BACKSLASH, OPEN, CLOSE, OPEN_LIST, CLOSE_LIST] = [34, 92, 123, 125, 91, 93] as const;

export class JsonValues {
  readonly #bytesMax: number;
  readonly #decoder = new TextDecoder("utf-8", { fatal: true });
  #parts: Uint8Array[] = [];
  #bufferedBytes = 0;
  #depth = 0;
  #inString = false;
  #escaped = false;

  constructor(bytesMax: number) {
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
    else if (code === OPEN || code === OPEN_LIST) this.#depth++;
    else if (code === CLOSE || code === CLOSE_LIST) return --this.#depth <= 0;
    return this.#depth === 0 && isSpace(code);
  }

  #buffer(part: Uint8Array): void {
    if (part.length === 0) return;
    this.#bufferedBytes += part.length;
    if (this.#bufferedBytes > this.#bytesMax)
      throw new RpcStatus(
        GRPC.resourceExhausted,
        `quorate: the JSON request is longer than ${this.#bytesMax} bytes`,
      );
    this.#parts.push(part.slice());
  }

  #emit(each: (text: string, bytes: number) => void): void {
    const bytes = concat(this.#parts, this.#bufferedBytes);
    this.#parts = [];
    this.#bufferedBytes = 0;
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

function concat(parts: readonly Uint8Array[], length: number): Uint8Array {
  if (parts.length === 1) return parts[0] as Uint8Array;
  const result = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    result.set(part, at);
    at += part.length;
  }
  return result;
}
