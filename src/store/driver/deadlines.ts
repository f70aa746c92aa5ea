/**
 * Wakes a leader when a due record is to be fired, and gives it the thread in slices.
 *
 * Invariants:
 * I1 a slice ends after a few milliseconds, and time passes before the next one: requests and ticks are served in between.
 * I2 the timer is set only for what is due before the next maintenance, and does not keep the process alive.
 */
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import type { Replica } from "../replica/replica.ts";
import { SLICE_MS } from "./slices.ts";
import { MAINTAIN_MS } from "./ticker.ts";

/** Ends a slice under a virtual clock, which does not advance during work. */
const SLICE_RECORDS_MAX = 256;

export class Deadlines {
  readonly #clock: Clock;
  readonly #replica: Replica;
  readonly #fireNext: () => void;
  /** When the timer fires, by the monotonic clock. */
  #wakeMs = Infinity;
  #cancel: Cancel = () => {};
  #isStopped = false;

  /** `fireNext` gives the replica the input `fire`. */
  constructor(clock: Clock, replica: Replica, fireNext: () => void) {
    this.#clock = clock;
    this.#replica = replica;
    this.#fireNext = fireNext;
  }

  /** Sets the timer for the front of the due index. Called at each maintenance, and when entries were applied. */
  plan(): void {
    const delayMs = Math.max(1, Math.ceil(this.#replica.dueInMs()));
    if (delayMs > MAINTAIN_MS || this.#isStopped) return;
    const wakeMs = this.#clock.monotonicMs() + delayMs;
    if (wakeMs >= this.#wakeMs) return;
    this.#cancel();
    this.#wakeMs = wakeMs;
    this.#cancel = this.#clock.after(delayMs, () => this.#slice(), { idle: true });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel();
  }

  #slice(): void {
    this.#wakeMs = Infinity;
    const untilMs = this.#clock.monotonicMs() + SLICE_MS;
    let left = SLICE_RECORDS_MAX;
    do this.#fireNext();
    while (this.#replica.isFiring && --left > 0 && this.#clock.monotonicMs() < untilMs);
    this.plan();
  }
}
