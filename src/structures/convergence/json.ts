/**
 * The user's values inside a CRDT. They are kept as JSON text with sorted fields, so equal values
 * have equal text, and no caller can change a stored value.
 */
import { jsonCodec, Malformed, type ByteReader } from "../../base/codec.ts";
import { fail } from "../../base/errors.ts";
import { JSON_REMEDY, toJsonData } from "../../contract/json-data.ts";
import { sortedEntries } from "./crdt.ts";

/** Returns the text of `value`. Throws INVALID if JSON would lose a part of it. */
export function toJson(object: string, value: unknown): string {
  const result = serialise(value);
  if (typeof result === "string") return result;
  throw fail("INVALID", { object, what: result.problem, remedy: JSON_REMEDY });
}

/** Reads a text of `toJson` that was written with `textCodec`. */
export function readJson(body: ByteReader): string {
  const result = serialise(jsonCodec.decode(body));
  if (typeof result === "string") return result;
  throw new Malformed("a value is not JSON data");
}

function serialise(value: unknown): string | { readonly problem: string } {
  const data = toJsonData(value, "value");
  if ("problem" in data) return data;
  if (data.value === undefined) return { problem: "value is undefined" };
  return JSON.stringify(data.value, typeof data.value === "object" ? sortFields : undefined);
}

function sortFields(_name: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(sortedEntries(Object.entries(value)));
}
