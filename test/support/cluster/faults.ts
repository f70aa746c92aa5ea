/** Defines the faults of a cluster simulation and picks a random mix of them for each seed. */
import type { Prng } from "../../../src/base/prng.ts";

/**
 * Fault rates. Unless noted otherwise, a rate is the chance per tick out of 10,000, and 0 disables
 * the fault.
 */
export interface ClusterFaults {
  /** `loss` and `repeat` are the percentages of messages that are dropped and duplicated. */
  readonly loss: number;
  readonly repeat: number;
  readonly delayMs: number;
  readonly cut: number;
  /** A connection breaks and reconnects at once. */
  readonly reset: number;
  readonly crash: number;
  /** All nodes lose power. */
  readonly crashAll: number;
  /** A process is killed, but its machine keeps power. */
  readonly kill: number;
  readonly pause: number;
  readonly slowDisk: number;
  readonly badDisk: number;
  /** A wall clock jumps. */
  readonly jump: number;
  /** The maximum drift of a monotonic clock in either direction, in percent. */
  readonly drift: number;
  readonly change: number;
  readonly transfer: number;
  /**
   * A member's disk is corrupted or wiped, so the member needs repair or replacement. Runs with
   * this fault make no other membership changes.
   */
  readonly corruption: number;
}

export const NO_FAULTS: ClusterFaults = {
  loss: 0,
  repeat: 0,
  delayMs: 1,
  cut: 0,
  reset: 0,
  crash: 0,
  crashAll: 0,
  kill: 0,
  pause: 0,
  slowDisk: 0,
  badDisk: 0,
  jump: 0,
  drift: 0,
  change: 0,
  transfer: 0,
  corruption: 0,
};

const DOMINANT_FAULTS = [
  "cut",
  "cut",
  "crash",
  "crash",
  "kill",
  "reset",
  "pause",
  "pause",
  "slowDisk",
  "change",
  "transfer",
] as const;

/**
 * Lower rates for runs with disk corruption, so that the cluster is often healthy enough to lose a
 * member.
 */
const CORRUPTION_RATES = {
  change: 0,
  crash: 30,
  crashAll: 0,
  kill: 30,
  cut: 30,
  pause: 0,
} as const;

/** Returns a random mix of faults in which one fault is much more frequent than the others. */
export function drawClusterFaults(random: Prng): ClusterFaults {
  const drawn = drawMix(random);
  const dominant = random.pick(DOMINANT_FAULTS);
  const mix = {
    ...drawn,
    [dominant]: Math.min(1_000, (50 + drawn[dominant]) * random.pick([1, 3, 8])),
  };
  return random.chance(1, 4)
    ? { ...mix, ...CORRUPTION_RATES, corruption: 600 + random.below(900) }
    : mix;
}

function drawMix(random: Prng): ClusterFaults {
  const some = (bound: number): number => (random.chance(1, 2) ? 0 : 1 + random.below(bound));
  return {
    loss: some(20),
    repeat: some(20),
    delayMs: random.pick([1, 2, 10, 60]),
    cut: some(250),
    reset: some(300),
    crash: some(500),
    crashAll: random.chance(3, 4) ? 0 : some(40),
    kill: some(200),
    pause: some(600),
    slowDisk: some(60),
    badDisk: some(40),
    jump: some(60),
    drift: random.pick([0, 0, 2, 10]),
    change: some(200),
    transfer: some(200),
    corruption: 0,
  };
}
