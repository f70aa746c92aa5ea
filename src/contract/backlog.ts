/**
 * Admission control in a client. A backend answers the oldest requests first, so under lasting
 * overload they would all time out. A long backlog also costs the client memory and CPU.
 *
 * The client begins to refuse new calls of one kind only if both of these hold:
 * - The last reply of that kind took more than half of the call's timeout.
 * - At the recent rate of replies, the call would time out. One stall does not lower that rate.
 *
 * It then keeps that backlog short. `shedding.ts` handles the calls that were already admitted.
 *
 * Source: Little's law. The wait is the backlog divided by the rate.
 */
import { fail } from "../base/errors.ts";
import type { Clock } from "../base/ports/clock.ts";

/** A smaller backlog is never an overload. */
const BACKLOG_MIN = 32;
const WINDOW_MS = 250;
/** During an overload, a call may wait for this share of its timeout. */
const WAIT_SHARE = 1 / 4;
/** During an overload, this many calls keep a backend busy. More would only burden the garbage collector. */
const BACKLOG_MAX = 1_024;

/** Admits or refuses the calls of one kind. */
export class Backlog {
  readonly #clock: Clock;
  readonly #object: string;
  #lastWaitMs = 0;
  #repliedAtMs = 0;
  #window: { readonly startMs: number; replies: number } | undefined;
  /** Replies per millisecond, in the last two windows. */
  #lastRate = Infinity;
  #earlierRate = Infinity;
  /** The longest timeout that the overload affects, or 0 if there is no overload. */
  #overloadedMs = 0;
  /** The rate when the overload began. Refusals can lower the rate, so the limit uses at least this one. */
  #fullRate = 0;
  #refusedAtMs = 0;
  #refusal: Promise<never> | undefined;

  constructor(clock: Clock, object: string) {
    this.#clock = clock;
    this.#object = object;
  }

  /** Pass 0 to test for any overload. An overload ends after a whole timeout without a refusal. */
  isOverloadedFor(timeoutMs: number): boolean {
    if (this.#overloadedMs === 0) return false;
    if (this.#clock.monotonicMs() > this.#refusedAtMs + this.#overloadedMs) this.#overloadedMs = 0;
    return this.#overloadedMs > 0 && timeoutMs <= this.#overloadedMs;
  }

  /** `size` is the number of waiting calls. */
  admits(size: number, timeoutMs: number): boolean {
    const isOverloaded = this.isOverloadedFor(0);
    if (size < BACKLOG_MIN) {
      if (isOverloaded) return true;
      // Without a backlog, the rate says nothing about the backend.
      this.#window = undefined;
      this.#lastRate = this.#earlierRate = Infinity;
      return true;
    }
    const nowMs = this.#clock.monotonicMs();
    const rate = Math.max(this.#lastRate, this.#earlierRate);
    // Admit calls during an outage, so that their timeout names its cause.
    if (!(nowMs - this.#repliedAtMs < timeoutMs)) return true;
    if (size > rate * timeoutMs && this.#lastWaitMs > timeoutMs / 2) {
      this.#overloadedMs = Math.max(this.#overloadedMs, timeoutMs);
      this.#fullRate = rate;
    }
    const room = Math.min(BACKLOG_MAX, Math.max(rate, this.#fullRate) * timeoutMs * WAIT_SHARE);
    if (timeoutMs > this.#overloadedMs || size < room) return true;
    this.#refusedAtMs = nowMs;
    return false;
  }

  /** Notes that the backend has answered `count` calls, of which the first began at `calledAtMs`. */
  noteReplies(count: number, calledAtMs: number): void {
    const nowMs = (this.#repliedAtMs = this.#clock.monotonicMs());
    this.#lastWaitMs = nowMs - calledAtMs;
    if (this.#window !== undefined && nowMs >= this.#window.startMs + WINDOW_MS) {
      this.#earlierRate = this.#lastRate;
      this.#lastRate = this.#window.replies / (nowMs - this.#window.startMs);
      this.#window = undefined;
    }
    this.#window ??= { startMs: nowMs, replies: 0 };
    this.#window.replies += count;
  }

  /**
   * Rejects with a definite OVERLOADED. It waits for the next turn, so that a caller who retries at
   * once does not block the replies. The calls of one turn share their error.
   */
  refuse(): Promise<never> {
    return (this.#refusal ??= new Promise((_, reject) => {
      const what = "too many calls of this client wait for the backend, so this one was not sent";
      const remedy = "Make fewer calls at once, and try again later.";
      const details = { shed: this.isOverloadedFor(0) };
      const error = fail("OVERLOADED", { object: this.#object, what, remedy, details });
      this.#clock.soon(() => {
        this.#refusal = undefined;
        reject(error);
      });
    }));
  }
}
