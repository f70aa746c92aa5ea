/**
 * The driver's periodic timer. It also counts the Raft ticks that are due.
 *
 * Invariant: ticks follow the monotonic clock. After a pause, all missed ticks are processed before
 * any other input, so a paused leader notices that time has passed.
 */
import type { Cancel, Clock } from "../../base/ports/clock.ts";

/** Interval between the leader's maintenance runs. */
export const MAINTAIN_MS = 100;

export class Ticker {
  readonly #clock: Clock;
  /** Raft tick interval. Undefined for a standalone replica, which needs no ticks. */
  readonly #tickMs: number | undefined;
  readonly #fire: () => void;
  #lastMs: number;
  #maintainedMs: number;
  #restingSinceMs: number | undefined;
  #cancel: Cancel = () => {};

  constructor(clock: Clock, tickMs: number | undefined, fire: () => void) {
    this.#clock = clock;
    this.#tickMs = tickMs;
    this.#fire = fire;
    this.#lastMs = this.#maintainedMs = clock.monotonicMs();
  }

  start(delayMs: number = this.#tickMs ?? MAINTAIN_MS): void {
    this.#restingSinceMs = undefined;
    this.#cancel = this.#clock.after(
      delayMs,
      () => {
        this.start();
        this.#fire();
      },
      { idle: true },
    );
  }

  stop(): void {
    this.#restingSinceMs = undefined;
    this.#cancel();
  }

  /** Skips the maintenance runs of the next `forMs`. Call it during a run of a standalone replica. */
  rest(forMs: number): void {
    if (forMs < 2 * MAINTAIN_MS) return;
    this.stop();
    this.start(forMs - (forMs % MAINTAIN_MS));
    this.#restingSinceMs = this.#clock.monotonicMs();
  }

  /** Ends a rest. The next run comes when it would have come without the rest. */
  resume(): void {
    if (this.#restingSinceMs === undefined) return;
    const restedMs = this.#clock.monotonicMs() - this.#restingSinceMs;
    this.stop();
    this.start(MAINTAIN_MS - (restedMs % MAINTAIN_MS));
  }

  /** Returns the number of ticks since the last call. */
  due(nowMs: number): number {
    if (this.#tickMs === undefined) return 0;
    const count = Math.floor((nowMs - this.#lastMs) / this.#tickMs);
    this.#lastMs += count * this.#tickMs;
    return count;
  }

  /** Whether it is time for maintenance. */
  isMaintenanceDue(nowMs: number): boolean {
    if (this.#tickMs !== undefined && nowMs - this.#maintainedMs < MAINTAIN_MS) return false;
    this.#maintainedMs = nowMs;
    return true;
  }
}
