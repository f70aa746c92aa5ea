/**
 * Sends the request of one batch until it has a reply, and tracks whether it may have been applied.
 * The request must be safe to repeat, for example because it has a sequence number.
 *
 * Invariants:
 * - I1 After an attempt with an unknown outcome, every error is indefinite.
 * - I2 No attempt begins after `signal` has aborted.
 * - I3 No attempt begins later than `repeatMs` after one that may have been applied. The backend may
 *   have forgotten its sequence number by then.
 */
import { QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { attemptMs } from "./call-time.ts";
import { asIndefinite } from "./retry-waiting.ts";
import { isTransient } from "./transient.ts";

/** `isRepeat` is true if an earlier attempt may have been applied. */
type Attempt<T> = (options: CallOptions, isRepeat: boolean) => Promise<T>;

export class BatchDelivery {
  /** False while it is certain that the batch has had no effect. */
  mayBeApplied = false;
  /** The error of the latest attempt. It explains a timeout if the connection itself has no error. */
  lastError: unknown;
  readonly #layer: CommitmentLayer;
  readonly #cancelling = new AbortController();
  /** Aborts the attempt in flight. */
  #attempt: AbortController | undefined;
  /** True once an attempt has ended with an unknown outcome. */
  #isInDoubt = false;
  /** The monotonic time at which the last caller gives up. */
  #deadline = -Infinity;

  constructor(layer: CommitmentLayer) {
    this.#layer = layer;
  }

  /** Aborts when the batch is given up. The requests that prepare the batch should use it. */
  get signal(): AbortSignal {
    return this.#cancelling.signal;
  }

  extendTo(deadline: number): void {
    this.#deadline = Math.max(this.#deadline, deadline);
  }

  /** Gives up the batch, whatever its outcome is. */
  cancel(): void {
    this.#cancelling.abort();
    this.#attempt?.abort();
  }

  /** Gives up the batch if it has had no effect. Otherwise the delivery goes on. */
  withdraw(): void {
    if (!this.mayBeApplied) this.cancel();
    else if (!this.#isInDoubt) this.#attempt?.abort();
  }

  /** Calls `attempt`, and again after each temporary error. */
  async send<T>(repeatMs: number, attempt: Attempt<T>): Promise<T> {
    const { clock } = this.#layer;
    const limitMs = attemptMs(Math.min(repeatMs, this.#deadline - clock.monotonicMs()));
    let backoff: Backoff | undefined;
    let repeatUntil: number | undefined;
    for (;;) {
      this.signal.throwIfAborted();
      const sentAt = clock.monotonicMs();
      const leftMs = (repeatUntil ?? Infinity) - sentAt;
      if (leftMs <= 0) throw asIndefinite(this.lastError);
      this.#attempt = new AbortController();
      const { signal } = this.#attempt;
      const timeoutMs = Math.min(limitMs, Math.ceil(leftMs));
      this.mayBeApplied = true;
      try {
        return await attempt({ signal, timeoutMs }, repeatUntil !== undefined);
      } catch (error) {
        if (!QuorateError.is(error) || error.outcome === "indefinite") {
          this.#isInDoubt = true;
          repeatUntil ??= sentAt + repeatMs;
        }
        this.mayBeApplied = this.#isInDoubt;
        this.lastError = error;
        const wasWithdrawn = signal.aborted;
        if (wasWithdrawn && !this.#isInDoubt) this.cancel();
        if (!wasWithdrawn && !isTransient(error))
          throw this.#isInDoubt ? asIndefinite(error) : error;
      } finally {
        this.#attempt = undefined;
      }
      backoff ??= new Backoff(this.#layer);
      await backoff.pause(this.signal);
    }
  }
}
