/**
 * Once: does the work of a key one time and returns its result to every repetition.
 *
 * Guarantee: while the process that works is alive, no other one works on the same key. If it dies, the outcome is unknown:
 * `onUnknown` decides. An effect happens exactly once only if its receiver deduplicates by `effectKey`, or if it is in the same
 * transaction as the result.
 * Source: the IETF draft "The Idempotency-Key HTTP Header Field"; Helland, "Idempotence Is Not a Medical Condition" (2012).
 */
import type { Bytes } from "../../../base/bytes.ts";
import { after, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import {
  requireCallOptions,
  requireKnownOptions,
  requireWork,
  shownValue,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { whileClaimed } from "../../kit/claim.ts";
import { summaries, until } from "../../kit/follow.ts";
import type { WaitOptions } from "../../kit/follow.ts";
import { join, type TxOptions } from "../../kit/sql-transaction.ts";
import type { Name } from "../../kit/name.ts";
import { prefixEnd } from "../../kit/name.ts";
import type { Kind, PrimitiveObject, Refused } from "../../kit/object.ts";
import { objectOf, withObjectName } from "../../kit/object.ts";
import { dateOf } from "../../kit/date-of.ts";
import { type Listed, listItems, type ListOptions } from "../../kit/list.ts";
import { type Accepted, notFound } from "../../kit/results.ts";
import { fingerprint } from "./fingerprint.ts";
import { onceIn } from "./in-transaction.ts";
import type { OnceStep } from "./procedures.ts";
import { onceState, onceSteps } from "./procedures.ts";

export const ONCE: Kind = {
  name: "once",
  under: "o",
  requires: { consistency: "linearizable" },
};

export interface OnceOptions {
  /** How long a result is kept, ms. A repetition after that counts as a new call. */
  readonly keepMs: number;
  /**
   * What happens after a process died during the work, or the work threw. `rerun`: the next call does the work again, with the same
   * `effectKey`. `hold`: calls are refused until somebody decides with `resolve`.
   */
  readonly onUnknown: "rerun" | "hold";
  /** For a repetition during the work. `attach` (default): waits for the result. `reject`: returns "in-flight" at once. */
  readonly inFlight?: "attach" | "reject" | undefined;
  /** How long a silent process keeps its claim, ms; default 10,000. It is extended while the work runs. */
  readonly claimMs?: number | undefined;
}

/** What the work is given. */
export interface OnceAttempt {
  /** The same at each attempt: pass it to the receiver of the effect as its idempotency key. */
  readonly effectKey: string;
  /** 1, or more after an attempt whose outcome is unknown. */
  readonly attempt: number;
  /** Aborts when this process has lost the claim. */
  readonly signal: AbortSignal;
  /**
   * Call it if the work ends and certainly nothing has happened in this attempt. The result is not kept: the next call does the
   * work again. It gets the same `effectKey` if the outcome of an earlier attempt is unknown.
   */
  readonly forget: () => void;
}

/**
 * With `tx`, the key commits together with what the work writes in `tx`: that effect happens exactly once. If the work throws,
 * `tx` can only roll back. Such keys are rows of their own: `get`, `list` and calls without `tx` do not see them.
 */
export interface OnceRunOptions extends WaitOptions, TxOptions {
  /** What was asked for: JSON data or bytes. The same key with another payload is refused with "mismatch". */
  readonly payload?: unknown;
}

export type OnceResult<T> =
  | { readonly ok: true; readonly value: T; /** It was done before. */ readonly duplicate: boolean }
  /** "mismatch": the key was used with another payload. "unknown": it may have happened, and a person has to decide. */
  | (Refused<"in-flight" | "mismatch" | "unknown"> & {
      /** When it makes sense to ask again, ms. */
      readonly retryAfterMs?: number | undefined;
    });

/** "conflict": the key is running again, or already has another result. */
export type Resolved = Accepted | Refused<"not-found" | "conflict">;

/** One key as it is now. */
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
  /** How many keys are known. `list` shows them. */
  readonly keys: number;
}

export interface OnceHandle {
  readonly name: string;
  /**
   * Does `work` unless `key` was done before; then it returns the stored result. The result must be JSON data.
   * Throws what `work` throws. Cost: one round trip and flush before the work and one after it, shared by all callers of the process.
   * Work that calls `run` with its own key waits for itself: until `waitMs`, or for ever.
   */
  run<T>(
    key: string,
    work: (once: OnceAttempt) => T | Promise<T>,
    options?: OnceRunOptions,
  ): Promise<OnceResult<T>>;
  get(key: string, options?: CallOptions): Promise<OnceRecord | undefined>;
  /** All keys in this state, in the order of their names. Cost: one round trip for each 1,000 keys. */
  list(options?: ListOptions<OnceRecord["state"]>): AsyncGenerator<Listed<OnceRecord>, void>;
  /**
   * Decides about a key whose outcome is unknown: stores what came of it, or lets the next call do it again.
   */
  resolve(
    key: string,
    decision: { readonly result: unknown } | "rerun",
    options?: CallOptions,
  ): Promise<Resolved>;
  explain(options?: CallOptions): Promise<OnceExplanation>;
  /** What `explain` returns, now and when it has changed, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<OnceExplanation, void>;
}

const RUN_OPTIONS = { payload: true, waitMs: true, tx: true };
const CLAIM_MS = 10_000;
/** How soon it makes sense to ask for a result again, at most. */
const RETRY_MS = 1_000;
const KEY_BYTES_MAX = 1_024;
const LISTED_AT_ONCE = 1_000;

/** The idempotency keys called `name`. No I/O. Throws INVALID for options that cannot be used. */
export function once(on: OnCommitment, name: Name, options: OnceOptions): OnceHandle {
  const object = objectOf(on, ONCE, name);
  requireOptions(object, options);
  const explain: OnceHandle["explain"] = async (given) => {
    const keys = await object.count(after(object.prefix), prefixEnd(object.prefix), given);
    return { object: object.object, keys };
  };
  return {
    name: object.name,
    run: async (key, work, given) => {
      const { layer } = object;
      if (layer.closing.aborted) throw layer.closing.reason;
      const ended = layer.working();
      const runner = given?.tx === undefined ? run : runInTransaction;
      return await runner(object, options, key, work, given).finally(ended);
    },
    get: async (key, given) => {
      const { kv } = await object.read(recordKey(object, key), given);
      return kv === undefined ? undefined : shownRecord(object, kv, await now(object));
    },
    list: (given) => list(object, given),
    resolve: (key, decision, given) => resolve(object, key, decision, given),
    explain,
    watch: (given) => summaries(object, given?.signal, () => explain(given), JSON.stringify),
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
  requireWork(on.object, work);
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
    const answer = await on.step(onceSteps, begin, call).catch((error: unknown) => {
      // The key may be claimed all the same, and nothing has happened under this claim.
      if (!QuorateError.is(error) || error.outcome === "indefinite")
        on.step(onceSteps, { do: "forget", key, claim }).catch(() => {});
      throw error;
    });
    switch (answer.is) {
      case "done":
        return { ok: true, value: answer.result as T, duplicate: true };
      case "mismatch":
        return refused("mismatch", `${name} was used with another payload`);
      case "unknown":
        return refused("unknown", `${name} may have happened: its process ended during the work`);
      case "yours": {
        const ended = await perform(on, { key, claim, claimMs, takenAt, ...answer }, work);
        if (ended !== undefined) return ended;
        // Another process has taken the key meanwhile: its result counts for everybody.
        break;
      }
      case "running": {
        const leftMs = beganAt + waitMs - clock.monotonicMs();
        if (inFlight === "reject" || leftMs <= 0) {
          const retryAfterMs = Math.min(answer.leftMs, RETRY_MS);
          return { ...refused("in-flight", `${name} is being worked on`), retryAfterMs };
        }
        const wait = { ...call, waitMs: Math.min(leftMs, answer.leftMs) };
        await until(on, key, wait, (kv) => {
          const state = kv === undefined ? undefined : onceState.decode(kv);
          return state === undefined || state.done === true ? true : undefined;
        });
        break;
      }
      case "lost":
        throw new Error("a begin cannot be lost");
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
  requireWork(on.object, work);
  if (onUnknown === "hold")
    throw on.invalid("cannot hold a key whose transaction rolls back", 'Use onUnknown: "rerun".');
  const { sha256, closing: signal } = on.layer;
  const print = fingerprint(options.payload, sha256);
  const waitMs = inFlight === "reject" ? 0 : (options.waitMs ?? Infinity);
  // A rollback leaves no record, so only the key can make this the same at each attempt.
  const effectKey = fingerprint(on.inStore(key), sha256);
  const joined = await join(on, options);
  const { is, result } = await onceIn(joined, { key, print, keepMs, waitMs }, (forget) =>
    work({ effectKey, attempt: 1, signal, forget }),
  );
  if (is === "mismatch") return refused("mismatch", `${name} was used with another payload`);
  if (is === "running")
    return { ...refused("in-flight", `${name} is being worked on`), retryAfterMs: RETRY_MS };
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

/** Does the work and stores its result; undefined: the claim was lost meanwhile. */
async function perform<T>(
  on: PrimitiveObject,
  { key, claim, claimMs, takenAt, attempt, effect }: Claimed,
  work: (once: OnceAttempt) => T | Promise<T>,
): Promise<OnceResult<T> | undefined> {
  const step = async (given: Partial<OnceStep> & Pick<OnceStep, "do">): Promise<boolean> => {
    const answer = await on.step(onceSteps, { key, claim, ...given } as OnceStep);
    return answer.is === "yours";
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
      // If this does not arrive, the deadline of the claim says the same a little later.
      await step({ do: isForgotten ? "forget" : "fail" }).catch(() => {});
      throw error;
    }
    const end = isForgotten ? { do: "forget" as const } : { do: "finish" as const, result: value };
    const isMine = await step(end).catch((error: unknown) => {
      if (!QuorateError.is(error) || error.retry === "never") throw error;
      // The work is done, so its caller gets the result. For later calls the outcome is unknown.
      return !signal().aborted;
    });
    return isMine || isForgotten ? { ok: true, value, duplicate: false } : undefined;
  });
}

function refused(
  reason: "in-flight" | "mismatch" | "unknown",
  why: string,
): Refused<typeof reason> {
  return { ok: false, reason, why };
}

function list(on: PrimitiveObject, options: ListOptions = {}): ReturnType<OnceHandle["list"]> {
  return listItems(on, options, {
    states: ["running", "unknown", "done"],
    part: "",
    paging: { limit: LISTED_AT_ONCE, isSnapshot: false },
    read: async (kvs, call) => {
      const time = await now(on, call);
      return kvs.map((kv) => shownRecord(on, kv, time));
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

async function now(on: PrimitiveObject, options: CallOptions = {}): Promise<number> {
  const { signal, timeoutMs } = options;
  const status = on.layer.keyspace.call({ kind: "status" }, { signal, timeoutMs });
  return (await withObjectName(on, status)).time;
}

function shownRecord(on: PrimitiveObject, kv: KeyValue, time: number): OnceRecord {
  const { attempt, effect, until: end, done, result } = onceState.decode(kv);
  const state = done === true ? "done" : end > time ? "running" : "unknown";
  const key = text(kv.key.slice(on.inStore(on.prefix).length) as Bytes);
  return { key, state, attempt, effectKey: effect, claimExpiresAt: dateOf(end), result };
}

function recordKey(on: PrimitiveObject, name: string): Bytes {
  if (typeof name === "string" && name !== "") {
    const key = on.key(name);
    if (key.length - on.prefix.length <= KEY_BYTES_MAX) return key;
  }
  const remedy = `Give a text of 1 to ${KEY_BYTES_MAX} bytes.`;
  throw on.invalid(`was given ${shownValue(name).slice(0, 80)} as a key`, remedy);
}

function requireOptions(on: PrimitiveObject, options: OnceOptions): void {
  if (options === undefined)
    throw on.invalid(
      "needs keepMs and onUnknown",
      'Give how long to keep a key, and "rerun" or "hold" for work whose process has died.',
    );
  const names = { keepMs: true, onUnknown: true, inFlight: true, claimMs: true };
  requireKnownOptions(on.object, options, names);
  const { keepMs, onUnknown, inFlight, claimMs = CLAIM_MS } = options;
  for (const [name, given] of Object.entries({ keepMs, claimMs }))
    if (!(given > 0 && given <= Number.MAX_SAFE_INTEGER))
      throw on.invalid(`${name} is ${shownValue(given)}`, "Give milliseconds above 0.");
  if (onUnknown !== "rerun" && onUnknown !== "hold") {
    const remedy =
      'Say what happens after a process died during the work: "rerun" does it again, "hold" waits for resolve().';
    throw on.invalid(`onUnknown is ${shownValue(onUnknown)}`, remedy);
  }
  if (inFlight !== undefined && inFlight !== "attach" && inFlight !== "reject")
    throw on.invalid(`inFlight is ${shownValue(inFlight)}`, 'Give "attach" or "reject".');
}
