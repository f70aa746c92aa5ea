/**
 * Run-time argument checks, for callers without type checking. Each check throws INVALID
 * (definite).
 */
import { fail, type QuorateError } from "../base/errors.ts";
import { formatValue } from "../contract/call-options.ts";

/** The maximum size of the array that backs a data structure: 256 MiB. */
export const TABLE_BYTES_MAX: number = 2 ** 28;

/**
 * Returns the error for the invalid argument `name`. `accepted` describes the valid values, and is
 * inserted into the hint "Give …".
 */
export function invalid(
  object: string,
  name: string,
  given: unknown,
  accepted: string,
): QuorateError {
  return fail("INVALID", {
    object,
    what: `${name} is ${formatValue(given)}`,
    remedy: `Give ${accepted}.`,
  });
}

/** Returns `given` if it is a whole number from `min` to `max`. */
export function requireInteger(
  object: string,
  name: string,
  given: unknown,
  min: number,
  max: number = Number.MAX_SAFE_INTEGER,
): number {
  if (typeof given === "number" && Number.isInteger(given) && given >= min && given <= max)
    return given;
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  throw invalid(object, name, given, `a whole number ${range}`);
}

/** Returns `given` if it is a number from `min` to `max`. */
export function requireNumber(
  object: string,
  name: string,
  given: unknown,
  min: number,
  max: number,
): number {
  if (typeof given === "number" && given >= min && given <= max) return given;
  throw invalid(object, name, given, `a number from ${min} to ${max}`);
}

export function requireText(object: string, name: string, given: unknown): string {
  if (typeof given === "string" && given !== "") return given;
  throw invalid(object, name, given, "a string that is not empty");
}

/** Returns `bytes` if it is at most `TABLE_BYTES_MAX`. Otherwise throws INVALID. */
export function requireTableSize(object: string, bytes: number): number {
  if (bytes <= TABLE_BYTES_MAX) return bytes;
  const what = `would need ${Math.ceil(bytes / 2 ** 20)} MiB, and the limit is 256 MiB`;
  throw fail("INVALID", {
    object,
    what,
    remedy: "Accept a larger error, or split the keys among several instances.",
  });
}

export function requireMergeable(object: string, isAlike: boolean): void {
  if (isAlike) return;
  const what = "cannot be merged with a value of another kind or size";
  throw fail("INVALID", {
    object,
    what,
    remedy: "Create both with the same function and the same options.",
  });
}

/**
 * Reports whether `value` is a Uint8Array. Unlike `instanceof`, this also works for arrays from
 * another VM context, such as Jest's sandbox.
 */
export function isByteArray(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === "Uint8Array";
}

/** Returns `total`, the sum of a sketch's counts, if it is a safe integer. */
export function requireTotal(object: string, total: number): number {
  if (total <= Number.MAX_SAFE_INTEGER) return total;
  throw invalid(object, "the sum of all counts", total, "counts that add up to less than 2^53");
}

/** Returns a valid Date as milliseconds since 1970. */
export function requireDate(object: string, name: string, given: Date): number {
  if (Object.prototype.toString.call(given) === "[object Date]" && !Number.isNaN(given.getTime()))
    return given.getTime();
  throw invalid(object, name, given, "a valid Date");
}
