/** The data of the large keyspace: short, sequential keys with small values. */
import type { Bytes } from "../src/base/bytes.ts";

export const SMALL_VALUE: Bytes = "v".repeat(64) as Bytes;

/** All keys are in the range from `PREFIX` to `END`. */
export const PREFIX: Bytes = "keys/" as Bytes;
export const END: Bytes = "keys0" as Bytes;

export function keyOf(number: number): Bytes {
  return `${PREFIX}${String(number).padStart(9, "0")}` as Bytes;
}
