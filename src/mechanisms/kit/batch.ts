/**
 * Batch procedures: one call in flight for each process carries the steps of all its callers.
 *
 * Invariants:
 * I1 steps run in the order in which they were given.
 * I2 a step whose call was not sent yet has certainly not happened.
 * I3 a step that throws changes nothing, and the others of its call count. So a step throws before its first write.
 *
 * Cost: one round trip and one flush for all callers that wait meanwhile.
 */
import { asFailure, fail, QuorateError } from "../../base/errors.ts";
import type { Failure } from "../../base/errors.ts";
import type { CallOptions, Keyspace } from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import type { Procedure, Tx } from "../../contract/procedure.ts";

/** Steps that one call carries at most. */
const STEPS_MAX = 128;
const TIMEOUT_MS = 10_000;

type StepResult<R> = { readonly result: R } | { readonly failure: Failure };

export type BatchProcedure<S, R> = Procedure<readonly S[], readonly StepResult<R>[]>;

/** A procedure whose arguments are a list of steps. `run` does one of them; it must not write before it throws. */
export function batchProcedure<S, R>(
  name: string,
  run: (tx: Tx, step: S) => R,
): BatchProcedure<S, R> {
  return {
    name,
    isBatch: true,
    contention: () => name,
    run: (tx, steps) =>
      steps.map((step) => {
        try {
          return { result: run(tx, step) };
        } catch (error) {
          // A step that runs into the limit has been done by half: the whole call fails, and is sent again in parts.
          if (!QuorateError.is(error) || error.code === "TOO_MANY_OPERATIONS") throw error;
          return { failure: asFailure(error, name) };
        }
      }),
  };
}

/** The result of one step. Throws what the step threw. */
export function resultOf<R>(outcome: StepResult<R> | undefined): R {
  if (outcome === undefined) throw new Error("a batch procedure has a result for each step");
  if ("failure" in outcome) throw new QuorateError(outcome.failure);
  return outcome.result;
}

interface Waiting<S, R> {
  readonly step: S;
  readonly timeoutMs: number;
  readonly endsAt: number;
  readonly resolve: (result: R) => void;
  readonly reject: (error: unknown) => void;
  /** Ends the listener of the caller's signal, if there is one. */
  stopListening?: () => void;
  /** Whether a call that carries it has been sent. */
  sent: boolean;
  /** Whether its caller knows the end; what comes later is ignored. */
  isOver: boolean;
}

class Batches<S, R> {
  readonly #layer: Pick<CommitmentLayer, "keyspace" | "prefix" | "clock">;
  readonly #procedure: BatchProcedure<S, R>;
  #waiting: Waiting<S, R>[] = [];
  #sent: readonly Waiting<S, R>[] = [];
  /** One timer for all steps: it fires when the first of them has waited too long. */
  #alarmAt = Infinity;
  #cancelAlarm = (): void => {};
  #isBusy = false;
  #most = STEPS_MAX;

  constructor({ keyspace, prefix, clock }: CommitmentLayer, procedure: BatchProcedure<S, R>) {
    this.#layer = { keyspace, prefix, clock };
    this.#procedure = procedure;
  }

  /** Errors: what the step throws; ABORTED, TIMEOUT: definite unless the step had been sent. */
  async call(step: S, options: CallOptions): Promise<R> {
    const { keyspace, prefix } = this.#layer;
    if (keyspace.foldsCalls !== true) return await this.#collected(step, options);
    const { result } = await keyspace.run(this.#procedure, [step], { ...options, prefix });
    return resultOf(result[0]);
  }

  #collected(step: S, { signal, timeoutMs = TIMEOUT_MS }: CallOptions): Promise<R> {
    return new Promise((resolve, reject) => {
      const endsAt = this.#layer.clock.monotonicMs() + timeoutMs;
      const waiting: Waiting<S, R> = {
        step,
        timeoutMs,
        endsAt,
        resolve,
        reject,
        sent: false,
        isOver: false,
      };
      const abort = (): void => this.#giveUp(waiting, "ABORTED", "was aborted", signal?.reason);
      if (signal?.aborted === true) return abort();
      if (signal !== undefined) waiting.stopListening = onAbort(signal, abort);
      this.#waiting.push(waiting);
      this.#wakeAt(endsAt);
      if (!this.#isBusy) void this.#sendAll();
    });
  }

  #settle(waiting: Waiting<S, R>, outcome: StepResult<R> | { readonly error: unknown }): void {
    if (waiting.isOver) return;
    waiting.isOver = true;
    waiting.stopListening?.();
    if ("result" in outcome) waiting.resolve(outcome.result);
    else waiting.reject("error" in outcome ? outcome.error : new QuorateError(outcome.failure));
  }

