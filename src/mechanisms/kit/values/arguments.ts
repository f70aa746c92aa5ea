/**
 * Validates arguments that become part of a key. Each function throws INVALID if its argument is
 * invalid.
 */
import type { PrimitiveObject } from "../object/object.ts";

export const ID_LENGTH_MAX = 256;
export const YEAR_MS: number = 365 * 86_400_000;

/**
 * Requires text of 1 to 256 characters. Ids often come from a request, so their length is limited.
 */
export function requireId(on: PrimitiveObject, what: string, id: unknown): void {
  const remedy = `Give text of 1 to ${ID_LENGTH_MAX} characters.`;
  // A lone surrogate has no UTF-8 encoding, so two different ids could map to the same key.
  if (typeof id !== "string" || id === "" || /\p{Surrogate}/u.test(id))
    throw on.invalidValue(what, id, remedy);
  if (id.length > ID_LENGTH_MAX) throw on.invalid(`${what} has ${id.length} characters`, remedy);
}

/** Requires a whole number of milliseconds between 1 ms and one year. */
export function requireDuration(on: PrimitiveObject, what: string, ms: unknown): void {
  if (typeof ms === "number" && Number.isInteger(ms) && ms >= 1 && ms <= YEAR_MS) return;
  throw on.invalidValue(what, ms, "Give whole milliseconds, from 1 to a year.");
}
