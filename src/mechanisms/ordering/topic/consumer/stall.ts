/**
 * Reports a partition whose handler may hang. Only the worker can tell that from a long backlog.
 *
 * Invariant: one timer serves many events, so that a fast handler does not pay for it.
 */
import { type Cancel, type Clock, idle } from "../../../../base/ports/clock.ts";
import { SLOW_MS } from "../../../kit/methods/slowness.ts";
import type { Cursor } from "./cursor.ts";
import type { Stall } from "./positions.ts";

export class StallWatch {
  readonly #cursor: Cursor;
  readonly #clock: Clock;
  #current: Stall | undefined;
  #dueAt = 0;
  #isReported = false;
  #cancelTimer: Cancel | undefined;

  constructor(cursor: Cursor, clock: Clock) {
    [this.#cursor, this.#clock] = [cursor, idle(clock)];
  }

  /** Stores `stall` unless `end` follows in time. */
  begin(stall: Stall): void {
    this.#current = stall;
    this.#dueAt = this.#clock.monotonicMs() + SLOW_MS.handler;
    if (this.#cancelTimer === undefined) this.#check();
  }

  end(): void {
    this.#current = undefined;
    if (this.#isReported) this.#report();
  }

  close(): void {
    this.#cancelTimer?.();
  }

  #check(): void {
    this.#cancelTimer = undefined;
    if (this.#current === undefined) return;
    const leftMs = Math.ceil(this.#dueAt - this.#clock.monotonicMs());
    if (leftMs > 0) this.#cancelTimer = this.#clock.after(leftMs, () => this.#check());
    else this.#report();
  }

  #report(): void {
    this.#isReported = this.#current !== undefined;
    this.#cursor.reportStall(this.#current);
  }
}
