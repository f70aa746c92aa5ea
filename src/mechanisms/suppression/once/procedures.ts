/**
 * The procedures of `once`. Each idempotency key has one record.
 *
 * A record is *running* until its claim expires. It is then *unknown* until it is claimed again or
 * resolved. It is *done* once it has a result.
 *
 * Invariants:
 * - I1 Only the current claim can finish a record.
 * - I2 An expired record is deleted, unless it is waiting for `resolve`.
 * - I3 A record has an index entry if and only if an unknown outcome would make it wait for
 *   `resolve`. The entry holds the deadline of the claim, so `explain` need not read all records.
 *
 * Cost: each step reads one or two keys and writes at most three. One scheduled sweep per object
 * deletes expired records in pages.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/batch.ts";
import { record, type RecordOf } from "../../kit/record.ts";
import { putSwept, sweepLater, sweepProcedure } from "../../kit/sweep.ts";
import * as is from "../../kit/schema.ts";

export const onceState = record(
  "once",
  is.shape({
    /** The fingerprint of the payload, or "" if there was no payload. */
    print: is.text,
    /** The id of the current claim. */
    claim: is.text,
    /** The id of the first claim, which serves as the `effectKey`. */
    effect: is.text,
    attempt: is.integer,
    /** When the claim expires, in ms. */
    until: is.number,
    /** When the record may be deleted, in ms. */
    keep: is.number,
    /** How long the record is kept after each change. */
    keepMs: is.optional(is.durationMs),
    /** If true, an unknown outcome blocks the key until `resolve` is called. */
    hold: is.optional(is.flag),
    /** If true, the next call may run the work again despite `hold`. */
    rerun: is.optional(is.flag),
    done: is.optional(is.flag),
    result: is.optional(is.json),
    /** Why the result of a finished record could not be stored. */
    problem: is.optional(is.shortText),
    /** What the work threw, if that is why the outcome is unknown. */
    error: is.optional(is.shortText),
  }),
);
export type OnceState = RecordOf<typeof onceState>;

/** One caller's operation. `key` is the key of the record, and `claim` is the caller's claim id. */
export type OnceStep = { readonly key: string; readonly claim: string } & (
  | {
      readonly do: "begin";
      readonly print: string;
      readonly claimMs: number;
      readonly keepMs: number;
      readonly hold: boolean;
    }
  | { readonly do: "extend"; readonly claimMs: number }
  | { readonly do: "finish"; readonly result?: unknown; readonly problem?: string | undefined }
  /** The work threw, so its outcome becomes unknown. */
  | { readonly do: "fail"; readonly error?: string | undefined }
  /** This attempt had no effect. The key returns to its previous state, free or unknown. */
  | { readonly do: "forget" }
  /** Resolves an unknown outcome. Unless it is `done`, the next call runs the work again. */
  | { readonly do: "decide"; readonly done: boolean; readonly result?: unknown }
);

const onceStep = is.variants<OnceStep, "do", "key" | "claim">(
  "do",
  { key: is.key, claim: is.text },
  {
    begin: { print: is.text, claimMs: is.durationMs, keepMs: is.durationMs, hold: is.flag },
    extend: { claimMs: is.durationMs },
    finish: { result: is.optional(is.json), problem: is.optional(is.shortText) },
    fail: { error: is.optional(is.shortText) },
    forget: {},
    decide: { done: is.flag, result: is.optional(is.json) },
  },
);

export type OnceReply =
  | {
      readonly is: "yours";
      readonly attempt: number;
      readonly effect: string;
      readonly until: number;
    }
  /** A step other than `begin` has taken effect, now or earlier. `until` is the claim's deadline. */
  | { readonly is: "applied"; readonly until: number; readonly duplicate?: true }
  | { readonly is: "done"; readonly result?: unknown; readonly problem?: string | undefined }
  /** Another caller holds the claim, which expires at `until`, in `leftMs`. */
  | { readonly is: "running"; readonly until: number; readonly leftMs: number }
  | { readonly is: "unknown"; readonly error?: string | undefined }
  /** The key was used with another payload. */
  | { readonly is: "mismatch" }
  /** The caller's claim is no longer valid. */
  | { readonly is: "lost" };

