/**
 * Decides whether a wait that has woken may still use its turn.
 *
 * Turns can come in clumps. Each waiter then wakes only after the work of those before it. That time
 * does not count as lateness, because it would cost most of the clump their turns.
 */
import type { Clock } from "../../../base/ports/clock.ts";
import type { RatedPolicy } from "./policy.ts";

/** A wait that is later than this, and than a share of the period, runs too close to the next turns. */
const [LATE_MS, LATE_SHARE] = [250, 0.05];
/** A turn belongs to a clump if it comes at most this long after the clump woke. */
const CLUMP_MS = 250;

interface Clump {
  /** When a waiter last woke in time for a turn that had not been due before. */
  wokeAt: number;
  /** When the event loop turned after the latest waiter. Infinity until it has. */
  busyUntil: number;
}

/** The waiters of all limits share one event loop. */
const CLUMPS = new WeakMap<Clock, Clump>();

/** Returns false if a wait that has slept until now has missed its turn. */
export function takeTurn(clock: Clock, turnAt: number, policies: readonly RatedPolicy[]): boolean {
  const now = clock.monotonicMs();
  const periodMs = Math.min(...policies.map((policy) => policy.periodMs));
  const lateMsMax = Math.max(LATE_MS, LATE_SHARE * periodMs);
  const clump = CLUMPS.get(clock) ?? { wokeAt: -Infinity, busyUntil: -Infinity };
  CLUMPS.set(clock, clump);
  if (now - turnAt > lateMsMax) {
    const lateMs = Math.max(clump.wokeAt - turnAt, now - clump.busyUntil);
    if (turnAt > clump.wokeAt + CLUMP_MS || lateMs > lateMsMax) return false;
  } else if (turnAt > clump.wokeAt) clump.wokeAt = now;
  clump.busyUntil = Infinity;
  clock.soon(() => (clump.busyUntil = clock.monotonicMs()));
  return true;
}
