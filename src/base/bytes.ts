/**
 * Byte strings, the in-memory form of keys and values.
 *
 * A `Bytes` is a JavaScript string in which each character is one byte (U+0000–U+00FF). The
 * JavaScript engine stores it in one byte per character, and compares and hashes it natively. The
 * order matches etcd's order of byte arrays.
 *
 * Invariants:
 * - I1 Every char code of a `Bytes` is ≤ 255.
 * - I2 `a < b` compares in byte order.
 *
 * Conversions use `Buffer` if the runtime has it, and give the same results without it. For
 * integers and framing, see the codecs of each module.
 */
import { assert } from "./assert.ts";

declare const bytesBrand: unique symbol;
/** A string of bytes, one per character. */
export type Bytes = string & { readonly [bytesBrand]: "bytes" };

export const EMPTY: Bytes = "" as Bytes;

interface NodeBuffer {
  latin1Slice(start: number, end: number): string;
  latin1Write(text: string, offset: number, length: number): number;
  utf8Slice(start: number, end: number): string;
}
interface NodeBufferClass {
  from(buffer: ArrayBufferLike, offset: number, length: number): NodeBuffer;
  from(text: string, encoding: "utf8" | "latin1"): NodeBuffer & Uint8Array;
  prototype: NodeBuffer;
}
const nodeBuffer = (globalThis as { Buffer?: NodeBufferClass }).Buffer;
// Both are called with an array as `this`.
// oxlint-disable typescript/unbound-method
const slice = nodeBuffer?.prototype.latin1Slice;
const write = nodeBuffer?.prototype.latin1Write;
// oxlint-enable typescript/unbound-method

// Up to this length, a loop is faster than a native call. The measured crossover is 20–40 bytes on
// Node 20.
const LOOP_MAX = 24;
// The longest string to build by concatenation. V8 stores a longer result as a rope (a tree of
// pieces). A rope of 22 characters took 360 bytes instead of 48.
const CONCATENATE_MAX = 12;

/** Returns the smallest byte string greater than `bytes`. */
export function after(bytes: Bytes): Bytes {
  return `${bytes}\0` as Bytes;
}

/** Returns `array[start, end)` as a byte string. */
export function fromArray(array: Uint8Array, start = 0, end: number = array.length): Bytes {
  assert(start >= 0 && end <= array.length && start <= end, "fromArray: range outside the array");
  if (slice !== undefined && end - start > CONCATENATE_MAX) {
    return slice.call(array, start, end) as Bytes;
  }
  let text = "";
  for (let at = start; at < end; at++) text += String.fromCharCode(array[at] as number);
  return text as Bytes;
}

/** Writes `bytes` into `target` at `offset`. Returns the offset after the last byte written. */
export function writeBytes(bytes: Bytes, target: Uint8Array, offset: number): number {
  const length = bytes.length;
  assert(offset >= 0 && offset + length <= target.length, "writeBytes: does not fit");
  if (write !== undefined && length > LOOP_MAX) {
    write.call(target, bytes, offset, length);
  } else {
    for (let at = 0; at < length; at++) target[offset + at] = bytes.charCodeAt(at);
  }
  return offset + length;
}

/** Copies `bytes` into a new array. */
export function toArray(bytes: Bytes): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  writeBytes(bytes, array, 0);
  return array;
}

// oxlint-disable-next-line no-control-regex -- the range is the definition of ASCII
const ASCII = /^[\x00-\x7f]*$/;

/** Reports whether `bytes` is the same text in UTF-8. */
export function isAscii(bytes: Bytes): boolean {
  return ASCII.test(bytes);
}

/** Encodes `text` as UTF-8. A lone surrogate becomes U+FFFD, as is standard. */
export function utf8(text: string): Bytes {
  if (ASCII.test(text)) return text as Bytes;
  if (nodeBuffer !== undefined && text.length > LOOP_MAX)
    return fromArray(nodeBuffer.from(text, "utf8"));
  let out = "";
  for (const character of text) {
    const read = character.codePointAt(0) as number;
    const point = read >= 0xd800 && read <= 0xdfff ? 0xfffd : read;
    if (point < 0x80) out += character;
    else if (point < 0x800) out += String.fromCharCode(0xc0 | (point >> 6), continuation(point));
    else if (point < 0x10000) {
      out += String.fromCharCode(
        0xe0 | (point >> 12),
        continuation(point >> 6),
        continuation(point),
      );
    } else {
      out += String.fromCharCode(
        0xf0 | (point >> 18),
        continuation(point >> 12),
        continuation(point >> 6),
        continuation(point),
      );
    }
  }
  return out as Bytes;
}

function continuation(bits: number): number {
  return 0x80 | (bits & 0x3f);
}

/** Decodes `bytes` as UTF-8. An invalid sequence becomes U+FFFD. */
export function text(bytes: Bytes): string {
  if (ASCII.test(bytes)) return bytes;
  if (nodeBuffer !== undefined && bytes.length > LOOP_MAX) {
    const decoded = nodeBuffer.from(bytes, "latin1").utf8Slice(0, bytes.length);
    // Let the loop below decode invalid input. For a truncated sequence, `Buffer` emits fewer
    // U+FFFD characters than the loop does.
    if (!decoded.includes("\ufffd") || utf8(decoded) === bytes) return decoded;
  }
  const pieces: string[] = [];
  const points: number[] = [];
  let at = 0;
  while (at < bytes.length) {
    const first = bytes.charCodeAt(at);
    const extra =
      first < 0x80
        ? 0
        : first >= 0xc2 && first < 0xe0
          ? 1
          : first >= 0xe0 && first < 0xf0
            ? 2
            : first >= 0xf0 && first < 0xf5
              ? 3
              : -1;
    const point = extra < 0 ? -1 : codePoint(bytes, at, first, extra);
    // Appending each character to a string would take 32 bytes for each.
    if (points.push(point < 0 ? 0xfffd : point) === PIECE_LENGTH)
      pieces.push(String.fromCodePoint(...points.splice(0)));
    at += point < 0 ? 1 : extra + 1;
  }
  return pieces.join("") + String.fromCodePoint(...points);
}

const PIECE_LENGTH = 4_096;
const LEAST = [0, 0x80, 0x800, 0x10000] as const;

function codePoint(bytes: Bytes, at: number, first: number, extra: number): number {
  if (at + extra >= bytes.length + (extra === 0 ? 1 : 0)) return -1;
  let point = extra === 0 ? first : first & (0x3f >> extra);
  for (let step = 1; step <= extra; step++) {
    const next = bytes.charCodeAt(at + step);
    if ((next & 0xc0) !== 0x80) return -1;
    point = (point << 6) | (next & 0x3f);
  }
  const surrogate = point >= 0xd800 && point <= 0xdfff;
  return point < (LEAST[extra] as number) || point > 0x10ffff || surrogate ? -1 : point;
}

/**
 * Reports whether every character fits in one byte. Use it to check untyped strings at API
 * boundaries.
 */
export function isBytes(value: unknown): value is Bytes {
  return typeof value === "string" && !WIDE.test(value);
}

const WIDE = /[\u0100-\uffff]/;

/**
 * Formats `bytes` for a message. Escapes backslashes and all bytes outside printable ASCII as \xNN.
 */
export function printable(bytes: Bytes): string {
  const pieces: string[] = [];
  for (let at = 0; at < bytes.length; at += PIECE_LENGTH)
    pieces.push(bytes.slice(at, at + PIECE_LENGTH).replaceAll(/[^ -[\]-~]/g, escapeByte));
  return pieces.join("");
}

function escapeByte(byte: string): string {
  return `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
