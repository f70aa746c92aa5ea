/** Writes bytes as ASCII text, in PostgreSQL's `escape` format. */
import { fromArray, type Bytes } from "../../base/bytes.ts";

const NEEDS_ESCAPE = /[^ -[\]-~]/;
/** The text for each byte. */
const ESCAPED = Array.from({ length: 256 }, (_, code) => {
  const byte = String.fromCharCode(code);
  return NEEDS_ESCAPE.test(byte) ? `\\${code.toString(8).padStart(3, "0")}` : byte;
});
const BACKSLASH = 0x5c;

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
