/** Converts the entries of rate limits. Format 1 stored their numbers as text. */
import { fromArray } from "../base/bytes.ts";
import type { Change } from "./change.ts";
import { parseNumbers, type Stored, upgradeLongKey } from "./record.ts";

const TAGS = { short: 0xff, long: 0xfe };
/** Format 1 did not store the count and the burst. Only `list` needs them, and each call sets them. */
const NO_RATE = [0, 0];

export function upgradeLimit({ key, value, prefix, rest }: Stored, change: Change): void {
  const [, policy, path = ""] = /^([tgrw]\d+\/)(.*)$/is.exec(rest) ?? [];
  const [used = "", block = "0"] = value.split(";");
  // A key that was blocked before its first call has no state.
  const state = used === "" && value !== "" ? [0, 0] : parseNumbers(used);
  const blockedUntil = Number(block);
  if (policy === undefined || state === undefined || !Number.isFinite(blockedUntil)) return;
  const entry =
    blockedUntil > 0
      ? encode(TAGS.long, [...NO_RATE, blockedUntil, 0, ...state])
      : encode(TAGS.short, [...NO_RATE, ...state]);
  change.delete(key);
  change.put(prefix + policy + upgradeLongKey(path), entry);
}

function encode(tag: number, numbers: readonly number[]): string {
  const bytes = new Uint8Array(1 + 8 * numbers.length);
  const view = new DataView(bytes.buffer);
  view.setUint8(0, tag);
  for (const [at, number] of numbers.entries()) view.setFloat64(1 + 8 * at, number);
  return fromArray(bytes);
}
