/**
 * The keys and records of `once`, and the rules that calls with and without `tx` share.
 *
 * A record is *running* until its claim expires. It is then *unknown* until it is claimed again or
 * resolved. It is *done* once it has a result.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Sha256 } from "../../../base/ports/digest.ts";
import { KEPT_EFFECT_KEY } from "../../../contract/formats.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { fingerprint, fingerprintOfList } from "../../kit/values/fingerprint.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

export const stateSchema = is.shape({
  /** The fingerprint of the payload, or "" if there was no payload. */
  print: is.text,
  /** The id of the current claim, or "" if no claim counts. */
  claim: is.text,
  /** These two determine the `effectKey`. The counter is 0 if it is absent. */
  salt: is.text,
  counter: is.optional(is.count),
  attempt: is.integer,
  /** When the claim expires, in ms. */
  until: is.number,
  /** No transaction takes over the key before this time, because a late step is on its way. */
  reservedUntil: is.optional(is.number),
  /** When the record may be deleted, in ms. */
  keep: is.number,
  /** How long the record is kept after each change. */
  keepMs: is.optional(is.durationMs),
  /** If true, an unknown outcome blocks the key until `resolve` is called. */
  hold: is.optional(is.flag),
  /** If true, the next call may run the work again despite `hold`. */
  rerun: is.optional(is.flag),
  /** If true, the work may have ended unnoticed, so `resolve` need not wait for the claim. */
  isResolvable: is.optional(is.flag),
  done: is.optional(is.flag),
  result: is.optional(is.json),
  /** Why the result of a finished record could not be stored. */
  problem: is.optional(is.shortText),
  /** What the work threw, if that is why the outcome is unknown. */
  error: is.optional(is.shortText),
});
export const onceState = record("once", stateSchema);
export type OnceState = RecordOf<typeof onceState>;

/**
 * The counter of a key's next `effectKey`. `forget` writes it, and it expires at `keep`. In a use
 * record, `claim` is the attempt with `tx` that read the `effectKey`, or "" if several did.
 */
export const counterRecord = record(
  "once",
  is.shape({ counter: is.count, keep: is.number, claim: is.optional(is.text) }),
);
export type Forgotten = RecordOf<typeof counterRecord>;

/** The salt of every `effectKey` in the namespace. It is written once, and never deleted. */
export const SALT_KEY = "o/" as Bytes;
export const saltRecord = record("once", is.shape({ salt: is.text }));

/** These parts follow an object's prefix. They sort after every UTF-8 key, and so after the records. */
export const COUNTERS = "\xfe";
export const INDEX = "\xff";

/** Returns the prefix `o/<name>/` of the object that `key` belongs to. */
export function prefixOf(key: Bytes): string {
  return key.slice(0, key.indexOf("/", key.indexOf("/") + 1) + 1);
}

/** Returns the key of the counter or the index entry that belongs to the record at `key`. */
export function keyIn(part: typeof COUNTERS | typeof INDEX, key: Bytes): Bytes {
  const prefix = prefixOf(key);
  return (prefix + part + key.slice(prefix.length)) as Bytes;
}

type Stored = Pick<KeyValue, "key" | "value"> | undefined;

/** Returns the record in `kv`, unless it has expired. */
export function stateAt(kv: Stored, now: number): OnceState | undefined {
  const state = kv && onceState.decode(kv);
  return state === undefined || deleteTimeOf(state) <= now ? undefined : state;
}

/** Returns the counter in `kv`, unless it has expired. */
export function counterAt(kv: Stored, now: number): number | undefined {
  const stored = kv && counterRecord.decode(kv);
  return stored === undefined || stored.keep <= now ? undefined : stored.counter;
}

/** Returns where a use of the `effectKey` of the record at `key` is stored. */
export function useKeyOf(key: string): Bytes {
  return `${keyIn(COUNTERS, key as Bytes)}\xff` as Bytes;
}

/** Returns the keys that a finished record can have beside it. */
export function keysBeside(key: Bytes): readonly Bytes[] {
  return [keyIn(COUNTERS, key), useKeyOf(key)];
}

/** Reports whether the use in `kv` is that of another attempt with the same `effectKey`. */
export function isUsedByOther(
  kv: Stored,
  { counter = 0, claim }: Pick<OnceState, "counter" | "claim">,
  now: number,
): boolean {
  const use = kv && counterRecord.decode(kv);
  return use?.counter === counter && use.keep > now && use.claim !== claim;
}

/** Returns the counter record to store after the first attempt calls `forget` at `now`. */
export function afterForget(
  { counter = 0, keepMs = 0 }: Pick<OnceState, "counter" | "keepMs">,
  now: number,
): Forgotten {
  return { counter: counter + 1, keep: now + keepMs };
}

/** Reports whether an unknown outcome makes the record wait for `resolve`. */
export function isHeld({ done, hold, rerun }: OnceState): boolean {
  return hold === true && done !== true && rerun !== true;
}

/** Returns when a record expires. It is kept while its work runs, and while it waits for `resolve`. */
export function deleteTimeOf(state: OnceState): number {
  if (state.done === true) return state.keep;
  return isHeld(state) ? Infinity : Math.max(state.keep, state.until);
}

/** Why a call may not run the work now. */
export type Obstacle =
  | { readonly is: "done"; readonly result?: unknown; readonly problem?: string | undefined }
  /** Another caller holds the claim, which expires at `until`, in `leftMs`. */
  | { readonly is: "running"; readonly until: number; readonly leftMs: number }
  | { readonly is: "unknown"; readonly error?: string | undefined }
  /** The key was used with another payload. */
  | { readonly is: "mismatch" };

/** Returns undefined if a new call may run the work. */
export function obstacleIn(
  state: OnceState | undefined,
  { print, hold }: { readonly print: string; readonly hold: boolean },
  now: number,
): Obstacle | undefined {
  if (state === undefined) return undefined;
  if (state.print !== print) return { is: "mismatch" };
  if (state.done === true) return { is: "done", result: state.result, problem: state.problem };
  if (state.until > now) return { is: "running", until: state.until, leftMs: state.until - now };
  return hold && state.rerun !== true ? { is: "unknown", error: state.error } : undefined;
}

/** Returns the `effectKey` of the record at `key`. The salt stands for the store and the namespace. */
export function effectKeyOf(
  key: Bytes,
  { salt, counter = 0 }: Pick<OnceState, "salt" | "counter">,
  sha256: Sha256,
): string {
  if (keepsEffectKey(salt)) return salt.slice(KEPT_EFFECT_KEY.length);
  return fingerprintOfList([salt, key, counter], sha256);
}

/** Reports whether `salt` is that of an upgraded record, and so belongs to this one key. */
export function keepsEffectKey(salt: string): boolean {
  return salt.startsWith(KEPT_EFFECT_KEY);
}

/** Identifies an attempt, and whether it is done. The claim's id is hashed, because it lets a caller finish the work. */
export function etagOf({ claim, attempt, done, until }: OnceState, sha256: Sha256): string {
  return fingerprint([claim, attempt, done === true && until], sha256);
}
