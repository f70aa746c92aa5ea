/**
 * Combines concurrent calls to a procedure into one request. Each caller contributes one step. One
 * request per procedure, connection and namespace is in flight. A server may get a second request
 * if the two have no key in common, so that server and client work in parallel.
 *
 * Invariants:
 * - I1 Steps run in the order in which they were submitted. With `keysOf`, that holds for the steps
 *   of each key, even if a request is split, refused or sent again. Only an urgent step passes others.
 * - I2 A step that has not been sent has certainly not run.
 * - I3 A step that throws changes nothing, and the other steps of its batch still commit.
 * - I4 A batcher is kept only while it has steps, so an idle namespace takes no memory.
 * - I5 Before a batch with a large step, the renewals get a batch of their own.
 * - I6 Renewals bypass a stalled or very large batch through a second batcher. They then keep no order with other steps.
 * - I7 While a transfer blocks the connection, an automatic renewal goes on the spare one too. So it
 *   must be safe to repeat.
 *
 * Cost: one round trip and one flush per batch.
 */
import { must } from "../../base/assert.ts";
import { asFailure, QuorateError, type Failure } from "../../base/errors.ts";
import {
  HEARTBEAT,
  type Keyspace,
  type Renewal,
  type RunOptions,
  SPARE,
} from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { BATCH_KEYS_MAX, type Procedure, type Tx } from "../../contract/procedure.ts";
import { RECALL } from "../../contract/recall.ts";
import { bulkOf, SLOW_UPLOAD_BYTES, totalBulk } from "../../contract/send-window.ts";
import { bypassesBatch, renewalsBefore } from "../../contract/shedding.ts";
import { whileBlocked } from "../../contract/spare.ts";
import { deferCall, type DeferredCall } from "../../contract/sql.ts";
import { Batcher, type Call, OVERLAP_CALLS_MIN } from "./batcher.ts";
import { readArguments } from "./procedure.ts";
import { json, list, type Schema } from "./schema.ts";

/** The maximum number of calls that are combined into one request. */
const STEPS_MAX = 128;
/** Oversized requests waste backend work, so the size stays reduced for this many batches. */
const STEADY_BATCHES = 8;
/** During a backlog, the calls on hot keys move to the end of the queue at this interval. */
const TURN_MS = 250;
const HEARTBEAT_MS = 500;
/** A key is hot above this share of a batch. Postponing rarer keys would only add latency. */
const HOT_SHARE = 1 / 16;
/** Each step is checked separately, so that an invalid one does not fail the others. */
const ANY_STEPS = list(json, BATCH_KEYS_MAX);

export type StepResult<R> = { readonly result: R } | { readonly failure: Failure };

export interface BatchProcedure<S, R> extends Procedure<readonly S[], readonly StepResult<R>[]> {
  /**
   * Returns a call of `step` to run after an SQL transaction. Throws INVALID now if the step is
   * invalid, because no caller would see that error later.
   */
  defer(step: S): DeferredCall;
  readonly folding?: Folding<S> | undefined;
  /** Set this if two steps may run in any order unless they have one of these keys in common. */
  readonly keysOf?: ((step: S) => readonly string[]) | undefined;
  /** Returns the `RunOptions.renewal` of an urgent step. */
  readonly renewalOf?: ((step: S) => Renewal | undefined) | undefined;
}

/**
 * Sends neighbouring steps as one, so that what they have in common is encoded and checked once.
 * Each of them still runs alone and has its own result.
 */
export interface Folding<S> {
  fold(steps: readonly S[]): readonly S[];
  /** Returns the steps that a valid step stands for. Each must read a key, which bounds the work. */
  unfold(step: S): readonly S[];
}

/**
 * Declares a procedure that takes a list of operations, called steps. `run` executes one step. If
 * it throws, its writes are undone.
 */
