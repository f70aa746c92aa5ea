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
import { requireCallback, requireCallOptions } from "../../../contract/call-options.ts";
import { notJsonError, type JsonOf, toJsonData } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { type BulkOptions, deleteAllEnded, deleteEnded } from "../../kit/object/bulk.ts";
import { closingOfHolds, SELF_WAIT_MS } from "../../kit/holds/enclosing.ts";
import { canonicalJson } from "../../kit/values/fingerprint.ts";
import { changed, type IfMatchOptions, splitIfMatch } from "../../kit/records/if-match.ts";
import type { Listed, ListOptions } from "../../kit/object/list.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  type Kind,
  objectOf,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import { type Accepted, notFound } from "../../kit/object/results.ts";
import { joinTransaction, type TxOptions } from "../../kit/object/sql-transaction.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { KeyHold, type OnceAttempt } from "./attempt.ts";
import {
  type BeginOptions,
  claimKey,
  newClaim,
  type OnceRefusal,
  refuseInFlight,
  resultOf,
  type Wait,
  waitForOther,
  type Wanted,
} from "./begin.ts";
import { sendStep } from "./beside-transactions.ts";
import { claimMethods, type OnceClaimMethods } from "./claims.ts";
import { runInTransaction } from "./in-transaction.ts";
import {
  backendTime,
  explain,
  get,
  list,
  type OnceExplanation,
  type OnceRecord,
  recordKey,
} from "./inspect.ts";
import { etagOf, keysBeside, onceState } from "./layout.ts";
import { type OnceOptions, requireOptions } from "./options.ts";
import { releaseClaim } from "./outcome.ts";
import { perform, type Performed } from "./perform.ts";

export type { OnceAttempt, OnceExplanation, OnceOptions, OnceRecord };

export const ONCE: Kind = {
  name: "once",
  keyPrefix: "o",
  isStaged: true,
  requires: { consistency: "linearizable" },
};

/**
 * With `tx`, the key commits together with the work's writes in `tx`, so those writes happen
 * exactly once. If the work throws, `tx` can only roll back. Calls with and without `tx`
 * share their keys. While the work runs, another call with that key in the same `tx` gets "in-flight".
 */
export interface OnceRunOptions extends BeginOptions, TxOptions {}

export type OnceResult<T> =
  | { readonly ok: true; readonly value: T; /** True for a replay. */ readonly duplicate: boolean }
  | OnceRefusal;

/** "conflict" means that the work is running again, or the key already has a different result. */
export type Resolved = Accepted | Refused<"not-found" | "conflict" | "changed">;

