/**
 * The procedures of `once`. Each idempotency key has one record.
 *
 * Invariants:
 * - I1 Only the current claim can finish a record.
 * - I2 An expired record is deleted, unless it is waiting for `resolve`.
 * - I3 A record has an index entry if and only if an unknown outcome would make it wait for
 *   `resolve`. The entry holds the deadline of the claim, so `explain` need not read all records.
 * - I4 Only `forget` changes the `effectKey` of a key, and only if no attempt can have had an effect.
 *
 * Cost: each step reads and writes at most four keys. One scheduled sweep per object
 * deletes expired records in pages.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import { putSwept, sweepLater, sweepProcedure } from "../../kit/records/sweep.ts";
import * as is from "../../kit/records/schema.ts";
import * as layout from "./layout.ts";
import { isHeld, type OnceState, onceState, prefixOf } from "./layout.ts";

/** One caller's operation. `key` is the key of the record, and `claim` is the caller's claim id. */
export type OnceStep = {
  readonly key: string;
  readonly claim: string;
  /** If the claim has no more than this time left, the step needs a reservation. */
  readonly marginMs?: number | undefined;
  /**
   * Set when the step is resent after a "late" reply. `until` is from that reply. `isTaken` is true
   * if a transaction has since locked or replaced the record.
   */
  readonly reserved?: { readonly until: number; readonly isTaken: boolean } | undefined;
} & (
  | {
      readonly do: "begin";
      readonly print: string;
      readonly claimMs: number;
      readonly keepMs: number;
      readonly hold: boolean;
      /** The salt to store if the namespace has none. */
      readonly salt?: string | undefined;
    }
  | {
      readonly do: "extend";
      readonly claimMs: number;
      readonly isResolvable?: boolean | undefined;
    }
  | { readonly do: "finish"; readonly result?: unknown; readonly problem?: string | undefined }
  /** The work threw, so its outcome becomes unknown. */
  | { readonly do: "fail"; readonly error?: string | undefined }
  /** This attempt had no effect. The key returns to its previous state, free or unknown. */
  | { readonly do: "forget" }
  /** Like `forget`, for work that never began. It uses up no attempt and no `effectKey`. */
  | { readonly do: "release" }
  /** Resolves an unknown outcome. Unless it is `done`, the next call runs the work again. */
  | { readonly do: "decide"; readonly done: boolean; readonly result?: unknown }
  /** Stores what a committed SQL transaction has left: a record, or a raised counter. */
  | { readonly do: "store"; readonly state: OnceState }
  | ({ readonly do: "raise" } & Pick<OnceState, "salt" | "counter" | "keepMs">)
  /** An attempt with `tx` has used its `effectKey`. The reply is "lost" unless it is the first. */
  | {
      readonly do: "use";
      readonly beganAt: number;
      readonly counter: number;
      readonly keepMs: number;
    }
);

export const onceStep = is.variants<OnceStep, "do", "key" | "claim" | "marginMs" | "reserved">(
  "do",
  {
    key: is.key,
    claim: is.text,
    marginMs: is.optional(is.durationMs),
    reserved: is.optional(is.shape({ until: is.number, isTaken: is.flag })),
  },
  {
    begin: {
      print: is.text,
      claimMs: is.durationMs,
      keepMs: is.durationMs,
      hold: is.flag,
      salt: is.optional(is.shortText),
    },
    extend: {
      claimMs: is.durationMs,
      isResolvable: is.optional(is.flag),
    },
    finish: { result: is.optional(is.json), problem: is.optional(is.shortText) },
    fail: { error: is.optional(is.shortText) },
    forget: {},
    release: {},
    decide: { done: is.flag, result: is.optional(is.json) },
    store: { state: layout.stateSchema },
    use: { beganAt: is.number, counter: is.count, keepMs: is.durationMs },
    raise: {
      salt: is.shortText,
      counter: is.optional(is.count),
      keepMs: is.optional(is.durationMs),
    },
  },
);

export type OnceReply =
  | ({ readonly is: "yours" } & Pick<OnceState, "attempt" | "salt" | "counter" | "until">)
  | layout.Obstacle
  /** The namespace has no salt, and `begin` has brought none. */
  | { readonly is: "unsalted" }
  /** A step other than `begin` has taken effect, now or earlier. `until` is the claim's deadline. */
  | { readonly is: "applied"; readonly until: number; readonly duplicate?: true }
  /**
   * The step has not run. The key is reserved until `until`. The caller must check whether a
   * transaction has locked it, and resend the step.
   */
  | { readonly is: "late"; readonly until: number }
  /** The caller's claim is no longer valid. */
  | { readonly is: "lost" };

/** A reservation lasts `ms`. Its step runs only if more than `marginMs` remains for the commit. */
const RESERVATION = { ms: 10_000, marginMs: 5_000 };