export function batchProcedure<S, R>(
  name: string,
  schema: Schema<S>,
  run: (tx: Tx, step: S) => R,
  {
    folding,
    keysOf,
    renewalOf,
  }: Pick<BatchProcedure<S, R>, "folding" | "keysOf" | "renewalOf"> = {},
): BatchProcedure<S, R> {
  const read = (step: unknown): S => readArguments(name, schema, step);
  const batch: BatchProcedure<S, R> = {
    name,
    isBatch: true,
    folding,
    keysOf,
    renewalOf,
    contention: () => name,
    run: (tx, given) => {
      const steps = readArguments(name, ANY_STEPS, given);
      if (folding === undefined)
        return steps.map((step) => attemptStep(name, tx, () => run(tx, read(step))));
      // An invalid step stands for an unknown number of results, so it fails the whole batch.
      const results: StepResult<R>[] = [];
      for (const folded of steps)
        for (const step of folding.unfold(read(folded)))
          results.push(attemptStep(name, tx, () => run(tx, step)));
      return results;
    },
    defer: (step) => deferCall(batch, [read(step)]),
  };
  return batch;
}

/** Runs one step of the procedure `name`. If it throws, its writes are undone. */
export function attemptStep<R>(name: string, tx: Tx, step: () => R): StepResult<R> {
  try {
    return { result: tx.atomically(step) };
  } catch (error) {
    // The limits apply to the whole batch. Fail it, so that the client resends it in parts.
    if (!QuorateError.is(error) || exceedsLimit(error)) throw error;
    return { failure: asFailure(error, name) };
  }
}

/** Returns the result of a step, or throws the step's error. */
export function unwrapStep<R>(outcome: StepResult<R> | undefined): R {
  if (outcome === undefined) throw new Error("a batch procedure has a result for each step");
  if ("failure" in outcome) throw new QuorateError(outcome.failure);
  return outcome.result;
}

class StepBatcher<S, R> extends Batcher<S, R> {
  readonly #procedure: BatchProcedure<S, R>;
  /** The busy batchers of this procedure and connection, by namespace. */
  readonly #busy: Map<string, unknown>;
  #batchSize = STEPS_MAX;
  #steadyBatches = 0;
  /** True if the last batch was one for renewals (I5). */
  #hasRenewed = false;
  #hasFailed = false;
  #bypass: StepBatcher<S, R> | undefined;
  #turnBeganAt = this.layer.clock.monotonicMs();
  /** Set while the callers of one of two concurrent batches get their results and call again. */
  #handingOut: Promise<void> | undefined;

  constructor(layer: CommitmentLayer, procedure: BatchProcedure<S, R>, busy: Map<string, unknown>) {
    super(layer, procedure.name);
    this.#procedure = procedure;
    this.#busy = busy;
  }

  /**
   * Runs `step` in the next batch, and rethrows its error. Throws ABORTED if the signal aborts, and
   * TIMEOUT if the timeout elapses. In those two cases, the step might still take effect if its
   * batch was already sent.
   */
  call(step: S, given: RunOptions): Promise<R> {
    const renewal = given.isUrgent ? this.#procedure.renewalOf?.(step) : undefined;
    const options = renewal === undefined ? given : { ...given, renewal };
    const spare = given[SPARE];
    if (spare !== undefined) return this.#sendOn(spare, step, options);
    const sending = this.#send(step, options);
    if (renewal !== "automatic") return sending;
    return whileBlocked(this.layer, sending, async (keyspace, signal) => {
      // Otherwise the first renewal would wait in a batch of its own, and delay the others.
      await keyspace.awaitOpen?.(signal);
      // A needless second renewal would make a slow turn on the first client conflict.
      return await this.#sendOn(keyspace, step, { ...options, signal: options.signal ?? signal });
    });
  }

  #sendOn(keyspace: Keyspace, step: S, options: RunOptions): Promise<R> {
    return batcherFor({ ...this.layer, keyspace }, this.#procedure).#send(step, options);
  }