export interface OnceHandle extends OnceClaimMethods {
  readonly name: string;
  /**
   * Runs `work`, or returns the stored result if `key` is already done. Rethrows any error from
   * `work`. The result has its JSON form, the first time too, so a `Date` becomes a string.
   *
   * An error from `work` is not changed, so the outcome of a nested call describes only that call.
   * The reason of the work's own signal (LOST or SHUTDOWN) is indefinite.
   *
   * One call runs `work` at most once. After `work` has returned, the call waits until the backend
   * has stored the result, and every error is indefinite. If `signal` or `timeoutMs` ends that wait,
   * the result is still stored later. If the result is not JSON data, this call and its duplicates
   * throw INVALID, and the work does not run again.
   *
   * If `work` calls `run` with the same key and no `waitMs`, the inner call throws DEADLOCK after a
   * second, unless the work has ended by then.
   *
   * Cost: two round trips and two flushes, one of each before the work and after it. All callers in
   * this process share them. PostgreSQL needs one more read before the work. If the first reply takes
   * more than half of `claimMs`, the claim is renewed before the work.
   */
  run<T>(
    key: string,
    work: (once: OnceAttempt) => T | Promise<T>,
    options?: BeginOptions & { readonly tx?: never },
  ): Promise<OnceResult<JsonOf<T>>>;
  /** With `tx`, the work must await `effectKey`. */
  run<T>(
    key: string,
    work: (once: OnceAttempt<string | PromiseLike<string>>) => T | PromiseLike<T>,
    options?: OnceRunOptions,
  ): Promise<OnceResult<JsonOf<T>>>;
  /** Returns the record of `key`, or undefined if it has none. */
  get(key: string, options?: CallOptions): Promise<OnceRecord | undefined>;
  /** Lists the keys in name order, optionally by state. Cost: one round trip per 32 keys. */
  list(options?: ListOptions<OnceRecord["state"]>): AsyncGenerator<Listed<OnceRecord>, void>;
  /**
   * Resolves a key whose outcome is unknown. Either stores the given result, or lets the next call
   * rerun the work. It also resolves a running HTTP request whose connection has closed.
   */
  resolve(
    key: string,
    decision: { readonly result: unknown } | "rerun",
    options?: IfMatchOptions,
  ): Promise<Resolved>;
  /** Deletes a key that is done, as if `keepMs` had passed. The next call runs its work again. */
  delete(
    key: string,
    options?: IfMatchOptions,
  ): Promise<Accepted | Refused<"not-found" | "open" | "changed">>;
  /** Deletes all keys that are done, and returns their count. It is not atomic. */
  deleteAll(options?: BulkOptions): Promise<number>;
  /** Counts all keys, and those that wait for `resolve`. Cost: two round trips. */
  explain(options?: CallOptions): Promise<OnceExplanation>;
  /** Yields the result of `explain` now and after each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<OnceExplanation, void>;
}

type Work = (once: OnceAttempt<string | PromiseLike<string>>) => unknown;

const RUN_OPTIONS = { payload: true, waitMs: true, tx: true };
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
    run: async <T>(key: string, work: (once: never) => unknown, given?: OnceRunOptions) => {
      const { layer } = object;
      closingOfHolds(layer).throwIfAborted();
      const ended = layer.trackCallback(object.object);
      try {
        return await run<JsonOf<T>>(object, options, key, work as Work, given);
      } finally {
        ended();
      }
    },
    ...claimMethods(object, options),
    get: (key, given) => get(object, key, given),
    list: (given) => list(object, given),
    resolve: (key, decision, given) => resolve(object, key, decision, given),
    delete: (key, given) => deleteKey(object, key, given),
    deleteAll: (given) =>
      deleteAllEnded(
        object,
        "",
        { hasEnded: (kv) => onceState.read(kv)?.done === true, keysBeside },
        given,
      ),
    explain: (given) => explain(object, given),
    watch: (given) => watchExplanation(object, given, () => explain(object, given)),
  };
}

async function run<T>(
  on: PrimitiveObject,
  policy: OnceOptions,
  name: string,
  work: Work,
  options: OnceRunOptions = {},
): Promise<OnceResult<T>> {
  requireCallOptions(on.object, options, RUN_OPTIONS);
  requireCallback(on.object, work);
  const wanted = newClaim(on, policy, name, options);
  const mayWaitForItself = (): boolean =>
    wanted.wait.until === Infinity && KeyHold.encloses(on, wanted.step.key);
  if (mayWaitForItself()) {
    const first = await run<T>(on, policy, name, work, { ...options, waitMs: SELF_WAIT_MS });
    if (first.ok || first.reason !== "in-flight" || options.tx !== undefined) return first;
    const what = `the work for ${name} has called run with the same key`;
    const remedy = "Give the inner call another key.";
    if (mayWaitForItself()) throw fail("DEADLOCK", { object: on.object, what, remedy });
  }
  if (options.tx !== undefined) {
    if (wanted.step.hold)
      throw on.invalid('onUnknown: "hold" cannot be used with tx', 'Use onUnknown: "rerun".');
    const joined = await joinTransaction(on, options);
    return (await runInTransaction(on, joined, wanted, work)) as OnceResult<T>;
  }
  return await claimAndRun(on, wanted, work);
}

/** The part of `run` that follows its checks, for a call without `tx`. */
export async function claimAndRun<T>(
  on: PrimitiveObject,
  wanted: Wanted,
  work: (once: OnceAttempt) => unknown,
): Promise<OnceResult<T>> {
  const { name, step, wait } = wanted;
  for (let lateReplies = 0; lateReplies < LATE_REPLIES_MAX; lateReplies++) {
    const isRenewal = lateReplies > 0;
    // A closing connection lets the work finish, also if its claim is still on the way.
    const claimed = await claimKey(on, wanted, isRenewal, on.layer.trackHandler);
    if ("ok" in claimed) return claimed as OnceResult<T>;
    // A request that has waited in a backlog leaves little of its claim. Renew that before the work.
    const ageMs = on.layer.clock.monotonicMs() - claimed.sentAt;
    if (!isRenewal && ageMs > step.claimMs / 2) continue;
    const performed = await perform(on, claimed, work);
    if (performed !== undefined) return await afterWork(on, name, step.key, performed, wait);
  }
  releaseClaim(on, step);
  const what = `the backend takes longer to reply than claimMs (${step.claimMs} ms)`;
  throw fail("TIMEOUT", { object: on.object, what, remedy: "Raise claimMs.", outcome: "definite" });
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
      // The record has expired, so return this call's own result.
      if (state === undefined) return resultOf(on, name, own, false);
      const leftMs = state.until - (await backendTime(on, wait.call()));
      if (leftMs <= 0)
        return {
          ok: false,
          reason: "unknown",
          why: `${name} ran, but its claim was lost meanwhile`,
        };
      const other = { until: state.until, leftMs };
      if (!(await waitForOther(on, key, other, wait))) return refuseInFlight(name, leftMs);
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

async function deleteKey(
  on: PrimitiveObject,
  name: string,
  given: IfMatchOptions | undefined,
): ReturnType<OnceHandle["delete"]> {
  const [ifMatch, options] = splitIfMatch(on, given);
  let hasChanged = false;
  const hasEnded = (kv: KeyValue): boolean => {
    const state = onceState.decode(kv);
    hasChanged = ifMatch !== undefined && ifMatch !== etagOf(state, on.layer.sha256);
    return state.done === true && !hasChanged;
  };
  const key = recordKey(on, name);
  const item = `key ${name}`;
  const result = await deleteEnded(on, key, item, { hasEnded, keysBeside }, options);
  return hasChanged ? changed(item) : result;
}

async function resolve(
  on: PrimitiveObject,
  name: string,
  decision: { readonly result: unknown } | "rerun",
  given: IfMatchOptions | undefined,
): Promise<Resolved> {
  const [ifMatch, options = {}] = splitIfMatch(on, given);
  const key = recordKey(on, name);
  if (decision !== "rerun" && !Object.hasOwn(Object(decision) as object, "result"))
    throw on.invalid("the decision has no result", 'Pass "rerun" or { result }.');
  const copy = toJsonData(decision, "decision");
  if ("problem" in copy) throw notJsonError(on.object, copy);
  const { kv } = await on.read(key, options);
  if (kv === undefined) return notFound(`key ${name}`);
  const state = onceState.decode(kv);
  const { claim, done = false, rerun = false, result } = state;
  const isSame =
    decision === "rerun"
      ? rerun && !done
      : done && canonicalJson(result) === canonicalJson(decision.result);
  if (isSame) return { ok: true, duplicate: true };
  // The step applies only to this claim, so no other attempt can come between.
  if (ifMatch !== undefined && ifMatch !== etagOf(state, on.layer.sha256))
    return changed(`key ${name}`);
  const decided = decision === "rerun" ? { done: false } : { done: true, result: decision.result };
  const step = { do: "decide", key, claim, ...decided } as const;
  const { is } = await sendStep(on.urgent, step, 0, options);
  if (is === "applied") return { ok: true, duplicate: false };
  return { ok: false, reason: "conflict", why: `${name} is running or already has a result` };
}
