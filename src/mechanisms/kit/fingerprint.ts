/** Payload fingerprints. Equal JSON values have the same fingerprint, regardless of field order. */
import { fromArray, toArray, utf8 } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import type { Sha256 } from "../../base/ports/digest.ts";

/** Returns the fingerprint, or "" if there is no payload. Throws INVALID for a circular payload. */
export function fingerprint(payload: unknown, sha256: Sha256): string {
  if (payload === undefined) return "";
  const digest = sha256();
  digest.add(payload instanceof Uint8Array ? payload : toArray(utf8(canonicalJson(payload))));
  // 128 bits, in hexadecimal.
  const hexadecimal = (byte: string): string => byte.charCodeAt(0).toString(16).padStart(2, "0");
  return Array.from(fromArray(digest.take(), 0, 16), hexadecimal).join("");
}

/** Serialises `payload` as JSON, with the fields of each object sorted by name. */
function canonicalJson(payload: unknown): string {
  const sorted = (_name: string, value: unknown): unknown =>
    typeof value === "object" && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)))
      : typeof value === "bigint"
        ? `${value}n`
        : value;
  try {
    return JSON.stringify(payload, sorted) ?? "";
  } catch (error) {
    const what = `cannot be compared: ${(error as Error).message}`;
    const remedy =
      'Give JSON data or bytes. With @fastify/multipart, set attachFieldsToBody to "keyValues".';
    throw fail("INVALID", { object: "the payload of an idempotency key", what, remedy }, error);
  }
}
