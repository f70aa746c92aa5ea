/** Payload fingerprints. Equal JSON values have the same fingerprint, regardless of field order. */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { classOf } from "../../../contract/json-data.ts";
import type { Values } from "../../../contract/sql.ts";
import type { Sha256 } from "../../../base/ports/digest.ts";

/** 128 bits, in hexadecimal. */
const DIGITS = 32;

/** Returns the fingerprint, or "" if there is no payload. Throws INVALID if JSON loses a part. */
export function fingerprint(payload: unknown, sha256: Sha256): string {
  if (payload === undefined) return "";
  const input = payload instanceof Uint8Array ? payload : canonicalJson(payload);
  return sha256.hex(input).slice(0, DIGITS);
}

/** Equals `fingerprint` for a list that has no objects, and so no fields to sort. */
export function fingerprintOfList(parts: readonly (string | number)[], sha256: Sha256): string {
  return sha256.hex(JSON.stringify(parts)).slice(0, DIGITS);
}

/** Returns an id that no other namespace of any store has. */
export function idOfNamespace(read: Values, prefix: Bytes, sha256: Sha256): string {
  return read.namespaceId ?? fingerprint([read.storeId, prefix], sha256);
}

/** Serialises `payload` as JSON, with the fields of each object sorted by name. */
export function canonicalJson(payload: unknown): string {
  const sorted = (name: string, value: unknown): unknown => {
    if (typeof value === "bigint") return `${value}n`;
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    // JSON turns a Map or FormData into {}, so all such payloads would be equal.
    if (classOf(value) !== "Object" && !(value instanceof Uint8Array))
      throw new Error(`${name || "it"} is of type ${classOf(value)}`);
    return Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)));
  };
  try {
    return JSON.stringify(payload, sorted) ?? "";
  } catch (error) {
    const what = `cannot be compared: ${(error as Error).message}`;
    const remedy =
      'Give JSON data or bytes. With @fastify/multipart, set attachFieldsToBody to "keyValues".';
    throw fail("INVALID", { object: "the payload of an idempotency key", what, remedy }, error);
  }
}