export type StepOf<Do> = OnceStep & { readonly do: Do };

/** Applies a batch of `once` operations from the callers in one process. */
export const onceSteps: BatchProcedure<OnceStep, OnceReply> = batchProcedure(
  "suppression/once/steps@3",
  onceStep,
  (tx, step) => {
    const key = step.key as Bytes;
    const found = layout.stateAt(tx.get(key), tx.now);
    if (found !== undefined) tx.useReserve("work");
    if (step.do === "begin") return begin(tx, key, step, found);
    if (step.do === "use") return found?.done === true ? { is: "lost" } : use(tx, key, step);
    if (step.do === "store" || step.do === "raise") return store(tx, key, step, found);
    if (found === undefined || found.claim !== step.claim) return { is: "lost" };
    // A repeated outcome succeeds again. `decide` clears the claim, so its result never counts here.
    const hasFailed = found.done !== true && found.error !== undefined && found.until <= tx.now;
    if (step.do === "finish" ? found.done === true : step.do === "fail" && hasFailed)
      return { is: "applied", until: found.until, duplicate: true };
    const isRunning = found.until > tx.now;
    if (found.done === true || (step.do === "decide" && isRunning && found.isResolvable !== true))
      return { is: "lost" };
    if (hasFailed && (step.do === "extend" || step.do === "forget")) return { is: "lost" };
    const stopped = stopIfLate(tx, key, step, found);
    if (stopped !== undefined) return stopped;
    const change = (changed: Partial<OnceState>): void => {
      // Work can outlast `keepMs`, so the time counts from the latest change.
      const keep = (changed.until ?? tx.now) + (found.keepMs ?? 0);
      const wasHeld = isHeld(found);
      // `found` belongs to this step. Changing it is much faster than spreading it into a copy.
      put(tx, key, wasHeld, Object.assign(found, changed, { keep, reservedUntil: undefined }));
      // With `onUnknown: "hold"`, an unfinished record never expires, so its cleanup may not be
      // scheduled yet.
      if (found.hold === true) sweepLater(tx, sweep, prefixOf(key), keep);
    };
    switch (step.do) {
      case "extend":
        change({
          until: Math.max(found.until, tx.now + step.claimMs),
          isResolvable: step.isResolvable,
        });
        break;
      case "finish":
        change({ done: true, result: step.result, problem: step.problem, error: undefined });
        break;
      case "fail":
        change({ until: tx.now, error: step.error });
        break;
      case "forget":
      case "release":
        if (found.attempt <= 1) remove(tx, key, found, step.do);
        else {
          // An earlier attempt may have had an effect. Keep the record, so that the next attempt
          // gets the same `effectKey`.
          const attempt = found.attempt - (step.do === "release" ? 1 : 0);
          change({ until: tx.now, rerun: true, claim: "", attempt });
        }
        break;
      case "decide":
        change({
          claim: "",
          ...(isRunning && { until: tx.now }),
          ...(step.done ? { done: true, result: step.result } : { rerun: true }),
        });
        break;
    }
    return { is: "applied", until: found.until };
  },
);

/**
 * Stops `step` if its claim has expired or is about to, because an SQL transaction could take the
 * key before the step commits. Returns "late" if the caller must resend the step with the
 * reservation made here, "lost" if a transaction has taken the key, or undefined to continue.
 */
function stopIfLate(tx: Tx, key: Bytes, step: OnceStep, found: OnceState): OnceReply | undefined {
  const { marginMs = -Infinity, reserved } = step;
  if (found.until > tx.now + marginMs) return undefined;
  const reserve = (reservedUntil: number | undefined): void =>
    put(tx, key, isHeld(found), { ...found, reservedUntil });
  let until = found.reservedUntil ?? 0;
  if (until <= tx.now + RESERVATION.marginMs) reserve((until = tx.now + RESERVATION.ms));
  if (reserved?.until !== until) return { is: "late", until };
  // A transaction that has locked the key of a live claim does not run its work.
  if (!reserved.isTaken || found.until > tx.now) return undefined;
  reserve(undefined);
  return { is: "lost" };
}

function begin(tx: Tx, key: Bytes, step: StepOf<"begin">, state: OnceState | undefined): OnceReply {
  const { claim, print, hold, claimMs, keepMs } = step;
  // A repeated `begin` with the same claim id renews the claim. The caller's work has not begun.
  const isRenewal = state?.claim === claim && state.done !== true;
  const obstacle = isRenewal ? undefined : layout.obstacleIn(state, step, tx.now);
  // The key may have been claimed with `onUnknown: "rerun"`. Once a call with "hold" is refused,
  // the key must wait for `resolve`.
  if (obstacle?.is === "unknown" && state !== undefined && !isHeld(state))
    put(tx, key, false, { ...state, hold });
  if (obstacle !== undefined) return obstacle;
  const salt = state?.salt ?? ensureSalt(tx, step.salt);
  if (salt === undefined) return { is: "unsalted" };
  const counter =
    state === undefined
      ? layout.counterAt(tx.get(layout.keyIn(layout.COUNTERS, key)), tx.now)
      : state.counter;
  const attempt = (state?.attempt ?? 0) + (isRenewal ? 0 : 1);
  const until = tx.now + claimMs;
  const claimed = {
    print,
    claim,
    salt,
    counter,
    attempt,
    until,
    keep: until + keepMs,
    keepMs,
    hold,
  };
  put(tx, key, state !== undefined && isHeld(state), claimed);
  sweepLater(tx, sweep, prefixOf(key), tx.now + keepMs);
  return { is: "yours", attempt, salt, counter, until };
}

