/**
 * The time of one call that waits for others: `waitMs` for waiting, whose end is a result, and `timeoutMs` for the whole call, whose
 * end is an error.
 */
import type { QuorateError } from "../../base/errors.ts";
import { fail } from "../../base/errors.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import { TIMEOUT_MS } from "../../contract/keyspace.ts";
import type { Clock } from "../../base/ports/clock.ts";

export interface TimeOptions {
  readonly waitMs?: number | undefined;
  readonly timeoutMs?: number | undefined;
}

export class CallTime {
  readonly #clock: Clock;
  readonly #timeoutMs: number | undefined;
  readonly #waitEndsAt: number;
  readonly #callEndsAt: number;

  /** The time begins now. `waitMs`: if the options have none. */
  constructor(clock: Clock, options: TimeOptions, waitMs: number) {
    const now = clock.monotonicMs();
    this.#clock = clock;
    this.#timeoutMs = options.timeoutMs;
    this.#waitEndsAt = now + (options.waitMs ?? waitMs);
    this.#callEndsAt = now + (options.timeoutMs ?? Infinity);
  }

  /** How long the call may still wait; 0 or less: no longer. */
  get waitMs(): number {
    return Math.min(this.#waitEndsAt, this.#callEndsAt) - this.#clock.monotonicMs();
  }

  /** How long the backend may take for the next request. Without `timeoutMs` as long as the call may wait, at least 10 s. */
  get answerMs(): number {
    const now = this.#clock.monotonicMs();
    return this.#timeoutMs === undefined
      ? Math.max(TIMEOUT_MS, this.#waitEndsAt - now)
      : Math.max(1, Math.ceil(this.#callEndsAt - now));
  }

  /** Whether `timeoutMs` is over: the call has to end with an error, unless `waitMs` was over first. */
  get isOver(): boolean {
    return this.#callEndsAt < this.#waitEndsAt && this.#clock.monotonicMs() >= this.#callEndsAt;
  }

  /** The error of a call that still waited when `timeoutMs` was over. `why`: what it waited for. */
  timeout(object: string, why: string, keyspace: Keyspace): QuorateError {
    const trouble = keyspace.trouble?.();
    const cause = trouble === undefined ? "" : `; ${trouble.object} ${trouble.failure.what}`;
    const what = `was still waiting after ${this.#timeoutMs} ms: ${why}${cause}`;
    const remedy = "Try again, or raise timeoutMs.";
    return fail("TIMEOUT", { object, what, remedy, outcome: "definite" }, trouble);
  }
}