  #giveUp(
    waiting: Waiting<S, R>,
    code: "ABORTED" | "TIMEOUT",
    what: string,
    reason?: unknown,
  ): void {
    const outcome = waiting.sent ? "indefinite" : "definite";
    const remedy = waiting.sent ? "It may have happened: look before you repeat it." : "Try again.";
    const about = { object: this.#procedure.name, what, remedy, outcome } as const;
    this.#settle(waiting, { error: fail(code, about, reason) });
  }

  #wakeAt(instant: number): void {
    if (instant >= this.#alarmAt) return;
    const { clock } = this.#layer;
    this.#cancelAlarm();
    this.#alarmAt = instant;
    this.#cancelAlarm = clock.after(instant - clock.monotonicMs(), () => this.#endLate());
  }

  #endLate(): void {
    this.#alarmAt = Infinity;
    const now = this.#layer.clock.monotonicMs();
    let next = Infinity;
    for (const each of [...this.#sent, ...this.#waiting]) {
      if (each.isOver) continue;
      if (each.endsAt <= now)
        this.#giveUp(each, "TIMEOUT", `had no reply within ${each.timeoutMs} ms`);
      else next = Math.min(next, each.endsAt);
    }
    this.#wakeAt(next);
  }

  async #sendAll(): Promise<void> {
    this.#isBusy = true;
    // Callers of the same moment share the first call, too.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const steps = this.#waiting.splice(0, this.#most).filter((each) => !each.isOver);
      if (steps.length > 0) await this.#send(steps);
    }
    this.#isBusy = false;
    this.#sent = [];
    this.#cancelAlarm();
    this.#alarmAt = Infinity;
  }

  async #send(steps: Waiting<S, R>[]): Promise<void> {
    const { keyspace, prefix, clock } = this.#layer;
    this.#sent = steps;
    for (const each of steps) each.sent = true;
    const timeoutMs = Math.max(1, ...steps.map((each) => each.endsAt - clock.monotonicMs()));
    try {
      const args = steps.map(({ step }) => step);
      const { result } = await keyspace.run(this.#procedure, args, { timeoutMs, prefix });
      this.#most = Math.min(2 * this.#most, STEPS_MAX);
      for (const [i, each] of steps.entries()) {
        const outcome = result[i];
        if (outcome !== undefined) this.#settle(each, outcome);
      }
    } catch (error) {
      if (steps.length > 1 && isTooMuch(error)) {
        // Nothing has happened. Smaller calls find the step that cannot be sent, and the others pass.
        this.#most = Math.ceil(steps.length / 2);
        for (const each of steps) each.sent = false;
        this.#waiting.unshift(...steps);
        return;
      }
      for (const each of steps) this.#settle(each, { error });
    }
  }
}

/** Whether a call was refused for what its steps are together, or for one of them. */
function isTooMuch(error: unknown): boolean {
  const codes = ["TOO_MANY_OPERATIONS", "TOO_LARGE", "INVALID"] as const;
  return codes.some((code) => QuorateError.is(error, code));
}

type AnyBatches = Batches<never, unknown>;
const ALL = new WeakMap<Keyspace, Map<string, AnyBatches>>();

/** What carries the steps of `procedure` for all callers of this connection and namespace. */
export function batched<S, R>(
  layer: CommitmentLayer,
  procedure: BatchProcedure<S, R>,
): Batches<S, R> {
  const { keyspace, prefix } = layer;
  let ofConnection = ALL.get(keyspace);
  if (ofConnection === undefined) ALL.set(keyspace, (ofConnection = new Map()));
  const name = `${procedure.name} ${prefix}`;
  let found = ofConnection.get(name);
  if (found === undefined) {
    found = new Batches(layer, procedure) as unknown as AnyBatches;
    ofConnection.set(name, found);
  }
  return found as unknown as Batches<S, R>;
}
