/**
 * Wakes the leader when deadlines are due, and runs them in time slices.
 *
 * Invariants:
 * - I1 A slice lasts at most a few milliseconds. Requests and ticks are served between slices.
 * - I2 The timer is set only for calls that are due before the leader's next periodic maintenance.
 *   It does not keep the process alive.
 */
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import { silentMeter, type Counter, type Gauge } from "../../base/ports/meter.ts";
import type { Replica } from "../replica/replica.ts";
import type { DriverOptions } from "./driver.ts";
import { SLICE_MS } from "./slices.ts";
import { MAINTAIN_MS } from "./ticker.ts";

/**
 * Maximum number of deadlines in one time slice. A time limit is not enough,
 * because a simulated clock does not advance during work.
 */
const SLICE_RECORDS_MAX = 256;

export class Deadlines {
  readonly #clock: Clock;
  readonly #replica: Replica;
  readonly #fireNext: () => void;
  readonly #failures: Counter;
  readonly #overdueSeconds: Gauge;
  readonly #warn: DriverOptions["onDeadlineFailed"];
  /** When the timer fires, by the monotonic clock. */
  #wakeMs = Infinity;
  #cancel: Cancel = () => {};
  #isStopped = false;

  /** `fireNext` makes the replica run the next deadline that is due. */
  constructor(options: DriverOptions, replica: Replica, fireNext: () => void) {
    const { clock, meter = silentMeter } = options;
    this.#clock = clock;
    this.#replica = replica;
    this.#fireNext = fireNext;
    this.#warn = options.onDeadlineFailed;
    this.#failures = meter.counter("quorate_deadline_failures_total", "Failed runs of deadlines.");
    this.#overdueSeconds = meter.gauge(
      "quorate_deadline_overdue_seconds",
      "Age of the oldest deadline that is due.",
    );
  }

  /** Counts a failed call, and logs `warning` if there is one. */
  failed(warning: string | undefined): void {
    this.#failures.add();
    this.log(warning);
  }

  log(warning: string | undefined): void {
    try {
      if (warning !== undefined) this.#warn?.(warning);
    } catch {
      // A broken logger must not stop the store.
    }
  }

  /** Updates the age of the oldest call that is due. */
  measure(): void {
    this.#overdueSeconds.set(this.#replica.overdueMs / 1_000);
  }

  /**
   * Sets the timer for the earliest deadline. Called periodically and after log
   * entries were applied.
   */
  schedule(): void {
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
    this.schedule();
  }
}
