/**
 * Packs the data of many callers into one request, such as the events of a topic. One request is in
 * flight, and the calls that arrive meanwhile share the next one. A subclass says how to fill and
 * send a batch.
 *
 * Invariants:
 * - I1 Calls are sent in their order.
 * - I2 An error is definite only if no part of the call can have been applied.
 * - I3 A call that has ended with a definite error is never sent later.
 */
import { Deque } from "../../../base/deque.ts";
import { fail } from "../../../base/errors.ts";
import { type Cancel, sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { causeSuffix } from "../../../contract/connection-errors.ts";
import { type CallOptions, TIMEOUT_MS } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { isOverloaded, overloadedError } from "../../../contract/overload.ts";
import { BatchDelivery } from "./batch-delivery.ts";
import { asIndefinite } from "./retry-waiting.ts";

/** During an outage, calls time out one after another, and each makes the batcher pack a new batch. */
const REPACK_PAUSE_MS = 50;

export interface Call<Item, Result> {
  readonly item: Item;
  /** When the call was made, by the monotonic clock. */
  readonly calledAt: number;
  readonly timeoutMs: number;
  readonly result: Promise<Result>;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
  /** True if an earlier batch has applied a part of the call. Every error is then indefinite. */
  isPartlyApplied: boolean;
}

export abstract class Batcher<Item, Result> {
  protected readonly layer: CommitmentLayer;
  /** What to do after an indefinite abort or timeout. */
  protected readonly remedy: string = "It may have happened. Read the state before repeating it.";
  readonly #object: string;
  /** The calls that still wait for a result, in their order. Those of `#batch` come first. */
  readonly #calls = new Set<Call<Item, Result>>();
  readonly #batch = new Set<Call<Item, Result>>();
  /** The delivery of `#batch`. */
  #delivery: BatchDelivery | undefined;
  /** The calls that may be shed, oldest first. Others stay here until they reach the front. */
  readonly #unsent = new Deque<Call<Item, Result>>();
  /** When the last batch succeeded, by the monotonic clock. */
  #repliedAt = -Infinity;
  #isBusy = false;

  constructor(layer: CommitmentLayer, object: string) {
    this.layer = layer;
    this.#object = object;
  }

  /** True while a call has not ended, or a request is in flight. */
  get isBusy(): boolean {
    return this.#isBusy;
  }

  /**
   * Sends the first calls of `waiting`, which is not empty. It must `take` each of them before it
   * awaits anything. The calls that it does not resolve wait for the next batch. If it throws, those
   * that it has taken fail with that error.
   */
  protected abstract sendNext(
    waiting: ReadonlySet<Call<Item, Result>>,
    delivery: BatchDelivery,
  ): Promise<void>;

  /** Waits for more calls to join the next batch. By default, only calls of the same tick join. */
  protected gather(): Promise<void> {
    return Promise.resolve();
  }

  /** Runs when the last call has ended. */
  protected onIdle(): void {}

  protected take(call: Call<Item, Result>): void {
    this.#batch.add(call);
    this.#delivery?.extendTo(call.calledAt + call.timeoutMs);
  }

  protected enqueue(item: Item, options: CallOptions): Call<Item, Result> {
    const { signal, timeoutMs = TIMEOUT_MS } = options;
    const { clock } = this.layer;
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    const calledAt = clock.monotonicMs();
    let cancelTimer: Cancel | undefined;
    let stopListening: Cancel | undefined;
    const end = (): void => {
      this.#calls.delete(call);
      cancelTimer?.();
      stopListening?.();
    };
    const call: Call<Item, Result> = {
      item,
      calledAt,
      timeoutMs,
      result: promise,
      resolve: (result) => {
        end();
        resolve(result);
      },
      reject: (error) => {
        end();
        reject(call.isPartlyApplied ? asIndefinite(error) : error);
      },
      isPartlyApplied: false,
    };
    const abort = (): void => this.#giveUp(call, "ABORTED", "was aborted", signal?.reason);
    if (signal?.aborted === true) {
      abort();
      return call;
    }
    this.#shedOldest(calledAt);
    this.#calls.add(call);
    this.#unsent.push(call);
    if (timeoutMs < Infinity) cancelTimer = clock.after(timeoutMs, () => this.#timeOut(call));
    stopListening = signal && onAbort(signal, abort);
    if (!this.#isBusy) void this.#sendAll();
    return call;
  }

  /** Applies the send queue's rule, because the backlog of a batcher waits here. */
  #shedOldest(nowMs: number): void {
    this.#dropSent();
    const oldest = this.#unsent.first;
    const size = this.#calls.size - this.#batch.size;
    if (oldest !== undefined && isOverloaded({ size, oldest, repliedAt: this.#repliedAt }, nowMs))
      oldest.reject(overloadedError(this.#object));
  }

  #dropSent(): void {
    for (let call = this.#unsent.first; call !== undefined; call = this.#unsent.first) {
      if (this.#calls.has(call) && !this.#batch.has(call) && !call.isPartlyApplied) return;
      this.#unsent.shift();
    }
  }

  async #sendAll(): Promise<void> {
    this.#isBusy = true;
    const allowExit = this.layer.keepProcessAlive();
    for (;;) {
      await this.gather();
      this.#dropSent();
      if (this.#calls.size === 0) break;
      await this.#sendBatch();
    }
    this.#isBusy = false;
    this.onIdle();
    allowExit();
  }

  async #sendBatch(): Promise<void> {
    const delivery = new BatchDelivery(this.layer);
    this.#delivery = delivery;
    try {
      await this.sendNext(this.#calls, delivery);
      if (delivery.mayBeApplied) this.#repliedAt = this.layer.clock.monotonicMs();
    } catch (error) {
      // A cancelled batch has either lost all of its callers, or has had no effect.
      if (!delivery.signal.aborted) for (const call of this.#batch) call.reject(error);
    }
    this.#batch.clear();
    this.#delivery = undefined;
    if (delivery.signal.aborted && this.#calls.size > 0 && this.#hasOutage)
      await sleep(this.layer.clock, REPACK_PAUSE_MS);
  }

  #timeOut(call: Call<Item, Result>): void {
    const cause = this.layer.keyspace.status().error ?? this.#delivery?.lastError;
    const what = `had no reply within ${call.timeoutMs} ms${causeSuffix(cause)}`;
    this.#giveUp(call, "TIMEOUT", what, cause);
  }

  #giveUp(
    call: Call<Item, Result>,
    code: "ABORTED" | "TIMEOUT",
    what: string,
    cause: unknown,
  ): void {
    const reject = (isInDoubt: boolean): void => {
      const outcome = isInDoubt ? "indefinite" : "definite";
      const remedy = isInDoubt || call.isPartlyApplied ? this.remedy : "Try again.";
      call.reject(fail(code, { object: this.#object, what, remedy, outcome }, cause));
    };
    const delivery = this.#delivery;
    this.#calls.delete(call);
    if (!this.#batch.delete(call) || delivery === undefined) return reject(false);
    if (this.#batch.size === 0) delivery.cancel();
    // While the connection works, the request is probably on its way, and the others need its reply.
    // During an outage it is probably unsent, and they can go on in a new batch without this call.
    else if (!delivery.mayBeApplied || this.#hasOutage) delivery.withdraw();
    // Only the send queue knows whether an aborted request was sent. Its error says so in this turn.
    this.layer.clock.soon(() => reject(delivery.mayBeApplied || !delivery.signal.aborted));
  }

  get #hasOutage(): boolean {
    return this.layer.keyspace.status().error !== undefined;
  }
}
