/** Encodes the data of the SQL functions. Bytes use PostgreSQL's `escape` format. */
import type { Dialect } from "../commands/dialect.ts";
import { escapeBytes, unescapeBytes } from "../commands/escape.ts";
import { KEY_BYTES_MAX } from "./read-sql.ts";

export const DIALECT: Dialect = {
  name: "PostgreSQL",
  keyBytesMax: KEY_BYTES_MAX,
  encode: escapeBytes,
  decode: unescapeBytes,
};
