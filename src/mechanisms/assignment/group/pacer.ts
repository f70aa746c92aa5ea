/**
 * Runs many short pieces of a user's code without blocking the event loop for their sum. Otherwise a
 * member that starts 1,000 callbacks sends no heartbeat, loses its session, and starts them again.
 *
 * Invariants:
 * - I1 Tasks run in the order in which they were added.
 * - I2 The event loop turns after the task that ends a slice of `SLICE_MS`.
 */
import type { Clock } from "../../../base/ports/clock.ts";

const SLICE_MS = 20;

export class Pacer {
  readonly #clock: Clock;
  readonly #tasks = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `task` later. It must not throw. */
  add(task: () => void): void {
    this.#tasks.add(task);
    if (this.#tasks.size === 1) void this.#runAll();
  }

  async #runAll(): Promise<void> {
    const clock = this.#clock;
    let turnAt = clock.monotonicMs() + SLICE_MS;
    for (const task of this.#tasks) {
      // This also lets the promises run that earlier tasks have resolved, so that their time counts.
      await Promise.resolve();
      if (clock.monotonicMs() >= turnAt) {
        await new Promise<void>((resolve) => clock.soon(resolve));
        turnAt = clock.monotonicMs() + SLICE_MS;
      }
      task();
      this.#tasks.delete(task);
    }
  }
}