  #send(step: S, options: RunOptions): Promise<R> {
    const [{ folding }, { renewal }] = [this.#procedure, options];
    const { keyspace, prefix } = this.layer;
    // A lazy keyspace sets `batchesCalls` when it opens. Earlier steps may still be waiting (I1).
    if (this.isBusy || (keyspace.batchesCalls !== true && keyspace.spansRequests !== true)) {
      const call = this.#batcherOf(options).enqueue(step, options);
      // Folded steps share most of their bytes.
      if (folding === undefined && renewal === undefined) call.bulk = bulkOf(step);
      this.#sendHeartbeats(call, options);
      return call.result;
    }
    return keyspace
      .run(this.#procedure, [step], { ...options, prefix })
      .then(({ result }) => unwrapStep(result[0]));
  }

  /** A gateway to etcd cannot call back when a commit conflicts, so a timer stands in for it. */
  #sendHeartbeats(call: Call<S, R>, { [HEARTBEAT]: heartbeat }: RunOptions): void {
    const { keyspace, clock } = this.layer;
    // Of all backends, only etcd uses the clocks of its clients.
    if (heartbeat === undefined || keyspace.guarantee.time !== "clients") return;
    const send = (): void => void (call.isSettled || heartbeat.send(true).then(wait));
    const wait = (): void => void clock.after(HEARTBEAT_MS, send, { idle: true });
    wait();
  }

  #batcherOf(options: RunOptions): StepBatcher<S, R> {
    const oldest = options.renewal && this.inFlight[0];
    if (!oldest) return this;
    const ageMs = this.layer.clock.monotonicMs() - oldest.sentAt;
    if (!bypassesBatch(options, ageMs) && totalBulk(oldest.calls) <= SLOW_UPLOAD_BYTES) return this;
    return (this.#bypass ??= new StepBatcher(this.layer, this.#procedure, new Map()));
  }

  protected override onBusy(): () => void {
    this.#busy.set(this.layer.prefix, this);
    return () => this.#busy.delete(this.layer.prefix);
  }

  protected override mayOverlap(waiting: readonly Call<S, R>[]): boolean {
    return this.#countBeside(this.inFlight[0]?.calls ?? [], waiting) > 0;
  }

  /** Returns how many calls at the start of `later` can be sent while `sent` is in flight. */
  #countBeside(sent: readonly Call<S, R>[], later: readonly Call<S, R>[]): number {
    const { keysOf } = this.#procedure;
    const most = Math.min(later.length, this.#batchSize);
    if (most < OVERLAP_CALLS_MIN || !keysOf || !this.layer.keyspace.overlapsRequests) return 0;
    const keys = new Set<string>();
    for (const { item } of sent) for (const key of keysOf(item)) keys.add(key);
    const isSent = (key: string): boolean => keys.has(key);
    const end = later.findIndex(({ item }, at) => at === most || keysOf(item).some(isSent));
    return end < 0 ? most : end < OVERLAP_CALLS_MIN ? 0 : end;
  }