/** The transaction has locked the key, so any claim in `found` is not running its work. */
function store(
  tx: Tx,
  key: Bytes,
  step: StepOf<"store" | "raise">,
  found: OnceState | undefined,
): OnceReply {
  if (step.do === "raise") putCounter(tx, key, layout.afterForget(step, tx.now));
  else {
    tx.delete(layout.useKeyOf(key));
    const keep = tx.now + (step.state.keepMs ?? 0);
    sweepLater(tx, sweep, prefixOf(key), keep);
    put(tx, key, found !== undefined && isHeld(found), { ...step.state, keep });
  }
  ensureSalt(tx, step.do === "raise" ? step.salt : step.state.salt);
  return { is: "applied", until: tx.now };
}

function use(tx: Tx, key: Bytes, step: StepOf<"use">): OnceReply {
  const useKey = layout.useKeyOf(key);
  const keep = tx.now + step.keepMs;
  const stored = tx.get(layout.keyIn(layout.COUNTERS, key));
  const current = layout.counterAt(stored, tx.now) ?? 0;
  if (step.counter < current) return { is: "lost" };
  // If the step's counter is above the stored one, either a staged `forget` has raised it, or the
  // stored counter has expired. In the first case, a use of the previous counter exists.
  const earlier = tx.get(useKey);
  const isLive =
    step.counter === current ||
    (layout.counterAt(earlier, tx.now) === step.counter - 1 &&
      layout.counterAt(earlier, step.beganAt + step.keepMs + 1) === undefined);
  // The retry after a rollback needs the counter. Rewriting it can cause a serialization failure in
  // the user's transaction. So rewrite it only after half of `keepMs`, which lets the retry succeed.
  if (isLive && step.counter > (layout.counterAt(stored, tx.now + step.keepMs / 2) ?? 0))
    putCounter(tx, key, { counter: step.counter, keep });
  const claim = layout.isUsedByOther(earlier, step, tx.now) ? "" : step.claim;
  tx.put(useKey, layout.counterRecord.encode({ counter: step.counter, keep, claim }));
  sweepLater(tx, sweep, prefixOf(key), keep);
  return claim === "" ? { is: "lost" } : { is: "applied", until: tx.now };
}

function remove(tx: Tx, key: Bytes, state: OnceState, how: "forget" | "release"): void {
  tx.delete(key);
  if (isHeld(state)) tx.delete(layout.keyIn(layout.INDEX, key));
  if (how === "forget" && !layout.isUsedByOther(tx.get(layout.useKeyOf(key)), state, tx.now))
    putCounter(tx, key, layout.afterForget(state, tx.now));
}

/** Writes a record, and keeps I3. */
function put(tx: Tx, key: Bytes, wasHeld: boolean, state: OnceState): void {
  putSwept(tx, sweep, prefixOf(key), { key, value: onceState.encode(state) });
  if (isHeld(state)) tx.put(layout.keyIn(layout.INDEX, key), String(state.until) as Bytes);
  else if (wasHeld) tx.delete(layout.keyIn(layout.INDEX, key));
}

function putCounter(tx: Tx, key: Bytes, { counter, keep }: layout.Forgotten): void {
  tx.put(layout.keyIn(layout.COUNTERS, key), layout.counterRecord.encode({ counter, keep }));
  sweepLater(tx, sweep, prefixOf(key), keep);
}

/** Returns the salt of the namespace. If it has none, stores `salt`. */
function ensureSalt(tx: Tx, salt: string | undefined): string | undefined {
  const kv = tx.get(layout.SALT_KEY);
  if (kv !== undefined) return layout.saltRecord.decode(kv).salt;
  if (salt !== undefined && !layout.keepsEffectKey(salt))
    tx.put(layout.SALT_KEY, layout.saltRecord.encode({ salt }));
  return salt;
}

/** Deletes expired records and counters. */
export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "suppression/once/sweep@1",
  (kv) => {
    if (kv.key.includes(layout.COUNTERS)) return layout.counterRecord.read(kv)?.keep;
    const state = onceState.read(kv);
    return state && layout.deleteTimeOf(state);
  },
);
