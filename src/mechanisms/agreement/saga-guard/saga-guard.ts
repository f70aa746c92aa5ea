/**
 * Saga guard: lets a service take the steps and compensations of sagas in any order, any number of
 * times.
 *
 * Each key has two records in a `once`. The step and its compensation compete for the first record.
 * The compensation alone uses the second.
 *
 * Invariants:
 * - I1 A step runs only under the first claim on its record.
 * - I2 A compensation runs only after the step's record is final.
 * - I3 A compensation is left out only if it had the first claim on the step's record.
 *
 * Source: the sub-transaction barrier of DTM; the TCC fence of Apache Seata.
 */
import { QuorateError } from "../../../base/errors.ts";
import {
  requireCallback,
  requireCallOptions,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  type Kind,
  objectOf,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";
import type { TxOptions } from "../../kit/object/sql-transaction.ts";
import { ONCE, once, type OnceAttempt, type OnceHandle } from "../../suppression/once/once.ts";

const SAGA_GUARD: Kind = { name: "saga guard", requires: ONCE.requires };

export interface SagaGuardOptions {
  /**
   * How long a key is remembered after its step. It must exceed the longest run, including any time
   * in which the run needs attention. Once the key has expired, a repeated step runs again and a
   * compensation does nothing.
   */
  readonly keepMs: number;
  /** Without `tx`: how long a compensation waits for an unresponsive step. If it is not set, slow replies can double it. Default: 10,000. */
  readonly claimMs?: number | undefined;
}

/** The argument of a guarded step or compensation. */
export interface GuardedCall {
  /** Aborts when this process has lost its claim on the key (LOST), or the connection closes. */
  readonly signal: AbortSignal;
}

/**
 * "compensated": the compensation has arrived, so this call ran nothing. The other reasons occur only
 * without `tx`. "unknown": an earlier call began the step and stored no result. This call ran nothing.
 * "lost": this call ran the step, but lost its claim, so the compensation may have overtaken it.
 */
export type GuardedStep<T> =
  | (Accepted & { readonly value: T })
  | Refused<"compensated" | "unknown" | "lost">;

/**
 * `T` is the result of the steps. With `tx`, the guard's records commit together with your writes.
 */
export interface SagaGuardHandle<T = unknown> {
  readonly name: string;
  /**
   * Runs `step`, unless a step or a compensation with this key has arrived before. A duplicate waits
   * for the first call, and gets its result in JSON form. Rethrows any error from `step`. With `tx`,
   * a step that was rolled back can run again. After `step` has begun, every error of the guard is
   * indefinite, including the reason of `signal`. An error of a nested call describes only that call.
   *
   * Cost: two round trips and two flushes, or three statements in `tx`.
   */
  run(
    key: string,
    step: (call: GuardedCall) => T | Promise<T>,
    options?: TxOptions,
  ): Promise<GuardedStep<JsonOf<T>>>;
  /**
   * Waits for a step in flight, and refuses all later ones. Then calls `undo`, unless the step never
   * began or is undone already. Without `tx`, `result` is undefined if the step threw or died, so it
   * may have had any part of its effect.
   *
   * Rethrows any error from `undo`, and the next call runs `undo` again. A definite error of the
   * guard means that this call has not run `undo`. The guard may still refuse the step from then on.
   *
   * Cost: three round trips and two flushes, or four statements in `tx`.
   */
  compensate(
    key: string,
    undo: (call: GuardedCall & { readonly result: JsonOf<T> | undefined }) => unknown,
    options?: TxOptions,
  ): Promise<Accepted>;
}

/** What became of a step. It is "barred" if its compensation came first. */
interface Fate {
  readonly is: "done" | "unknown" | "barred";
  readonly value?: unknown;
}

/** Returns the guard called `name`. Its records are in the `once` named `["saga-guard", name]`. */
export function sagaGuard<T = unknown>(
  on: OnCommitment,
  name: Name,
  options: SagaGuardOptions,
): SagaGuardHandle<T> {
  const object = objectOf(on, SAGA_GUARD, name);
  requireKnownOptions(object.object, options, { keepMs: true, claimMs: true });
  object.requireCount("keepMs", options?.keepMs);
  const records = once(on, ["saga-guard", object.name], { ...options, onUnknown: "rerun" });
  return new SagaGuard(object, records) as SagaGuardHandle<T>;
}

class SagaGuard implements SagaGuardHandle {
  readonly name: string;
  readonly #on: PrimitiveObject;
  readonly #records: OnceHandle;

  constructor(on: PrimitiveObject, records: OnceHandle) {
    [this.name, this.#on, this.#records] = [on.name, on, records];
  }

  async run(
    key: string,
    step: (call: GuardedCall) => unknown,
    options: TxOptions = {},
  ): ReturnType<SagaGuardHandle["run"]> {
    const call = this.#begin(key, step, options);
    let hasRun = false;
    let hasReturned = false;
    const fate = await this.#decide(key, call(), async ({ signal }) => {
      hasRun = true;
      const value = await step({ signal });
      hasReturned = true;
      return { is: "done", value };
    }).catch((error: unknown) => {
      if (hasReturned && QuorateError.is(error, "LOST")) return undefined;
      throw error;
    });
    if (hasRun && fate?.is === "done") return { ok: true, duplicate: false, value: fate.value };
    if (hasRun) return refusal("lost", `the step ${key} ran, but its claim was lost meanwhile`);
    if (fate?.is === "barred" || (await this.#hasCompensation(key, call())))
      return refusal("compensated", `the step ${key} arrived after its compensation`);
    if (fate?.is === "done") return { ok: true, duplicate: true, value: fate.value };
    return refusal("unknown", `the step ${key} has begun before, and left no result`);
  }

  async compensate(
    key: string,
    undo: Parameters<SagaGuardHandle["compensate"]>[1],
    options: TxOptions = {},
  ): Promise<Accepted> {
    const call = this.#begin(key, undo, options);
    let [fate, isFirst] = [undefined as Fate | undefined, false];
    const bar = (): Fate => ((isFirst = true), { is: "barred" });
    while (fate === undefined) fate = await this.#decide(key, call(), bar);
    if (fate.is === "barred") return { ok: true, duplicate: !isFirst };
    const result = fate.value;
    let hasRun = false;
    const work = async ({ signal }: OnceAttempt<unknown>): Promise<void> => {
      hasRun = true;
      await undo({ signal, result });
    };
    await this.#record(`undo/${key}`, work, call());
    return { ok: true, duplicate: !hasRun };
  }

  /**
   * Returns a step's outcome. The first claim on its record calls `first` to produce it. A later
   * claim means that the first has failed, so the outcome is "unknown". Returns undefined if this
   * call has lost its claim.
   */
  async #decide(
    key: string,
    options: TxOptions,
    first: (claim: OnceAttempt<unknown>) => Fate | Promise<Fate>,
  ): Promise<Fate | undefined> {
    let hasClaimed = false;
    const work = (claim: OnceAttempt<unknown>): unknown => {
      hasClaimed = true;
      return claim.attempt === 1 ? first(claim) : ({ is: "unknown" } satisfies Fate);
    };
    try {
      return (await this.#record(`step/${key}`, work, options)) as Fate | undefined;
    } catch (error) {
      // `once` throws for an earlier step whose result could not be stored. That step has begun.
      if (!hasClaimed && QuorateError.is(error, "INVALID") && error.outcome === "indefinite")
        return { is: "unknown" };
      throw error;
    }
  }

  async #hasCompensation(key: string, options: TxOptions): Promise<boolean> {
    if (options.tx === undefined)
      return (await this.#records.get(`undo/${key}`, options)) !== undefined;
    // Inside a transaction, a record can be read only by claiming it.
    let isFree = false;
    await this.#record(`undo/${key}`, ({ forget }) => ((isFree = true), forget()), options);
    return !isFree;
  }

  /** Returns a record's result. If it has none, runs `work` and stores what that returns. */
  async #record(
    key: string,
    work: (claim: OnceAttempt<unknown>) => unknown,
    options: TxOptions,
  ): Promise<unknown> {
    const result = await this.#records.run(key, work, options);
    if (result.ok) return result.value;
    if (result.reason === "unknown") return undefined;
    throw this.#on.invalid(`this transaction is already running ${key}`, "Do not nest the calls.");
  }

  /** Checks the arguments. Returns a function that gives the options with the time that is left. */
  #begin(key: string, work: unknown, options: TxOptions): () => TxOptions {
    const [on, { clock }] = [this.#on, this.#on.layer];
    if (typeof key !== "string" || key === "")
      throw on.invalidValue("the key", key, "Give the key of the saga's step.");
    requireCallback(on.object, work);
    requireCallOptions(on.object, options, { tx: true });
    if (options.timeoutMs === undefined) return () => options;
    const endsAt = clock.monotonicMs() + options.timeoutMs;
    return () => ({ ...options, timeoutMs: Math.max(1, Math.ceil(endsAt - clock.monotonicMs())) });
  }
}

function refusal<R extends string>(reason: R, why: string): Refused<R> {
  return { ok: false, reason, why };
}
