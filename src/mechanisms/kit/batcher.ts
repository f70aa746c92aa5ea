/**
 * Queues calls, and sends them in batches. The calls that arrive during a batch share the next one.
 * A subclass says only how to fill and send a batch.
 *
 * Invariants:
 * - I1 Calls are sent in their order, and one batch is in flight at a time. A subclass can allow a
 *   second one, and can postpone calls. Urgent calls pass a backlog.
 * - I2 A call that is aborted or times out is definite only if no part of it can have been applied.
 *   It joins no later batch.
 * - I3 A batch whose callers have all given up is aborted or times out, so it is not sent later.
 * - I4 All calls share one timer, set to the earliest of their timeouts.
 * - I5 If a call gives up while its batch is unsent, the batch is recalled. Its other calls return to
 *   the front of the queue. While the connection works, they keep their batch instead.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import { type Cancel, sleep } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { Backlog } from "../../contract/backlog.ts";
import {
  type Keyspace,
  type Renewal,
  type RunOptions,
  TIMEOUT_MS,
} from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { offerRecall, RECALL, type Recallable } from "../../contract/recall.ts";
import { BatchLimit, totalBulk } from "../../contract/send-window.ts";
import { Shedding, shedFailure, toFront, urgentFirst } from "../../contract/shedding.ts";
import { asIndefinite } from "./retry-waiting.ts";

/** With fewer calls than this, a second concurrent request costs more than it saves. */
export const OVERLAP_CALLS_MIN = 16;
/** During an outage, a recalled batch is rebuilt after this pause. Each rebuild encodes it again. */
const REBUILD_PAUSE_MS = 50;
/** The batchers of a connection share its link, and so its limit. */
const LIMITS = new WeakMap<Keyspace, BatchLimit>();

export class Call<Item, Result> {
  readonly item: Item;
  readonly timeoutMs: number;
  readonly deadline: number;
  readonly result: Promise<Result>;
  /** The latest batch that took the call. */
  batch: Batch<Item, Result> | undefined;
  /** True if an earlier batch has applied a part of the call. Every error is then indefinite. */
  isPartlyApplied = false;
  isUrgent = false;
  renewal: Renewal | undefined;
  /** What the call adds to its batch. See `bulkOf`. */
  bulk = 0;
  isSettled = false;
  signal: AbortSignal | undefined;
  /** Removes the abort listener. Set only if the caller gave a signal. */
  stopListening: Cancel | undefined;
  #resolve: ((result: Result) => void) | undefined;
  #reject: ((error: unknown) => void) | undefined;

