/**
 * Encodes and decodes the data of the SQL functions. Rows are JSON arrays, and bytes use
 * PostgreSQL's `escape` format.
 */
import type { Bytes } from "../../base/bytes.ts";
import { after } from "../../base/bytes.ts";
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

export function escapeBytes(bytes: Bytes): string {
  return bytes.replace(
    /[^ -[\]-~]/g,
    (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, "0")}`,
  );
}

export function unescapeBytes(text: string): Bytes {
  if (!text.includes("\\")) return text as Bytes;
  return text.replace(/\\(\\|\d{3})/g, (_, code: string) =>
    code === "\\" ? code : String.fromCharCode(Number.parseInt(code, 8)),
  ) as Bytes;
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
