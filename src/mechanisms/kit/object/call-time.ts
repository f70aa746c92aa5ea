/**
 * Tracks the two time limits of a waiting call. When `waitMs` elapses, the call returns a result.
 * When `timeoutMs` elapses, the call throws.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { TIMEOUT_MS, type Keyspace } from "../../../contract/keyspace.ts";
import type { Clock } from "../../../base/ports/clock.ts";

export interface TimeOptions {
  readonly waitMs?: number | undefined;
  readonly timeoutMs?: number | undefined;
}

export class CallTime {
  readonly #clock: Clock;
  readonly #timeoutMs: number | undefined;
  readonly #waitEndsAt: number;
  readonly #callEndsAt: number;

  /** Starts both time limits now. The parameter `waitMs` is the default for `options.waitMs`. */
  constructor(clock: Clock, options: TimeOptions, waitMs: number) {
    const now = clock.monotonicMs();
    this.#clock = clock;
    this.#timeoutMs = options.timeoutMs;
    this.#waitEndsAt = now + (options.waitMs ?? waitMs);
    this.#callEndsAt = now + (options.timeoutMs ?? Infinity);
  }

  /** The remaining wait time. It is 0 or negative once either limit has elapsed. */
  get waitMs(): number {
    return Math.min(this.#waitEndsAt, this.#callEndsAt) - this.#clock.monotonicMs();
  }

  /**
   * The timeout for the next request to the backend. Without `timeoutMs`, this is the remaining
   * wait time, but at least 10 s.
   */
  get requestTimeoutMs(): number {
    const now = this.#clock.monotonicMs();
    return this.#timeoutMs === undefined
      ? Math.max(TIMEOUT_MS, this.#waitEndsAt - now)
      : Math.max(1, Math.ceil(this.#callEndsAt - now));
  }

  /** True if `timeoutMs` has elapsed, so that no time is left for another request. */
  get isOver(): boolean {
    return this.#clock.monotonicMs() >= this.#callEndsAt;
  }

  /** True if `timeoutMs` has elapsed and is shorter than `waitMs`. The call must then throw. */
  get hasTimedOut(): boolean {
    return this.#callEndsAt < this.#waitEndsAt && this.isOver;
  }

  /** Returns the TIMEOUT error for a call that is still waiting. `why` explains the wait. */
  timeoutError(
    object: string,
    why: string,
    keyspace: Keyspace,
    lastError?: QuorateError,
  ): QuorateError {
    const error = keyspace.status().error;
    const cause = error === undefined ? "" : `; ${error.object} ${error.failure.what}`;
    const what = `was still waiting after ${this.#timeoutMs} ms: ${why}${cause}`;
    const remedy = "Try again, or raise timeoutMs.";
    return fail("TIMEOUT", { object, what, remedy, outcome: "definite" }, error ?? lastError);
  }
}

/**
 * Returns the timeout of one attempt if all attempts may take `totalMs`. A large value may need more
 * than the default, but a lost reply must leave time to try again.
 */
export function attemptMs(totalMs: number): number {
  return Math.max(TIMEOUT_MS, Math.ceil(totalMs / 3));
}
