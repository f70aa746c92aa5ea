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
  #cancel: Cancel = () => {};

  constructor(clock: Clock, tickMs: number | undefined, fire: () => void) {
    this.#clock = clock;
    this.#tickMs = tickMs;
    this.#fire = fire;
    this.#lastMs = this.#maintainedMs = clock.monotonicMs();
  }

  start(): void {
    this.#cancel = this.#clock.after(
      this.#tickMs ?? MAINTAIN_MS,
      () => {
        this.start();
        this.#fire();
      },
      { idle: true },
    );
  }

  stop(): void {
    this.#cancel();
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
