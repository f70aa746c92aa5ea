/**
 * The outcomes that a worker has yet to store. A turn succeeds or fails as a whole, so a refused
 * turn is halved until the refused outcome is alone.
 *
 * Invariants:
 * - I1 A refused outcome is deferred, so that it blocks neither other outcomes nor renewals.
 * - I2 An outcome is replaced by a failure only if it can never be stored.
 */
import type { QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { type Outcome, unstorableResult } from "./outcome.ts";
import { isTransient } from "./transient.ts";

interface Ended {
  readonly outcome: Outcome<unknown> | undefined;
  fail(error: unknown): void;
}

/** One turn claims at most this many tasks, and carries at most this many outcomes. */
const TURN_MAX = 128;
/** Each successful turn raises a lowered limit by this factor. */
const GROWTH = 1.02;
const DEFER_MS = 1_000;
/** A worker with this many deferred outcomes takes no more work. */
const DEFERRED_MAX = 1_000;

export class PendingOutcomes<A extends Ended> {
  readonly #clock: Clock;
  readonly #fresh = new Set<A>();
  /** Each deferred attempt, with the value of `#successes` when it was refused. */
  readonly #deferred = new Map<A, number>();
  #deferredUntil = 0;
  #successes = 0;
  #limit = TURN_MAX;
  #sent: readonly A[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#fresh.size + this.#deferred.size;
  }

  get isFull(): boolean {
    return this.#deferred.size >= DEFERRED_MAX;
  }

  /** An estimate of how many items fit into one request. */
  get limit(): number {
    return Math.floor(this.#limit);
  }

  /** The monotonic time at which an outcome should be sent next. */
  get dueAt(): number {
    if (this.#fresh.size > 0) return 0;
    return this.#deferred.size > 0 ? this.#deferredUntil : Infinity;
  }

  add(attempt: A): void {
    this.#fresh.add(attempt);
  }

  /** Returns the attempts for the next turn. Call `stored` or `refused` with its result. */
  take(): readonly A[] {
    const isDue = this.#deferred.size > 0 && this.#clock.monotonicMs() >= this.#deferredUntil;
    const [oldest] = isDue ? this.#deferred.keys() : [];
    return (this.#sent = oldest === undefined ? [...this.#fresh].slice(0, this.limit) : [oldest]);
  }

  stored(): void {
    this.#successes++;
    this.#limit = Math.min(TURN_MAX, this.#limit * GROWTH);
    for (const attempt of this.#sent) this.#remove(attempt);
  }

  /** Returns true if the next turn is smaller, so that it can follow at once. */
  refused(error: QuorateError): boolean {
    const { code, failure } = error;
    const isLarge = code === "TOO_LARGE" || code === "TOO_MANY_OPERATIONS";
    const isRefused = code === "QUOTA" || !isTransient(error);
    const [first, second] = this.#sent;
    // On backends where each read is a round trip, a turn with many items may always time out.
    if (
      this.#limit >= 2 &&
      (isLarge || code === "TIMEOUT" || (isRefused && second !== undefined))
    ) {
      this.#limit /= 2;
      return isRefused;
    }
    if (!isRefused || first === undefined) return false;
    const hasData = first.outcome?.is === "done" && first.outcome.data !== undefined;
    // A permission is missing for this outcome alone if other turns have succeeded meanwhile.
    const isForbidden =
      code === "PERMISSION_DENIED" && this.#successes > (this.#deferred.get(first) ?? Infinity);
    this.#remove(first);
    if (hasData && (isLarge || isForbidden)) {
      first.fail(unstorableResult(isLarge ? "it is too large" : failure.what));
      this.#fresh.add(first);
      return true;
    }
    this.#deferred.set(first, this.#successes);
    this.#deferredUntil = this.#clock.monotonicMs() + DEFER_MS;
    return false;
  }

  #remove(attempt: A): void {
    if (!this.#fresh.delete(attempt)) this.#deferred.delete(attempt);
  }
}
