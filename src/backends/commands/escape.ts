/** Writes bytes as ASCII text: in PostgreSQL's `escape` format, or in base64 if that is shorter. */
import { must } from "../../base/assert.ts";
import { fromBase64, toBase64 } from "../../base/base64.ts";
import { fromArray, type Bytes } from "../../base/bytes.ts";

const NEEDS_ESCAPE = /[^ -[\]-~]/;
/** The text for each byte. */
const ESCAPED = Array.from({ length: 256 }, (_, code) => {
  const byte = String.fromCharCode(code);
  return NEEDS_ESCAPE.test(byte) ? `\\${code.toString(8).padStart(3, "0")}` : byte;
});
const BACKSLASH = 0x5c;
/** Precedes base64. Neither escaped text nor JSON can begin with it. */
const BASE64_MARK = "\\b";
/** A shorter value is always escaped. */
export const PACKED_BYTES_MIN = 256;

/** Returns `bytes` as marked base64, or undefined if escapes would be shorter. */
export function pack(bytes: Bytes): string | undefined {
  if (bytes.length < PACKED_BYTES_MIN || !NEEDS_ESCAPE.test(bytes)) return undefined;
  let escapes = 0;
  for (let at = 0; at < bytes.length; at++)
    if (ESCAPED[bytes.charCodeAt(at)]?.length !== 1) escapes++;
  // In JSON, an escape adds four characters. Base64 adds a third.
  return 4 * escapes > bytes.length / 3 ? BASE64_MARK + toBase64(bytes) : undefined;
}

/** Reverses `pack`. Returns undefined for any other text. */
export function unpack(text: string): Bytes | undefined {
  if (!text.startsWith(BASE64_MARK)) return undefined;
  return must(fromBase64(text.slice(BASE64_MARK.length)), "a packed value is not base64");
}

export function escapeBytes(bytes: Bytes): string {
  if (!NEEDS_ESCAPE.test(bytes)) return bytes;
  return Array.from(bytes, (byte) => ESCAPED[byte.charCodeAt(0)]).join("");
}

export function unescapeBytes(text: string): Bytes {
  if (!text.includes("\\")) return text as Bytes;
  const bytes = new Uint8Array(text.length);
  let [at, length] = [0, 0];
  const next = (): number => text.charCodeAt(at++);
  while (at < text.length) {
    const code = next();
    const first = code === BACKSLASH ? next() : BACKSLASH;
    bytes[length++] =
      first === BACKSLASH ? code : ((first & 7) << 6) | ((next() & 7) << 3) | (next() & 7);
  }
  return fromArray(bytes, 0, length);
}
