/** Slows down a simulated disk by wrapping the clock that `SimDisk` uses for its delays. */
import type { Clock } from "../../base/ports/clock.ts";
import type { EventQueue } from "./event-queue.ts";

export class DiskSpeed {
  readonly #queue: EventQueue;
  /** The faults so far, slowest first. */
  readonly #faults: { readonly untilMs: number; readonly eachMs: number }[] = [];

  constructor(queue: EventQueue) {
    this.#queue = queue;
  }

  /** Adds `eachMs` to every disk operation during the next `forMs`. */
  slow(forMs: number, eachMs: number): void {
    this.#faults.push({ untilMs: this.#queue.nowMs + forMs, eachMs });
    this.#faults.sort((a, b) => b.eachMs - a.eachMs);
  }
  /** Wraps `clock` so that its timers include the current disk delay. */
  of(clock: Clock): Clock {
    return {
      ...clock,
      after: (delayMs, fire, options) =>
        clock.after(
          delayMs + (this.#faults.find(({ untilMs }) => this.#queue.nowMs < untilMs)?.eachMs ?? 0),
          fire,
          options,
        ),
    };
  }
}
