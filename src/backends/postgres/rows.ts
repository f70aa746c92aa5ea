/** Encodes the data of the SQL functions. See `commands/escape.ts` for the formats. */
import type { Dialect } from "../commands/dialect.ts";
import { escapeBytes, pack, unescapeBytes, unpack } from "../commands/escape.ts";
import { KEY_BYTES_MAX } from "./read-sql.ts";

export const DIALECT: Dialect = {
  name: "PostgreSQL",
  keyBytesMax: KEY_BYTES_MAX,
  encode: escapeBytes,
  encodeValue: (bytes) => pack(bytes) ?? escapeBytes(bytes),
  decode: (text) => unpack(text) ?? unescapeBytes(text),
};
