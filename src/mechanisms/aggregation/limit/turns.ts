/**
 * Decides whether a wait may still use its turn.
 *
 * - A wait misses its turn if it wakes more than the tolerance late.
 * - Turns that are due at nearly the same time form a clump. Each of its waiters wakes only after
 *   the earlier ones have done their work. That delay does not count as lateness, because most of
 *   these waiters would otherwise miss their turns.
 * - If the event loop stalls during the request, the reply's delay is stale. The wait books again.
 */
import type { Clock } from "../../../base/ports/clock.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { lru } from "../../kit/lru.ts";
import type { Policy } from "./rules.ts";

const TOLERANCE_MS_MIN = 250;
/** The limits for lateness and for one waiter's work, as fractions of a burst's refill time. */
const [TOLERANCE_SHARE, WORK_SHARE] = [0.05, 0.5];
/** A turn belongs to a clump if it comes at most this long after the clump woke. */
const CLUMP_MS = 250;

function shareOfRefillMs(policies: readonly Policy[], share: number): number {
  const refills = policies.map((each) => each.periodMs * Math.min(1, each.burst / each.count));
  return Math.max(TOLERANCE_MS_MIN, share * Math.min(...refills));
}

interface Clump {
  /** When the first waiter of this clump woke. */
  wokeAt: number;
  /** When the latest waiter began its work. */
  usedAt: number;
  /** The longest time from one waiter of the clump to the next. */
  longestMs: number;
  /** When the event loop turned after the latest waiter. Infinity until it has. */
  busyUntil: number;
}

/** The waiters of all limits share one event loop. */
const CLUMPS = new WeakMap<Clock, Clump>();

/** Returns false if a wait that has slept until now has missed its turn. */
export function takeTurn(clock: Clock, turnAt: number, policies: readonly Policy[]): boolean {
  const now = clock.monotonicMs();
  const toleranceMs = shareOfRefillMs(policies, TOLERANCE_SHARE);
  const never = -Infinity;
  const clump = CLUMPS.get(clock) ?? { wokeAt: never, usedAt: now, longestMs: 0, busyUntil: never };
  CLUMPS.set(clock, clump);
  clump.longestMs = Math.max(clump.longestMs, now - clump.usedAt);
  if (now - turnAt > toleranceMs) {
    const lateMs = Math.max(clump.wokeAt - turnAt, now - clump.busyUntil);
    if (turnAt > clump.wokeAt + CLUMP_MS || lateMs > toleranceMs) return false;
    // If one waiter has worked this long, the remaining ones would run too close to the next clump.
    if (clump.longestMs > shareOfRefillMs(policies, WORK_SHARE)) return false;
  } else if (turnAt > clump.wokeAt) [clump.wokeAt, clump.longestMs] = [now, 0];
  [clump.usedAt, clump.busyUntil] = [now, Infinity];
  clock.soon(() => (clump.busyUntil = clock.monotonicMs()));
  return true;
}

/** Notices when the event loop is blocked for longer than the tolerance. A slow backend is no stall. */
class Stalls {
  readonly #clock: Clock;
  readonly #toleranceMs: number;
  #ranAt = -Infinity;
  /** When the latest stall ended. Idle time counts as a stall too, but it ends with the next request. */
  #endedAt = -Infinity;

  constructor(clock: Clock, toleranceMs: number) {
    this.#clock = clock;
    this.#toleranceMs = toleranceMs;
  }

  /** Returns the result of `request`, and whether the process stalled meanwhile. */
  async during<T>(request: () => Promise<T>): Promise<readonly [T, boolean]> {
    const askedAt = this.#clock.monotonicMs();
    let cancel = (): void => {};
    const beat = (): void => {
      this.#noteRunning();
      cancel = this.#clock.after(this.#toleranceMs / 5, beat, { idle: true });
    };
    beat();
    try {
      const result = await request();
      this.#noteRunning();
      return [result, this.#endedAt - askedAt > this.#toleranceMs];
    } finally {
      cancel();
    }
  }

  #noteRunning(): void {
    const now = this.#clock.monotonicMs();
    if (now - this.#ranAt > this.#toleranceMs) this.#endedAt = now;
    this.#ranAt = now;
  }
}

/** Returns the record of stalls. The limits of a connection share it if their tolerance is equal. */
export function stallsOf(layer: CommitmentLayer, policies: readonly Policy[]): Stalls {
  const toleranceMs = shareOfRefillMs(policies, TOLERANCE_SHARE);
  return lru(layer.keyspace, `limit stalls ${toleranceMs}`, new Stalls(layer.clock, toleranceMs));
}