  /** Leaves half of the calls to a second request, if one can follow at once. */
  #nextSize(waiting: readonly Call<S, R>[]): number {
    const sent = this.inFlight[0]?.calls;
    if (sent !== undefined) return this.#countBeside(sent, waiting);
    const half = Math.ceil(waiting.length / 2);
    const splits =
      half < this.#batchSize && this.#countBeside(waiting.slice(0, half), waiting.slice(half)) > 0;
    return splits ? half : this.#batchSize;
  }

  /**
   * Holds back the other batch's results until this batch's callers have sent their next request.
   * Otherwise both requests would be sent together, and server and client would take turns.
   */
  async #handOutAlone(): Promise<void> {
    const { clock } = this.layer;
    await new Promise<void>((resolve) => clock.soon(() => clock.soon(resolve)));
    this.#handingOut = undefined;
  }

  /** Keeps the backlog of a few keys from delaying all other keys. */
  #letOthersPass(served: readonly S[]): void {
    const { keysOf } = this.#procedure;
    const now = this.layer.clock.monotonicMs();
    if (keysOf === undefined || now - this.#turnBeganAt < TURN_MS) return;
    this.#turnBeganAt = now;
    const counts = new Map<string, number>();
    for (const key of served.flatMap(keysOf)) counts.set(key, (counts.get(key) ?? 0) + 1);
    const most = Math.max(1, HOT_SHARE * served.length);
    const behind = new Set([...counts].filter(([, count]) => count > most).map(([key]) => key));
    if (behind.size === 0) return;
    this.postpone(({ item: step }) => {
      if (!keysOf(step).some((key) => behind.has(key))) return false;
      // Postpone later steps on this step's other keys too, to keep their order (I1).
      for (const key of keysOf(step)) behind.add(key);
      return true;
    });
  }

  /** Moves the renewals of I5 to the front, and returns how many to send. */
  #letRenewalsPass(waiting: readonly Call<S, R>[], count: number): number {
    if (this.#procedure.renewalOf === undefined) return 0;
    const sizeOf = ({ bulk, item }: Call<S, R>): number => bulk || bulkOf(item);
    const renewals = new Set(
      this.#hasRenewed ? [] : renewalsBefore(waiting, count, sizeOf, this.#hasFailed),
    );
    this.#hasRenewed = renewals.size > 0;
    if (this.#hasRenewed) this.postpone((call) => !renewals.has(call));
    return Math.min(renewals.size, STEPS_MAX);
  }

  protected override async sendNext(waiting: readonly Call<S, R>[]): Promise<void> {
    const { keyspace, prefix } = this.layer;
    const count = this.limit.count(waiting, this.#nextSize(waiting));
    const renewals = this.#letRenewalsPass(waiting, count);
    const batch = this.take(renewals || count);
    const { calls } = batch;
    const { signal, timeoutMs, isUrgent } = this.optionsOf(batch);
    try {
      const steps = calls.map(({ item }) => item);
      const args = this.#procedure.folding?.fold(steps) ?? steps;
      const options = { signal, timeoutMs, prefix, isUrgent, [RECALL]: batch };
      const { result } = await keyspace.run(this.#procedure, args, options);
      this.#hasFailed = false;
      if (this.#handingOut !== undefined) await this.#handingOut;
      else if (this.inFlight.length > 1) this.#handingOut = this.#handOutAlone();
      if (this.#steadyBatches > 0) this.#steadyBatches--;
      else if (renewals === 0) this.#batchSize = Math.min(2 * this.#batchSize, STEPS_MAX);
      this.#letOthersPass(steps);
      calls.forEach((call, at) => {
        const outcome = must(result[at], "a result for each step");
        if ("result" in outcome) call.resolve(outcome.result);
        else call.reject(new QuorateError(outcome.failure));
      });
    } catch (error) {
      // A batch of renewals can fail because of a large one. The others must then pass that.
      if (!this.#hasFailed) this.#hasRenewed = false;
      this.#hasFailed = true;
      const isDefinite = QuorateError.is(error) && error.outcome === "definite";
      // This step alone caused any splits, so the batch size may grow again at once.
      if (calls.length === 1) this.#steadyBatches = 0;
      // A worker blames a refusal on its own data, so it must not get that of another step.
      const isDenied = isUrgent === true && QuorateError.is(error, "PERMISSION_DENIED");
      if (calls.length === 1 || !isDefinite || !(isDenied || shouldSplit(error))) throw error;
      // No step was applied. Halve the batch until it fits or the offending step is isolated.
      this.#batchSize = Math.min(this.#batchSize, Math.ceil(calls.length / 2));
      if (exceedsLimit(error)) this.#steadyBatches = STEADY_BATCHES;
      this.putBack(batch);
    }
  }
}

/** Reports whether a batch was refused because it is too large or contains an invalid item. */
export function shouldSplit(error: unknown): boolean {
  return exceedsLimit(error) || QuorateError.is(error, "INVALID");
}

export function exceedsLimit(error: unknown): boolean {
  return QuorateError.is(error, "TOO_MANY_OPERATIONS") || QuorateError.is(error, "TOO_LARGE");
}

/** The busy batchers of each connection, by the name of their procedure and then by namespace. */
const BATCHERS = new WeakMap<Keyspace, Map<string, Map<string, unknown>>>();

/**
 * Returns the batcher for `procedure`. All callers on the same connection and namespace share it.
 * Use it at once and do not keep it, because an idle batcher is replaced.
 */
export function batcherFor<S, R>(
  layer: CommitmentLayer,
  procedure: BatchProcedure<S, R>,
): StepBatcher<S, R> {
  const { keyspace, prefix } = layer;
  let ofConnection = BATCHERS.get(keyspace);
  if (ofConnection === undefined) BATCHERS.set(keyspace, (ofConnection = new Map()));
  let byPrefix = ofConnection.get(procedure.name);
  if (byPrefix === undefined) ofConnection.set(procedure.name, (byPrefix = new Map()));
  const busy = byPrefix.get(prefix) as StepBatcher<S, R> | undefined;
  return busy ?? new StepBatcher(layer, procedure, byPrefix);
}
