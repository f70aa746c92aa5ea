/**
 * Once: runs work once per idempotency key, and returns the stored result to duplicate calls.
 *
 * Guarantee: while a live process works on a key, no other process works on that key. If the
 * process dies, the outcome is unknown and the `onUnknown` policy applies. An effect happens
 * exactly once only if its receiver deduplicates by `effectKey`, or if the effect commits in the
 * same transaction as the result.
 *
 * Source: the IETF draft "The Idempotency-Key HTTP Header Field"; Helland, "Idempotence Is Not a
 * Medical Condition" (2012).
 */
import type { Bytes } from "../../../base/bytes.ts";
import { after, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import {
  requireCallOptions,
  requireKnownOptions,
  requireCallback,
  formatValue,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { whileClaimed } from "../../kit/claim.ts";
import { pollChanges, waitForKey } from "../../kit/follow.ts";
import type { WaitOptions } from "../../kit/follow.ts";
import { joinTransaction, type TxOptions } from "../../kit/sql-transaction.ts";
import type { Name } from "../../kit/name.ts";
import type { Kind, PrimitiveObject, Refused } from "../../kit/object.ts";
import { objectOf, withObjectName } from "../../kit/object.ts";
import { dateOf } from "../../kit/date-of.ts";
import { isReadable, type Listed, listItems, type ListOptions } from "../../kit/list.ts";
import { type Accepted, notFound } from "../../kit/results.ts";
import { boundedKey } from "../../kit/bounded-key.ts";
import { fingerprint } from "../../kit/fingerprint.ts";
import { onceInTransaction } from "./in-transaction.ts";
import type { OnceStep } from "./procedures.ts";
import { onceState, onceSteps, txMarkerKey } from "./procedures.ts";
import { reserveForTx } from "./tx-marker.ts";

export const ONCE: Kind = {
  name: "once",
  keyPrefix: "o",
  requires: { consistency: "linearizable" },
};

export interface OnceOptions {
  /** How long a result is kept. After that, a duplicate counts as a new call. */
  readonly keepMs: number;
  /**
   * The policy for a key whose work threw, or whose process died during the work.
   * - `rerun`: the next call runs the work again, with the same `effectKey`.
   * - `hold`: calls are refused until you call `resolve`.
   */
  readonly onUnknown: "rerun" | "hold";
  /**
   * The policy for a duplicate call that arrives while the work is running.
   * - `attach` (default): wait for the result.
   * - `reject`: return "in-flight" immediately.
   */
  readonly inFlight?: "attach" | "reject" | undefined;
  /**
   * How long an unresponsive process keeps its claim. The claim is renewed while the work runs.
   * Default: 10,000.
   */
  readonly claimMs?: number | undefined;
}

/** The argument passed to the work function. */
export interface OnceAttempt {
  /** Identical for all attempts. Pass it to the downstream service as the idempotency key. */
  readonly effectKey: string;
  /** The attempt number, starting at 1. It increases after an attempt with an unknown outcome. */
  readonly attempt: number;
  /** Aborts when this process has lost the claim. */
  readonly signal: AbortSignal;
  /**
   * Declares that this attempt definitely had no effect. The result is not stored, so the next call
   * runs the work again. If an earlier attempt had an unknown outcome, the next call reuses the
   * same `effectKey`.
   */
  readonly forget: () => void;
}

/**
 * With `tx`, the key commits together with the work's writes in `tx`, so those writes happen
 * exactly once. If the work throws, `tx` can only roll back. Keys used with `tx` are stored
 * separately, and are not visible to `get` or `list`. While a name has keys that were used with
 * `tx`, a call without `tx` throws INVALID, and the other way round.
 */
export interface OnceRunOptions extends WaitOptions, TxOptions {
  /**
   * The request, as JSON data or bytes. Reusing the key with a different payload is refused with
   * "mismatch".
   */
  readonly payload?: unknown;
}

export type OnceResult<T> =
  | { readonly ok: true; readonly value: T; /** True for a replay. */ readonly duplicate: boolean }
  /**
   * "mismatch" means that the key was used with a different payload. "unknown" means that the work
   * may have had its effect, and an operator must call `resolve`.
   */
  | (Refused<"in-flight" | "mismatch" | "unknown"> & {
      /** The suggested delay before a retry. */
      readonly retryAfterMs?: number | undefined;
    });

/** "conflict" means that the work is running again, or the key already has a different result. */
export type Resolved = Accepted | Refused<"not-found" | "conflict">;

/** The current state of one key. */
export interface OnceRecord {
  readonly key: string;
  readonly state: "running" | "unknown" | "done";
  readonly attempt: number;
  readonly effectKey: string;
  /** The deadline of the claim. */
  readonly claimExpiresAt: Date;
  readonly result?: unknown;
}

export interface OnceExplanation {
  readonly object: string;
  /** The number of stored keys. Use `list` to read them. */
  readonly keys: number;
}

export interface OnceHandle {
  readonly name: string;
  /**
   * Runs `work`, or returns the stored result if `key` is already done. The result must be JSON
   * data. Rethrows any error from `work`.
   *
   * If `work` calls `run` with the same key, the inner call blocks until `waitMs` has passed.
   * Without `waitMs`, it blocks forever.
   *
   * Cost: two round trips and two flushes, one of each before the work and after it. All callers in
   * this process share them.
   */
  run<T>(
    key: string,
    work: (once: OnceAttempt) => T | Promise<T>,
    options?: OnceRunOptions,
  ): Promise<OnceResult<T>>;
  get(key: string, options?: CallOptions): Promise<OnceRecord | undefined>;
  /** Lists the keys in name order, optionally by state. Cost: one round trip per 1,000 keys. */
  list(options?: ListOptions<OnceRecord["state"]>): AsyncGenerator<Listed<OnceRecord>, void>;
  /**
   * Resolves a key whose outcome is unknown. Either stores the given result, or lets the next call
   * rerun the work.
   */
  resolve(
    key: string,
    decision: { readonly result: unknown } | "rerun",
    options?: CallOptions,
  ): Promise<Resolved>;
  explain(options?: CallOptions): Promise<OnceExplanation>;
  /** Yields the result of `explain` now and after each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<OnceExplanation, void>;
}

const RUN_OPTIONS = { payload: true, waitMs: true, tx: true };
const CLAIM_MS = 10_000;
/** Upper bound of `retryAfterMs` for a key that is in flight. */
const RETRY_MS = 1_000;
const LIST_PAGE_SIZE = 1_000;

/**
 * Returns the set of idempotency keys called `name`. Does no I/O. Throws INVALID for invalid
 * options.
 */
export function once(on: OnCommitment, name: Name, options: OnceOptions): OnceHandle {
  const object = objectOf(on, ONCE, name);
  requireOptions(object, options);
  const explain: OnceHandle["explain"] = async (given) => {
    const keys = await object.count(after(object.prefix), txMarkerKey(object.prefix), given);
    return { object: object.object, keys };
  };
  return {
    name: object.name,
    run: async (key, work, given) => {
      const { layer } = object;
      if (layer.closing.aborted) throw layer.closing.reason;
      const ended = layer.trackCallback();
      const runner = given?.tx === undefined ? run : runInTransaction;
      return await runner(object, options, key, work, given).finally(ended);
    },
    get: async (key, given) => {
      const { kv } = await object.read(recordKey(object, key), given);
      return kv === undefined ? undefined : toOnceRecord(object, kv, await backendTime(object));
    },
    list: (given) => list(object, given),
    resolve: (key, decision, given) => resolve(object, key, decision, given),
    explain,
    watch: (given) => pollChanges(object, given?.signal, () => explain(given), JSON.stringify),
  };
}

async function run<T>(
  on: PrimitiveObject,
  { keepMs, onUnknown, inFlight = "attach", claimMs = CLAIM_MS }: OnceOptions,
  name: string,
  work: (once: OnceAttempt) => T | Promise<T>,
  options: OnceRunOptions = {},
): Promise<OnceResult<T>> {
  const key = recordKey(on, name);
  requireCallOptions(on.object, options, RUN_OPTIONS);
  requireCallback(on.object, work);
  const { clock, sha256, entropy } = on.layer;
  const { payload, waitMs = Infinity, signal, timeoutMs } = options;
  const print = fingerprint(payload, sha256);
  const hold = onUnknown === "hold";
  const beganAt = clock.monotonicMs();
  for (;;) {
    const takenAt = clock.monotonicMs();
    const leftOfCallMs = timeoutMs && Math.max(1, Math.ceil(timeoutMs - (takenAt - beganAt)));
    const call = { signal, timeoutMs: leftOfCallMs };
    const claim = randomId(entropy);
    const begin = { do: "begin", key, claim, print, claimMs, keepMs, hold } as const;
    const reply = await on.step(onceSteps, begin, call).catch((error: unknown) => {
      // The claim may have succeeded despite the error. Release it, since the work never started.
      if (!QuorateError.is(error) || error.outcome === "indefinite")
        on.step(onceSteps, { do: "forget", key, claim }).catch(() => {});
      throw error;
    });
    switch (reply.is) {
      case "done":
        return { ok: true, value: reply.result as T, duplicate: true };
      case "mismatch":
        return refusal("mismatch", `${name} was used with another payload`);
      case "unknown":
        return refusal("unknown", `${name} may have happened: its process ended during the work`);
      case "yours": {
        const ended = await perform(on, { key, claim, claimMs, takenAt, ...reply }, work);
        if (ended !== undefined) return ended;
        // Another process took over the key. Loop again to get the result of that process.
        break;
      }
      case "running": {
        const leftMs = beganAt + waitMs - clock.monotonicMs();
        if (inFlight === "reject" || leftMs <= 0) {
          const retryAfterMs = Math.min(reply.leftMs, RETRY_MS);
          return { ...refusal("in-flight", `${name} is being worked on`), retryAfterMs };
        }
        const wait = { ...call, waitMs: Math.min(leftMs, reply.leftMs) };
        await waitForKey(on, key, wait, (kv) => {
          const state = kv === undefined ? undefined : onceState.decode(kv);
          return state === undefined || state.done === true ? true : undefined;
        });
        break;
      }
      case "lost":
        throw new Error('a begin step cannot return "lost"');
    }
  }
}

async function runInTransaction<T>(
  on: PrimitiveObject,
  { keepMs, onUnknown, inFlight }: OnceOptions,
  name: string,
  work: (once: OnceAttempt) => T | Promise<T>,
  options: OnceRunOptions = {},
): Promise<OnceResult<T>> {
  const key = recordKey(on, name);
  requireCallOptions(on.object, options, RUN_OPTIONS);
  requireCallback(on.object, work);
  if (onUnknown === "hold")
    throw on.invalid('onUnknown: "hold" cannot be used with tx', 'Use onUnknown: "rerun".');
  const { sha256, closing: signal } = on.layer;
  const print = fingerprint(options.payload, sha256);
  const waitMs = inFlight === "reject" ? 0 : (options.waitMs ?? Infinity);
  // A rollback leaves no record, so derive `effectKey` from the key to keep it stable across
  // attempts.
  const effectKey = fingerprint(on.withNamespace(key), sha256);
  const joined = await joinTransaction(on, options);
  await reserveForTx(on, keepMs);
  const { is, result } = await onceInTransaction(joined, { key, print, keepMs, waitMs }, (forget) =>
    work({ effectKey, attempt: 1, signal, forget }),
  );
  if (is === "mismatch") return refusal("mismatch", `${name} was used with another payload`);
  if (is === "running")
    return { ...refusal("in-flight", `${name} is being worked on`), retryAfterMs: RETRY_MS };
  return { ok: true, value: result as T, duplicate: is === "done" };
}

interface Claimed {
  readonly key: Bytes;
  readonly claim: string;
  readonly claimMs: number;
  readonly takenAt: number;
  readonly attempt: number;
  readonly effect: string;
}

/** Runs the work and stores its result. Returns undefined if the claim was lost in the meantime. */
async function perform<T>(
  on: PrimitiveObject,
  { key, claim, claimMs, takenAt, attempt, effect }: Claimed,
  work: (once: OnceAttempt) => T | Promise<T>,
): Promise<OnceResult<T> | undefined> {
  const step = async (given: Partial<OnceStep> & Pick<OnceStep, "do">): Promise<boolean> => {
    const reply = await on.step(onceSteps, { key, claim, ...given } as OnceStep);
    return reply.is === "yours";
  };
  let isForgotten = false;
  const forget = (): void => void (isForgotten = true);
  const extend = (): Promise<boolean> => step({ do: "extend", claimMs });
  return await whileClaimed(on, { claimMs, takenAt, extend }, async (signal) => {
    let value: T;
    try {
      value = await work({
        ...{ effectKey: effect, attempt, forget },
        get signal() {
          return signal();
        },
      });
    } catch (error) {
      // If this request is lost, the outcome becomes unknown when the claim expires.
      await step({ do: isForgotten ? "forget" : "fail" }).catch(() => {});
      throw error;
    }
    const end = isForgotten ? { do: "forget" as const } : { do: "finish" as const, result: value };
    const isMine = await step(end).catch((error: unknown) => {
      if (!QuorateError.is(error) || error.retry === "never") throw error;
      // The result may not have been stored. The work is done, so return the result to this caller
      // anyway. Later calls may see an unknown outcome.
      return !signal().aborted;
    });
    return isMine || isForgotten ? { ok: true, value, duplicate: false } : undefined;
  });
}

function refusal(
  reason: "in-flight" | "mismatch" | "unknown",
  why: string,
): Refused<typeof reason> {
  return { ok: false, reason, why };
}

function list(on: PrimitiveObject, options: ListOptions = {}): ReturnType<OnceHandle["list"]> {
  return listItems(on, options, {
    states: ["running", "unknown", "done"],
    part: "",
    paging: { limit: LIST_PAGE_SIZE, isSnapshot: false },
    read: async (kvs, call) => {
      const time = await backendTime(on, call);
      const marker = on.withNamespace(txMarkerKey(on.prefix));
      return kvs.map((kv) =>
        kv.key !== marker && isReadable(on, onceState, kv) ? toOnceRecord(on, kv, time) : undefined,
      );
    },
  });
}

async function resolve(
  on: PrimitiveObject,
  name: string,
  decision: { readonly result: unknown } | "rerun",
  options: CallOptions = {},
): Promise<Resolved> {
  const key = recordKey(on, name);
  const { kv } = await on.read(key, options);
  if (kv === undefined) return notFound(`key ${name}`);
  const { claim, done = false, rerun = false, result } = onceState.decode(kv);
  const isSame =
    decision === "rerun"
      ? rerun && !done
      : done && JSON.stringify(result) === JSON.stringify(decision.result);
  if (isSame) return { ok: true, duplicate: true };
  const step = { do: "decide", key, claim, ...(decision === "rerun" ? {} : decision) } as const;
  const { is } = await on.step(onceSteps, step, options);
  if (is === "yours") return { ok: true, duplicate: false };
  return { ok: false, reason: "conflict", why: `${name} is running or already has a result` };
}

async function backendTime(on: PrimitiveObject, options: CallOptions = {}): Promise<number> {
  const { signal, timeoutMs } = options;
  const status = on.layer.keyspace.call({ kind: "status" }, { signal, timeoutMs });
  return (await withObjectName(on, status)).time;
}

function toOnceRecord(on: PrimitiveObject, kv: KeyValue, time: number): OnceRecord {
  const { attempt, effect, until: end, done, result } = onceState.decode(kv);
  const state = done === true ? "done" : end > time ? "running" : "unknown";
  const key = text(kv.key.slice(on.withNamespace(on.prefix).length) as Bytes);
  return { key, state, attempt, effectKey: effect, claimExpiresAt: dateOf(end), result };
}

function recordKey(on: PrimitiveObject, name: string): Bytes {
  if (typeof name === "string" && name !== "") return on.key(boundedKey(name, on.layer.sha256));
  const remedy = "Give a non-empty string.";
  throw on.invalid(`was given ${formatValue(name).slice(0, 80)} as a key`, remedy);
}

function requireOptions(on: PrimitiveObject, options: OnceOptions): void {
  if (options === undefined)
    throw on.invalid(
      "needs keepMs and onUnknown",
      'Set keepMs to how long a key is kept. Set onUnknown to "rerun" or "hold", for work whose process has died.',
    );
  const names = { keepMs: true, onUnknown: true, inFlight: true, claimMs: true };
  requireKnownOptions(on.object, options, names);
  const { keepMs, onUnknown, inFlight, claimMs = CLAIM_MS } = options;
  for (const [name, given] of Object.entries({ keepMs, claimMs }))
    if (!(typeof given === "number" && given > 0 && given <= Number.MAX_SAFE_INTEGER))
      throw on.invalid(
        `${name} is ${formatValue(given)}`,
        "Give a positive number of milliseconds.",
      );
  if (onUnknown !== "rerun" && onUnknown !== "hold") {
    const remedy =
      'Choose what happens if a process dies during the work: "rerun" runs the work again, "hold" waits for resolve().';
    throw on.invalid(`onUnknown is ${formatValue(onUnknown)}`, remedy);
  }
  if (inFlight !== undefined && inFlight !== "attach" && inFlight !== "reject")
    throw on.invalid(`inFlight is ${formatValue(inFlight)}`, 'Give "attach" or "reject".');
}
