/**
 * Encodes and decodes the data of the SQL functions. Rows are JSON arrays, and bytes use
 * PostgreSQL's `escape` format.
 */
import type { Bytes } from "../../base/bytes.ts";
import { after, fromArray } from "../../base/bytes.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { OPEN_END } from "../../contract/requests.ts";

export type Row = readonly [
  key: string,
  value: string,
  created: number,
  modified: number,
  version: number,
  lease: string,
];

export function keyValue(row: Row): KeyValue {
  return {
    key: unescapeBytes(row[0]),
    value: unescapeBytes(row[1]),
    createRevision: row[2],
    modRevision: row[3],
    version: row[4],
    lease: BigInt(row[5]),
  };
}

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

export interface Bounds {
  readonly key: string;
  /** Null if the range has no upper bound. */
  readonly end: string | null;
}

/**
 * Returns the bounds of a range or a single key. The bounds exclude the empty key, which the schema
 * reserves.
 */
export function bounds(range: { readonly key: Bytes; readonly end?: Bytes | undefined }): Bounds {
  const { key, end } = range;
  return {
    key: escapeBytes(key === "" ? after(key) : key),
    end: end === OPEN_END ? null : escapeBytes(end ?? after(key)),
  };
}

/**
 * Formats `data` as a dollar-quoted JSON literal, because a multi-statement query cannot have
 * parameters. Every `$` is escaped, so the data cannot end the literal.
 */
export function jsonLiteral(data: unknown): string {
  return `$$${JSON.stringify(data).replaceAll("$", "\\u0024")}$$`;
}
