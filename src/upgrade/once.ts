/** Converts the keys of `once` and `sagaGuard`. Format 1 stored each `effectKey` instead of a salt. */
import { KEPT_EFFECT_KEY } from "../contract/formats.ts";
import type { Change } from "./change.ts";
import { upgradeSweepMarker } from "./others.ts";
import { encodeFields, parseFields, type Stored, upgradeLongKey } from "./record.ts";

const INDEX = "\xff";

export async function upgradeOnce(stored: Stored, change: Change): Promise<void> {
  const { key, value, prefix, rest } = stored;
  if (rest === "") return upgradeSweepMarker(stored, change);
  const { effect, ...record } = parseFields(value);
  if (record["layout"] !== 1 || typeof effect !== "string") return;
  change.delete(key);
  // This record only reserved the name for calls with `tx`.
  if (rest === INDEX) return;
  const name = upgradeLongKey(rest);
  change.put(prefix + name, encodeFields({ ...record, salt: KEPT_EFFECT_KEY + effect }));
  const entry = name === rest ? undefined : await change.get(prefix + INDEX + rest);
  if (entry === undefined) return;
  change.delete(prefix + INDEX + rest);
  change.put(prefix + INDEX + name, entry);
}