/** Applies a batch of `once` operations from the callers in one process. */
export const onceSteps: BatchProcedure<OnceStep, OnceReply> = batchProcedure(
  "suppression/once/steps@3",
  onceStep,
  (tx, step) => {
    const key = step.key as Bytes;
    const kv = tx.get(key);
    const state = kv === undefined ? undefined : onceState.decode(kv);
    const found = state === undefined || deleteTimeOf(state) <= tx.now ? undefined : state;
    if (found !== undefined) tx.useReserve("work");
    if (step.do === "begin") return begin(tx, key, step, found);
    if (found === undefined || found.claim !== step.claim) return { is: "lost" };
    // A repeated outcome succeeds again. `decide` clears the claim, so its result never counts here.
    const hasFailed = found.done !== true && found.error !== undefined && found.until <= tx.now;
    if (step.do === "finish" ? found.done === true : step.do === "fail" && hasFailed)
      return { is: "applied", until: found.until, duplicate: true };
    if (found.done === true) return { is: "lost" };
    const put = (changed: Partial<OnceState>): void => {
      // Work can outlast `keepMs`, so the time counts from the latest change.
      const keep = (changed.until ?? tx.now) + (found.keepMs ?? 0);
      const wasHeld = isHeld(found);
      // `found` belongs to this step. Changing it is much faster than spreading it into a copy.
      const value = onceState.encode(Object.assign(found, changed, { keep }));
      putSwept(tx, sweep, prefixOf(key), { key, value });
      updateIndex(tx, key, wasHeld, found);
      // With `onUnknown: "hold"`, an unfinished record never expires, so its cleanup may not be
      // scheduled yet.
      if (found.hold === true) sweepLater(tx, sweep, prefixOf(key), keep);
    };
    switch (step.do) {
      case "extend":
        put({ until: tx.now + step.claimMs });
        break;
      case "finish":
        put({ done: true, result: step.result, problem: step.problem, error: undefined });
        break;
      case "fail":
        put({ until: tx.now, error: step.error });
        break;
      case "forget":
        // An earlier attempt may have had an effect. Keep the record, so that the next attempt gets
        // the same `effectKey`.
        if (found.attempt > 1) put({ until: tx.now, rerun: true });
        else {
          tx.delete(key);
          updateIndex(tx, key, isHeld(found), undefined);
        }
        break;
      case "decide":
        if (found.until > tx.now) return { is: "lost" };
        put(step.done ? { done: true, result: step.result, claim: "" } : { rerun: true });
        break;
    }
    return { is: "applied", until: found.until };
  },
);

function begin(
  tx: Tx,
  key: Bytes,
  step: OnceStep & { readonly do: "begin" },
  state: OnceState | undefined,
): OnceReply {
  const { claim, print, hold, claimMs, keepMs } = step;
  if (state !== undefined) {
    if (state.print !== print) return { is: "mismatch" };
    if (state.done === true) return { is: "done", result: state.result, problem: state.problem };
    // The same claim again renews it: the caller's work has not begun.
    if (state.claim === claim) {
      const renewed = { ...state, until: tx.now + claimMs };
      tx.put(key, onceState.encode(renewed));
      updateIndex(tx, key, isHeld(state), renewed);
      return { is: "yours", attempt: state.attempt, effect: state.effect, until: renewed.until };
    }
    if (state.until > tx.now)
      return { is: "running", until: state.until, leftMs: state.until - tx.now };
    if (hold && state.rerun !== true) return { is: "unknown", error: state.error };
  }
  if (state === undefined) requireNoTxMarker(tx, prefixOf(key));
  const { effect = claim, attempt = 0 } = state ?? {};
  const until = tx.now + claimMs;
  const keep = until + keepMs;
  const claimed = { print, claim, effect, attempt: attempt + 1, until, keep, keepMs, hold };
  tx.put(key, onceState.encode(claimed));
  updateIndex(tx, key, state !== undefined && isHeld(state), claimed);
  sweepLater(tx, sweep, prefixOf(key), tx.now + keepMs);
  return { is: "yours", attempt: attempt + 1, effect, until };
}

/** Reports whether an unknown outcome makes the record wait for `resolve`. */
function isHeld({ done, hold, rerun }: OnceState): boolean {
  return hold === true && done !== true && rerun !== true;
}

/** Keeps I3. The entries follow the marker for `tx`, so they sort after all records. */
function updateIndex(tx: Tx, key: Bytes, wasHeld: boolean, state: OnceState | undefined): void {
  const holds = state !== undefined && isHeld(state);
  if (!holds && !wasHeld) return;
  const prefix = prefixOf(key);
  const entry = (txMarkerKey(prefix) + key.slice(prefix.length)) as Bytes;
  if (holds) tx.put(entry, String(state.until) as Bytes);
  else tx.delete(entry);
}

/** Returns when a record expires. It is kept while its work runs, and while it waits for `resolve`. */
export function deleteTimeOf(state: OnceState): number {
  if (state.done === true) return state.keep;
  return isHeld(state) ? Infinity : Math.max(state.keep, state.until);
}

/** Deletes expired records. */
export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "suppression/once/sweep@1",
  (kv) => {
    const state = onceState.read(kv);
    return state && deleteTimeOf(state);
  },
);

/** Returns the key that reserves a name for calls with `tx`. It sorts after every UTF-8 key. */
export function txMarkerKey(prefix: string): Bytes {
  return `${prefix}\xff` as Bytes;
}

/** Throws INVALID if the name is reserved for calls with `tx`. See `tx-marker.ts`. */
function requireNoTxMarker(tx: Tx, prefix: string): void {
  const kv = tx.get(txMarkerKey(prefix));
  if (kv === undefined || (onceState.read(kv)?.keep ?? 0) <= tx.now) return;
  throw fail("INVALID", {
    object: "once",
    what: "has keys that were used with tx, which a call without tx would not see",
    remedy: "Pass tx, use another name, or wait until those keys have expired.",
  });
}

/** Returns the prefix `o/<name>/` of the object that `key` belongs to. */
function prefixOf(key: Bytes): string {
  return key.slice(0, key.indexOf("/", key.indexOf("/") + 1) + 1);
}
