/**
 * Encodes stored records as JSON with a layout version.
 *
 * - A record with a newer layout is refused with LAYOUT, so that an old release cannot corrupt it.
 * - Unknown fields are preserved when a record is rewritten.
 */
import { text, utf8, type Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { requireParsable, spendOnJson } from "../../../contract/budget.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { describeMismatch, type Schema } from "./schema.ts";

export interface StoredRecord<T extends object> {
  encode(value: T): Bytes;
  /**
   * Decodes a stored value. Throws LAYOUT (definite) if a newer release or another program wrote
   * it.
   */
  decode(kv: Pick<KeyValue, "key" | "value">): T;
  /** Like `decode`, but returns undefined for a value that it cannot read. */
  read(kv: Pick<KeyValue, "value">): T | undefined;
}

/** The type of the records that a codec stores. */
export type RecordOf<C> = C extends StoredRecord<infer T> ? T : never;

/** Returns a codec for records that match `schema`. `kind` names the primitive in errors. */
export function record<T extends object>(kind: string, schema: Schema<T>): StoredRecord<T> {
  const read: StoredRecord<T>["read"] = ({ value }) => {
    const stored = parseObject(value);
    const known = stored["layout"] === 1 ? schema.read(stored) : undefined;
    return known && Object.assign(stored, known);
  };
  return {
    encode: (value) => {
      const json = JSON.stringify({ layout: 1, ...value });
      requireParsable(kind, json);
      return utf8(json);
    },
    read,
    decode: (kv) => {
      const known = read(kv);
      if (known !== undefined) return known;
      const stored = parseObject(kv.value);
      const detail =
        stored["layout"] === 1 ? `: ${describeMismatch(schema, stored, "record")}` : "";
      throw fail("LAYOUT", {
        object: `${kind} ${text(kv.key)}`,
        what: `was written in a layout that this version does not know${detail}`,
        remedy: "Use the version that wrote it, or a newer one.",
      });
    },
  };
}

/** Reads a JSON value that has no layout version. Returns undefined unless it matches `schema`. */
export function readJson<T>(value: Bytes, schema: Schema<T>): T | undefined {
  return schema.read(parseJson(value));
}

/** Parses a JSON object. Returns an empty object if `value` is not one. */
function parseObject(value: Bytes): Record<string, unknown> {
  const read = parseJson(value);
  return typeof read === "object" && read !== null ? (read as Record<string, unknown>) : {};
}

/** Returns undefined if `value` is not JSON. */
export function parseJson(value: Bytes): unknown {
  spendOnJson(value);
  try {
    return JSON.parse(text(value));
  } catch {
    return undefined;
  }
}
