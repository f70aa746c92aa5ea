/**
 * Encodes procedure arguments and results as UTF-8 JSON. A value is encoded once, and then sent and
 * stored as text. Each reader parses its own copy. The empty string represents undefined.
 */
import type { Bytes } from "../base/bytes.ts";
import { EMPTY, text, utf8 } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";

/** Encodes the arguments of the procedure `name`. Throws INVALID if JSON cannot represent them. */
export function encodeArgs(args: unknown, name: string): Bytes {
  try {
    return args === undefined ? EMPTY : utf8(JSON.stringify(args) ?? "");
  } catch (error) {
    throw fail(
      "INVALID",
      {
        object: `procedure ${name}`,
        what: "was given arguments that JSON cannot represent",
        remedy: "Pass plain objects, arrays, strings, finite numbers, booleans and null.",
      },
      error,
    );
  }
}

/** Parses encoded arguments or an encoded result. Throws SyntaxError if the text is not JSON. */
export function decodeData(json: Bytes): unknown {
  return json === EMPTY ? undefined : JSON.parse(text(json));
}

/** The maximum nesting depth of user data. A result that wraps user data may be deeper. */
export const DATA_DEPTH_MAX = 200;

/** Copies user data through JSON. Throws if the data cannot be encoded or is nested too deeply. */
export function jsonCopy(value: unknown): unknown {
  if (value === undefined) return undefined;
  const copy: unknown = JSON.parse(JSON.stringify(value));
  if (isTooDeep(copy)) throw new RangeError(`it is nested deeper than ${DATA_DEPTH_MAX} levels`);
  return copy;
}

export function isTooDeep(data: unknown, levelsLeft: number = DATA_DEPTH_MAX): boolean {
  if (typeof data !== "object" || data === null) return false;
  return levelsLeft === 0 || Object.values(data).some((each) => isTooDeep(each, levelsLeft - 1));
}