  constructor(item: Item, timeoutMs: number, nowMs: number) {
    this.item = item;
    this.timeoutMs = timeoutMs;
    this.deadline = nowMs + timeoutMs;
    this.result = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  resolve(result: Result): void {
    if (this.#settle()) this.#resolve?.(result);
  }

  reject(error: unknown): void {
    if (this.#settle()) this.#reject?.(this.isPartlyApplied ? asIndefinite(error) : error);
  }

  /** Returns false if the call had already ended. */
  #settle(): boolean {
    if (this.isSettled) return false;
    this.stopListening?.();
    return (this.isSettled = true);
  }
}

export interface Batch<Item, Result> extends Recallable {
  readonly calls: readonly Call<Item, Result>[];
  /** The latest timeout of its calls, on the monotonic clock. */
  readonly deadline: number;
  readonly sentAt: number;
  readonly aborting: AbortController;
  /** A sender clears this while it knows that its attempts have had no effect. */
  mayBeApplied: boolean;
  isRecalled: boolean;
}

export abstract class Batcher<Item, Result> {
  protected readonly layer: CommitmentLayer;
  /** What to do after an indefinite abort or timeout. */
  protected readonly remedy: string = "It may have happened. Read the state before repeating it.";
  /** Explains a timeout if the connection itself has no error. */
  protected lastError: QuorateError | undefined;
  protected inFlight: readonly Batch<Item, Result>[] = [];
  protected readonly limit: BatchLimit;
  readonly #object: string;
  readonly #shedding = new Shedding();
  readonly #backlog: Backlog;
  #waiting: Call<Item, Result>[] = [];
  /** True if `#waiting` may contain calls that have ended. */
  #hasWithdrawn = false;
  /** True if `#waiting` may contain urgent calls. */
  #hasUrgent = false;
  /** The number of running `#sendAll` loops. Each has at most one batch in flight. */
  #senders = 0;
  #onIdle: (() => void) | undefined;
  #timerAt = Infinity;
  #cancelTimer: Cancel | undefined;

  constructor(layer: CommitmentLayer, object: string) {
    this.layer = layer;
    this.#object = object;
    this.#backlog = new Backlog(layer.clock, object);
    const shared = LIMITS.get(layer.keyspace);
    this.limit = shared ?? new BatchLimit(layer.clock);
    if (shared === undefined) LIMITS.set(layer.keyspace, this.limit);
  }

  /** True while a call has not ended. */
  get isBusy(): boolean {
    return this.#senders > 0;
  }

  /** Runs when the batcher becomes busy. The function that it returns runs when it is idle again. */
  protected abstract onBusy(): () => void;

  /**
   * Sends the first calls of `waiting`, which is not empty. It must `take` them before it awaits
   * anything, and then settle them or `putBack`. If it throws, they fail with that error.
   */
  protected abstract sendNext(waiting: readonly Call<Item, Result>[]): Promise<void>;

  /** Reports whether the first calls of `waiting` may be sent beside the batch in flight. */
  protected mayOverlap?(waiting: readonly Call<Item, Result>[]): boolean;

  /** Reports whether the calls of `batch` may be sent after requests that were made later. */
  protected mayRebuild(_batch: Batch<Item, Result>): boolean {
    return true;
  }

  /** Waits for more calls to join the next batch. By default, only calls of the same tick join. */
  protected gather(): Promise<void> | undefined {
    return undefined;
  }

  /** The call fails with ABORTED or TIMEOUT as `options` say, or with OVERLOADED (`backlog.ts`). */
  protected enqueue(item: Item, options: RunOptions): Call<Item, Result> {
    const call = this.add(item, options);
    if (call.isSettled) return call;
    if (this.#senders === 0) void this.#sendAll();
    else if (this.#waiting.length === OVERLAP_CALLS_MIN) this.#overlap();
    return call;
  }

  /** Like `enqueue`, but sends nothing. Call `sendNow` after the last call. */
  protected add(
    item: Item,
    { signal, timeoutMs = TIMEOUT_MS, isUrgent, renewal, [RECALL]: recallable }: RunOptions,
  ): Call<Item, Result> {
    const call = new Call<Item, Result>(item, timeoutMs, this.layer.clock.monotonicMs());
    if (signal !== undefined) this.#listen(call, signal);
    if (call.isSettled) return call;
    if (isUrgent === true) this.#hasUrgent = call.isUrgent = true;
    call.renewal = renewal;
    if (recallable !== undefined) this.#offerRecall(call, recallable);
    if (call.isUrgent || this.#backlog.admits(this.#waiting.length, timeoutMs)) {
      this.#waiting.push(call);
      this.#setTimer(call.deadline);
    } else this.#backlog.refuse().catch((error: unknown) => call.reject(error));
    return call;
  }

  /** Makes an idle batcher send its first batch before this returns. */
  protected sendNow(): void {
    void this.#sendAll(false);
  }

  /** Makes a batch of the first `count` waiting calls. */
  protected take(count: number): Batch<Item, Result> {
    const calls = this.#waiting.splice(0, count);
    const deadline = calls.reduce((latest, call) => Math.max(latest, call.deadline), 0);
    const sentAt = this.layer.clock.monotonicMs();
    const aborting = new AbortController();
    const batch = { calls, deadline, sentAt, aborting, mayBeApplied: true, isRecalled: false };
    for (const call of calls) call.batch = batch;
    this.inFlight = [...this.inFlight, batch];
    this.#overlap();
    return batch;
  }

  /** Returns the options of the request that carries `batch` (I3). */
  protected optionsOf(batch: Batch<Item, Result>): RunOptions {
    const { calls, deadline, aborting } = batch;
    const timeoutMs = Math.max(1, deadline - this.layer.clock.monotonicMs());
    // A new signal is costly, and `timeoutMs` already ends a request whose callers have timed out.
    const first = calls[0]?.signal;
    const signal = calls.every((call) => call.signal === first) ? first : aborting.signal;
    return { signal, timeoutMs, isUrgent: calls.some((call) => call.isUrgent), [RECALL]: batch };
  }

  /** Returns the unsettled calls to the front of the queue. The batch's outcome must be known. */
  protected putBack(batch: Batch<Item, Result>): void {
    batch.mayBeApplied = false;
    this.#forget(batch);
    this.#waiting.unshift(...batch.calls.filter((call) => !call.isSettled));
  }

  /** Moves the waiting calls that match to the end of the queue. It tests them in their order. */
  protected postpone(matches: (call: Call<Item, Result>) => boolean): void {
    this.#waiting = toFront(this.#waiting, (call) => !matches(call));
  }

  /** Fails a call that may still be waiting. */
  protected withdraw(call: Call<Item, Result>, error: unknown): void {
    call.reject(error);
    this.#hasWithdrawn = true;
    const { batch } = call;
    if (batch === undefined) return;
    // The oldest calls time out first, so search for a pending call from the end.
    const hasCallers = batch.calls.findLast((each) => !each.isSettled) !== undefined;
    if (!hasCallers) batch.aborting.abort();
  }

  #overlap(): void {
    if (this.#senders > 1 || this.inFlight.length === 0) return;
    if (this.mayOverlap?.(this.#waiting) === true) void this.#sendAll();
  }

  async #sendAll(gathersFirst = true): Promise<void> {
    if (this.#senders++ === 0) this.#onIdle = this.onBusy();
    for (let gathers = gathersFirst; ; gathers = true) {
      if (gathers) await this.gather();
      const beganAt = this.layer.clock.monotonicMs();
      this.#shed(beganAt);
      this.#dropWithdrawn();
      this.#hasUrgent &&= this.#waiting.some((call) => call.isUrgent);
      if (this.#hasUrgent)
        this.#waiting = urgentFirst(this.#waiting, this.limit, this.#shedding.batchSize);
      const others = this.inFlight.length;
      if (this.#waiting.length === 0 || (others > 0 && !this.mayOverlap?.(this.#waiting))) break;
      let batch: Batch<Item, Result> | undefined;
      let hasReply = false;
      try {
        const sending = this.sendNext(this.#waiting);
        batch = this.inFlight[others];
        await sending;
        hasReply = true;
        // Urgent calls say nothing about how fast the backlog moves.
        this.#noteReplies(batch?.calls.filter((call) => call.isSettled && !call.isUrgent) ?? []);
      } catch (error) {
        if (batch?.isRecalled === true) this.putBack(batch);
        else for (const call of batch?.calls ?? this.#waiting.splice(0)) call.reject(error);
      }
      this.#forget(batch);
      if (batch?.isRecalled === true) {
        const { clock, keyspace } = this.layer;
        if (batch.calls.some((call) => !call.isSettled) && keyspace.connectionError?.())
          await sleep(clock, REBUILD_PAUSE_MS);
        continue;
      }
      const tookMs = this.layer.clock.monotonicMs() - beganAt;
      this.#shedding.noteBatch(batch?.calls.length ?? 0, tookMs);
      if (batch !== undefined) this.limit.note(totalBulk(batch.calls), tookMs, hasReply);
    }
    if (--this.#senders > 0) return;
    this.#cancelTimer?.();
    this.#timerAt = Infinity;
    this.#onIdle?.();
  }

  #noteReplies(calls: readonly Call<Item, Result>[]): void {
    const [first] = calls;
    if (first) this.#backlog.noteReplies(calls.length, first.deadline - first.timeoutMs);
  }

  #shed(nowMs: number): void {
    let error: QuorateError | undefined;
    for (const call of this.#shedding.select(this.#waiting, nowMs))
      this.withdraw(call, (error ??= new QuorateError(shedFailure(this.#object))));
  }

  #forget(batch: Batch<Item, Result> | undefined): void {
    this.inFlight = this.inFlight.filter((each) => each !== batch);
  }

  #dropWithdrawn(): void {
    if (this.#hasWithdrawn) this.#waiting = this.#waiting.filter((call) => !call.isSettled);
    this.#hasWithdrawn = false;
  }

  #listen(call: Call<Item, Result>, signal: AbortSignal): void {
    const abort = (): void => this.#giveUp(call, "ABORTED", "was aborted", signal.reason);
    call.signal = signal;
    if (signal.aborted) abort();
    else call.stopListening = onAbort(signal, abort);
  }

  /** Serves a sender whose own batch is one call of this batcher. */
  #offerRecall(call: Call<Item, Result>, recallable: Recallable): void {
    offerRecall(recallable, () => {
      if (call.isSettled || !this.#takeOut(call)) return false;
      this.#giveUp(call, "ABORTED", "was aborted", undefined);
      return true;
    });
  }

  /** Recalls the batch of `call` if it can (I5). Returns false if the call may take effect. */
  #takeOut(call: Call<Item, Result>): boolean {
    const { batch } = call;
    if (call.isPartlyApplied) return false;
    if (batch?.mayBeApplied !== true) return true;
    const { clock, keyspace } = this.layer;
    const now = clock.monotonicMs();
    const goesOn = (each: Call<Item, Result>): boolean =>
      each !== call && !each.isSettled && each.deadline > now && each.signal?.aborted !== true;
    // A new batch waits behind other requests, so frequent timeouts could starve a busy backend's calls.
    const mayRecall =
      batch.calls.findLast(goesOn) === undefined ||
      (keyspace.connectionError?.() !== undefined && this.mayRebuild(batch));
    if (!mayRecall || batch.recall?.() !== true) return false;
    [batch.mayBeApplied, batch.isRecalled] = [false, true];
    batch.aborting.abort();
    return true;
  }

  #giveUp(
    call: Call<Item, Result>,
    code: "ABORTED" | "TIMEOUT",
    what: string,
    cause: unknown,
  ): void {
    const isInDoubt = !this.#takeOut(call);
    const outcome = isInDoubt ? "indefinite" : "definite";
    const remedy = isInDoubt ? this.remedy : "Try again.";
    this.withdraw(call, fail(code, { object: this.#object, what, remedy, outcome }, cause));
  }

  #setTimer(instant: number): void {
    if (instant >= this.#timerAt) return;
    const { clock } = this.layer;
    this.#cancelTimer?.();
    this.#timerAt = instant;
    this.#cancelTimer = clock.after(instant - clock.monotonicMs(), () => this.#rejectTimedOut());
  }

  #rejectTimedOut(): void {
    const now = this.layer.clock.monotonicMs();
    const cause = this.layer.keyspace.connectionError?.() ?? this.lastError;
    const detail = cause === undefined ? "" : `; ${cause.object} ${cause.failure.what}`;
    this.#timerAt = Infinity;
    let next = Infinity;
    for (const call of [...this.inFlight.flatMap(({ calls }) => calls), ...this.#waiting]) {
      if (call.isSettled) continue;
      if (call.deadline > now) next = Math.min(next, call.deadline);
      else
        this.#giveUp(call, "TIMEOUT", `had no reply within ${call.timeoutMs} ms${detail}`, cause);
    }
    this.#dropWithdrawn();
    this.#setTimer(next);
  }
}
