/**
 * The joins that a `Line` delays while its lock changes hands quickly. These calls would wait
 * behind the line's waiters anyway. The joins are sent together, so they share one commit with a
 * release. Each process that watches the queue then gets their records in one batch.
 *
 * Invariants:
 * - I1 Joins are sent in the order of their calls, after at most `DELAY_MS`.
 * - I2 A line holds back no more joins than it has waiters, so it holds back none when it ends.
 */
import type { Cancel, Clock } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";

export const DELAY_MS = 20;

export class DelayedJoins {
  readonly #clock: Clock;
  readonly #waiters: { readonly size: number };
  readonly #sends: (() => void)[] = [];
  readonly #stops: Cancel[] = [];
  /** When the oldest of `#sends` was added, on the monotonic clock. */
  #addedAt = 0;
  /** When a waiter last got the lock. */
  #grantedAt = -Infinity;

  constructor(clock: Clock, waiters: { readonly size: number }) {
    [this.#clock, this.#waiters] = [clock, waiters];
  }

  /** True if a further join may be held back. Any other join must call `sendAll` first (I1). */
  get hasRoom(): boolean {
    const isHot = this.#clock.monotonicMs() - this.#grantedAt < DELAY_MS;
    return isHot && this.#sends.length < this.#waiters.size;
  }

  /** Calls `send` later, or as soon as `signal` aborts. */
  add<T>(send: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    if (this.#sends.length === 0) {
      this.#addedAt = this.#clock.monotonicMs();
      this.#stops.push(this.#clock.after(DELAY_MS, () => this.sendAll()));
    }
    this.#stops.push(onAbort(signal, () => this.sendAll()));
    return new Promise((resolve) => this.#sends.push(() => resolve(send())));
  }

  /**
   * Call this after a waiter has left the line. If that waiter releases at once, the release and the
   * delayed joins share one commit.
   */
  onLeft(hasLock: boolean): void {
    const now = this.#clock.monotonicMs();
    if (hasLock) this.#grantedAt = now;
    const isDue = now - this.#addedAt >= DELAY_MS / 2;
    if (isDue || this.#sends.length >= this.#waiters.size) this.sendAll();
  }

  sendAll(): void {
    for (const stop of this.#stops.splice(0)) stop();
    for (const send of this.#sends.splice(0)) send();
  }
}
