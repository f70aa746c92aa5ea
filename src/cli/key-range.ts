/**
 * Parses the key range of `get`, `del` and `watch`.
 *
 * Invariants:
 * - I1 An empty key with `--prefix` matches every key.
 * - I2 A prefix range ends at the smallest key that sorts after all keys with that prefix.
 */
import type { Bytes } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import { prefixRange } from "../contract/range.ts";
import type { Flags } from "./flags.ts";
import { argumentBytes } from "./output.ts";

/** The bounds of a range request. */
export interface KeyRange {
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
}

/** Returns the range given by `operand` and the flags. Throws INVALID if the flags conflict. */
export function keyRange(operand: string, flags: Flags): KeyRange {
  const escapes = flags.on("escapes");
  const key = argumentBytes(operand, escapes);
  const end = flags.text("range-end");
  if (end !== undefined && flags.on("prefix")) {
    throw fail("INVALID", {
      object: "flags --prefix and --range-end",
      what: "cannot be combined",
      remedy: "Give only one of them.",
    });
  }
  if (flags.on("prefix")) return prefixRange(key);
  if (end === undefined) return { key };
  return { key, end: argumentBytes(end, escapes) };
}
