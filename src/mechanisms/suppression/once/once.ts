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
import { fail, QuorateError } from "../../../base/errors.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { JSON_REMEDY, type JsonOf, toJsonData } from "../../../contract/json-data.ts";
import {
  requireCallOptions,
  requireKnownOptions,
  requireCallback,
  formatValue,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { pollChanges, waitForKey } from "../../kit/follow.ts";
import type { WaitOptions } from "../../kit/follow.ts";
import { joinTransaction, type TxOptions } from "../../kit/sql-transaction.ts";
import type { Name } from "../../kit/name.ts";
import type { Kind, PrimitiveObject, Refused } from "../../kit/object.ts";
import { objectOf } from "../../kit/object.ts";
import { stateOf } from "../../kit/explanation.ts";
import type { Listed, ListOptions } from "../../kit/list.ts";
import { type Accepted, notFound } from "../../kit/results.ts";
import { OUTAGE_MS, outageGraceMs } from "../../kit/attempt-history.ts";
import { fingerprint } from "../../kit/fingerprint.ts";
import { onceInTransaction } from "./in-transaction.ts";
import {
  backendTime,
  explain,
  get,
  list,
  type OnceExplanation,
  type OnceRecord,
  recordKey,
} from "./inspect.ts";
import {
  type Finished,
  type OnceAttempt,
  perform,
  type Performed,
  releaseClaim,
  unstorableError,
} from "./perform.ts";
import { onceState, onceSteps } from "./procedures.ts";
import { reserveForTx } from "./tx-marker.ts";

export type { OnceAttempt, OnceExplanation, OnceRecord };

export const ONCE: Kind = {
  name: "once",
  keyPrefix: "o",
  requires: { consistency: "linearizable" },
};

export interface OnceOptions {
  /** How long a result is kept once the work has ended. After that, a duplicate counts as a new call. */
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

export interface OnceHandle {
  readonly name: string;
  /**
   * Runs `work`, or returns the stored result if `key` is already done. Rethrows any error from
   * `work`. The result has its JSON form, the first time too, so a `Date` becomes a string.
   *
   * One call runs `work` at most once. After `work` has returned, the call waits until the backend
   * has stored the result, and every error is indefinite. If `signal` or `timeoutMs` ends that wait,
   * the result is still stored later. If the result is not JSON data, this call and its duplicates
   * throw INVALID, and the work does not run again.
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
  ): Promise<OnceResult<JsonOf<T>>>;
  get(key: string, options?: CallOptions): Promise<OnceRecord | undefined>;
  /** Lists the keys in name order, optionally by state. Cost: one round trip per 32 keys. */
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
const LATE_REPLIES_MAX = 10;

/**
 * Returns the set of idempotency keys called `name`. Does no I/O. Throws INVALID for invalid
 * options.
 */
export function once(on: OnCommitment, name: Name, options: OnceOptions): OnceHandle {
  const object = objectOf(on, ONCE, name);
  requireOptions(object, options);
  return {
    name: object.name,
    run: async <T>(
      key: string,
      work: (once: OnceAttempt) => T | Promise<T>,
      given?: OnceRunOptions,
    ) => {
      const { layer } = object;
      if (layer.closing.aborted) throw layer.closing.reason;
      const ended = layer.trackCallback(object.object);
      const runner = given?.tx === undefined ? run : runInTransaction;
      try {
        return await runner<JsonOf<T>>(object, options, key, work, given);
      } finally {
        ended();
      }
    },
    get: (key, given) => get(object, key, given),
    list: (given) => list(object, given),
    resolve: (key, decision, given) => resolve(object, key, decision, given),
    explain: (given) => explain(object, given),
    watch: (given) => pollChanges(object, given?.signal, () => explain(object, given), stateOf),
  };
}

async function run<T>(
  on: PrimitiveObject,
  { keepMs, onUnknown, inFlight = "attach", claimMs = CLAIM_MS }: OnceOptions,
  name: string,
  work: (once: OnceAttempt) => unknown,
  options: OnceRunOptions = {},
): Promise<OnceResult<T>> {
  const key = recordKey(on, name);
  requireCallOptions(on.object, options, RUN_OPTIONS);
  requireCallback(on.object, work);
  const { clock, sha256, entropy } = on.layer;
  const { payload, waitMs = Infinity, signal, timeoutMs } = options;
  const print = fingerprint(payload, sha256);
  const [hold, claim] = [onUnknown === "hold", randomId(entropy)];
  const begin = { do: "begin", key, claim, print, claimMs, keepMs, hold } as const;
  const beganAt = clock.monotonicMs();
  const wait: Wait = {
    until: inFlight === "reject" ? 0 : beganAt + waitMs,
    graceMs: outageGraceMs(claimMs),
    call: () => {
      const leftMs = timeoutMs && Math.max(1, Math.ceil(beganAt + timeoutMs - clock.monotonicMs()));
      return { signal, timeoutMs: leftMs };
    },
  };
  for (let lateReplies = 0; ;) {
    const sentAt = clock.monotonicMs();
    const reply = await on.step(onceSteps, begin, wait.call()).catch((error: unknown) => {
      // The claim may have succeeded despite the error. Release it, since the work never started.
      if (lateReplies > 0 || !QuorateError.is(error) || error.outcome === "indefinite")
        releaseClaim(on, begin);
      throw error;
    });
    switch (reply.is) {
      case "done":
        return resultOf(on, name, reply, true);
      case "mismatch":
        return refusal("mismatch", `${name} was used with another payload`);
      case "unknown": {
        const cause =
          reply.error === undefined ? "its process stopped responding" : `it threw ${reply.error}`;
        return refusal("unknown", `${name} may have happened: ${cause}`);
      }
      case "yours": {
        const { attempt, effect } = reply;
        const claimed = { key, claim, claimMs, sentAt, attempt, effect };
        const performed = await perform(on, claimed, work);
        if (performed !== undefined) return await afterWork(on, name, key, performed, wait);
        // The reply came too late to rely on the claim, so renew it.
        if (++lateReplies < LATE_REPLIES_MAX) break;
        releaseClaim(on, begin);
        const what = `the backend takes longer to reply than claimMs (${claimMs} ms)`;
        throw fail("TIMEOUT", {
          object: on.object,
          what,
          remedy: "Raise claimMs.",
          outcome: "definite",
        });
      }
      case "running":
        if (!(await waitForOther(on, key, reply.leftMs, wait)))
          return refuseInFlight(name, reply.leftMs);
        break;
      case "applied":
      case "lost":
        throw new Error(`a begin step cannot return "${reply.is}"`);
    }
  }
}

/** How long a call may wait for another call's work, and its remaining call options. */
interface Wait {
  readonly until: number;
  readonly graceMs: number;
  readonly call: () => CallOptions;
}

/** Waits until a running key ends or its claim may have expired. False if the call may not wait. */
async function waitForOther(
  on: PrimitiveObject,
  key: Bytes,
  claimLeftMs: number,
  { until, graceMs, call }: Wait,
): Promise<boolean> {
  const { clock, keyspace } = on.layer;
  const waitForEnd = (forMs: number): Promise<true | undefined> => {
    const waitMs = Math.max(0, Math.min(until - clock.monotonicMs(), forMs));
    return waitForKey(on, key, { ...call(), waitMs }, (kv) =>
      kv === undefined || onceState.decode(kv).done === true ? true : undefined,
    );
  };
  if (until <= clock.monotonicMs()) return false;
  let wasAway = false;
  const stopObserving = keyspace.observe((state) => (wasAway ||= state !== "connected"));
  try {
    if ((await waitForEnd(claimLeftMs)) === true) return true;
    const readAt = clock.monotonicMs();
    await on.read(key, call());
    // The claim may have expired only because of an outage. Give its owner time to report.
    if (wasAway || clock.monotonicMs() - readAt > OUTAGE_MS) await waitForEnd(graceMs);
    return true;
  } finally {
    stopObserving();
  }
}

/**
 * Waits until the result of this call's work is stored. If another call has taken over the key,
 * waits for that result instead. The work has run, so every error is indefinite.
 */
async function afterWork<T>(
  on: PrimitiveObject,
  name: string,
  key: Bytes,
  { own, stored }: Performed,
  wait: Wait,
): Promise<OnceResult<T>> {
  try {
    const finished = await untilInterrupted(on, stored, wait.call());
    if (finished !== undefined) return resultOf(on, name, finished, false);
    for (;;) {
      const { kv } = await on.read(key, wait.call());
      const state = kv && onceState.decode(kv);
      if (state?.done === true) return resultOf(on, name, state, true);
      // Without a record, `keepMs` has passed and there is no other result to agree with.
      if (state === undefined) return resultOf(on, name, own, false);
      const leftMs = state.until - (await backendTime(on, wait.call()));
      if (leftMs <= 0) return refusal("unknown", `${name} ran, but its claim was lost meanwhile`);
      if (!(await waitForOther(on, key, leftMs, wait))) return refuseInFlight(name, leftMs);
    }
  } catch (error) {
    if (!QuorateError.is(error) || error.code === "INVALID") throw error;
    const what = `the work for ${name} is done, but its result is not confirmed: ${error.failure.what}`;
    const remedy = "Call again with the same key to get the result.";
    const failure = { ...error.failure, object: on.object, what, remedy };
    throw new QuorateError({ ...failure, outcome: "indefinite" }, error.cause);
  }
}

/** Waits for `stored` until the call is aborted or times out. `stored` goes on either way. */
function untilInterrupted<T>(
  { object, layer }: PrimitiveObject,
  stored: Promise<T>,
  { signal, timeoutMs = Infinity }: CallOptions,
): Promise<T> {
  if (signal === undefined && timeoutMs === Infinity) return stored;
  return new Promise((resolve, reject) => {
    const stop = (code: "ABORTED" | "TIMEOUT", what: string): void =>
      reject(fail(code, { object, what, remedy: "" }, signal?.reason));
    const timeOut = (): void => stop("TIMEOUT", "timeoutMs has passed");
    const cancel = timeoutMs === Infinity ? undefined : layer.clock.after(timeoutMs, timeOut);
    const stopListening = onAbort(signal, () => stop("ABORTED", "the call was aborted"));
    stored.then(resolve, reject).finally(() => {
      cancel?.();
      stopListening();
    });
  });
}

function resultOf<T>(
  on: PrimitiveObject,
  name: string,
  { result, problem }: Finished,
  duplicate: boolean,
): OnceResult<T> {
  if (problem !== undefined) throw unstorableError(on, name, problem);
  return { ok: true, value: result as T, duplicate };
}

function refuseInFlight(name: string, claimLeftMs: number): OnceResult<never> {
  const retryAfterMs = Math.min(claimLeftMs, RETRY_MS);
  return { ...refusal("in-flight", `${name} is being worked on`), retryAfterMs };
}

async function runInTransaction<T>(
  on: PrimitiveObject,
  { keepMs, onUnknown, inFlight }: OnceOptions,
  name: string,
  work: (once: OnceAttempt) => unknown,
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
  const { is, result } = await onceInTransaction(
    joined,
    { key, print, keepMs, waitMs },
    async (forget) => {
      const copy = toJsonData(await work({ effectKey, attempt: 1, signal, forget }), "result");
      if (!("problem" in copy)) return copy.value;
      const remedy = `Roll the transaction back. ${JSON_REMEDY}`;
      const what = `the work for ${name} ran, but its ${copy.problem}`;
      throw fail("INVALID", { object: on.object, what, remedy, outcome: "indefinite" });
    },
  );
  if (is === "mismatch") return refusal("mismatch", `${name} was used with another payload`);
  if (is === "running") return refuseInFlight(name, RETRY_MS);
  return { ok: true, value: result as T, duplicate: is === "done" };
}

function refusal(
  reason: "in-flight" | "mismatch" | "unknown",
  why: string,
): Refused<typeof reason> {
  return { ok: false, reason, why };
}

async function resolve(
  on: PrimitiveObject,
  name: string,
  decision: { readonly result: unknown } | "rerun",
  options: CallOptions = {},
): Promise<Resolved> {
  const key = recordKey(on, name);
  const copy = toJsonData(decision, "decision");
  if ("problem" in copy) throw on.invalid(copy.problem, JSON_REMEDY);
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
  if (is === "applied") return { ok: true, duplicate: false };
  return { ok: false, reason: "conflict", why: `${name} is running or already has a result` };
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
