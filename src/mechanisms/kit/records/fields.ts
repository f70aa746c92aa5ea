/**
 * Reads JSON that other programs may have written. A field of the wrong type is treated as missing.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { parseJson } from "./record.ts";

export type Fields = ReadonlyMap<string, unknown>;

/** Parses a stored JSON object. Returns an empty map for any other value. */
export function fieldsOf(value: Bytes): Map<string, unknown> {
  return fieldsIn(parseJson(value));
}

/** Returns the fields of a parsed JSON object, or an empty map for any other value. */
export function fieldsIn(read: unknown): Map<string, unknown> {
  if (typeof read !== "object" || read === null || Array.isArray(read)) return new Map();
  return new Map(Object.entries(read));
}

export function stringIn(fields: Fields, name: string): string | undefined {
  const value = fields.get(name);
  return typeof value === "string" ? value : undefined;
}

export function numberIn(fields: Fields, name: string): number | undefined {
  const value = fields.get(name);
  return Number.isFinite(value) ? (value as number) : undefined;
}

export function integerIn(fields: Fields, name: string): number | undefined {
  const value = fields.get(name);
  return Number.isSafeInteger(value) ? (value as number) : undefined;
}

/** Returns true if the field is `true`, and undefined otherwise. */
export function flagIn(fields: Fields, name: string): true | undefined {
  return fields.get(name) === true ? true : undefined;
}
