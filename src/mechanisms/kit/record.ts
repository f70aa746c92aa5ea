/**
 * Encodes stored records as JSON with a layout version.
 *
 * - A record with a newer layout is refused with LAYOUT, so that an old release cannot corrupt it.
 * - Unknown fields are preserved when a record is rewritten.
 */
import type { Bytes } from "../../base/bytes.ts";
import { text, utf8 } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Schema } from "./schema.ts";

export interface StoredRecord<T extends object> {
  encode(value: T): Bytes;
  /**
   * Decodes a stored value. Throws LAYOUT (definite) if a newer release or another program wrote
   * it.
   */
  decode(kv: Pick<KeyValue, "key" | "value">): T;
}

/** Returns a codec for records that match `schema`. `kind` names the primitive in errors. */
export function record<T extends object>(kind: string, schema: Schema<T>): StoredRecord<T> {
  return {
    encode: (value) => utf8(JSON.stringify({ layout: 1, ...value })),
    decode: ({ key, value }) => {
      const stored = parseObject(value);
      const known = stored["layout"] === 1 ? schema.read(stored) : undefined;
      if (known !== undefined) return Object.assign(stored, known);
      throw fail("LAYOUT", {
        object: `${kind} ${text(key)}`,
        what: "was written in a layout that this version does not know",
        remedy: "Use the version that wrote it, or a newer one.",
      });
    },
  };
}

/** Parses a JSON object. Returns an empty object if `value` is not one. */
function parseObject(value: Bytes): Record<string, unknown> {
  try {
    const read: unknown = JSON.parse(text(value));
    return typeof read === "object" && read !== null ? (read as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}
