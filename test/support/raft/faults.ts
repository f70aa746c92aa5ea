/**
 * The fault rates of a simulation, chosen at random from its seed. Time is counted in simulation
 * steps, which the code calls moments. One Raft tick is four steps.
 */
import type { Prng } from "../../../src/base/prng.ts";

/** The fault rates of one run. A rate of 0 disables the fault. */
export interface Faults {
  /** `loss` and `repeat` are the percentages of messages that are dropped and duplicated. */
  readonly loss: number;
  readonly repeat: number;
  /** The maximum message delay, in simulation steps. */
  readonly delay: number;
  /** The maximum duration of a disk flush, in simulation steps. */
  readonly flush: number;
  /** This rate and the rates below are faults per 10,000 simulation steps. */
  readonly cut: number;
  readonly crash: number;
  readonly pause: number;
  readonly connectionLost: number;
  /** The rate at which members campaign before their election timeout. */
  readonly campaign: number;
  readonly change: number;
  readonly transfer: number;
  readonly snapshot: number;
}

/** Faults aimed at new leaders and snapshot transfers. A value of 0 disables the fault. */
export interface TargetedFaults {
  /** The percentage of new leaders that crash or are partitioned within a few ticks. */
  readonly leaderFailure: number;
  /** The percentage of new leaders that immediately receive a membership change. */
  readonly earlyChange: number;
  /**
   * The chance, in percent, that a link from a new leader drops all messages with log entries.
   * Other messages still arrive.
   */
  readonly dropEntries: number;
  /**
   * When a follower refuses an append, it suggests a log index to retry from. The network lowers
   * that index by a random amount less than this value.
   */
  readonly hint: number;
  /** The percentage of a leader's messages whose commit index is replaced with 0. */
  readonly hideCommit: number;
  /**
   * The average time to write a snapshot chunk, in simulation steps. If it is 0, `Faults.flush` is
   * used.
   */
  readonly chunk: number;
  /**
   * The number of extra snapshot attempts per 10,000 simulation steps. Only members with `isEager`
   * set take extra snapshots. An extra snapshot discards all log entries that it covers. If this
   * rate is above 0, regular snapshots keep more log entries than usual.
   */
  readonly snapshots: number;
}

/**
 * Chooses the fault rates for a run. In most runs, one fault is much more frequent than the others.
 */
export function drawFaults(random: Prng): Faults {
  const drawn = drawMix(random);
  const dominant = random.pick([
    "cut",
    "crash",
    "campaign",
    "change",
    "change",
    "transfer",
  ] as const);
  return { ...drawn, [dominant]: Math.min(3_000, drawn[dominant] * random.pick([1, 3, 8])) };
}

export const NO_TARGETED_FAULTS: TargetedFaults = {
  leaderFailure: 0,
  earlyChange: 0,
  dropEntries: 0,
  hint: 0,
  hideCommit: 0,
  chunk: 0,
  snapshots: 0,
};

export function drawTargetedFaults(random: Prng): TargetedFaults {
  if (random.chance(1, 3)) return NO_TARGETED_FAULTS;
  return {
    leaderFailure: random.pick([0, 30, 70, 90]),
    earlyChange: random.pick([0, 40, 90]),
    dropEntries: random.pick([0, 40, 60, 60]),
    hint: random.pick([0, 0, 4, 12]),
    hideCommit: random.pick([0, 80, 99]),
    chunk: random.pick([0, 40, 100, 100]),
    snapshots: random.pick([0, 1_000, 3_000]),
  };
}

function drawMix(random: Prng): Faults {
  const some = (bound: number): number => (random.chance(1, 2) ? 0 : 1 + random.below(bound));
  return {
    loss: some(25),
    repeat: some(20),
    delay: random.pick([1, 2, 6, 20]),
    flush: random.pick([1, 1, 4, 30]),
    cut: some(300),
    crash: some(400),
    pause: some(40),
    connectionLost: some(400),
    campaign: some(600),
    change: some(600),
    transfer: some(200),
    snapshot: some(200),
  };
}
