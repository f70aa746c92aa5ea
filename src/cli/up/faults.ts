/**
 * Chooses the faults of `quorate up --chaos`.
 *
 * Invariants:
 * - I1 The faults depend only on the seed and the cluster's size. A fault names a role and not a
 *   member, because timing decides which member leads.
 * - I2 Each round has every kind of fault once, so a short run misses none.
 */
import { prng } from "../../base/prng.ts";

/** The shortest fault outlasts an election timeout, so the other members have to react. */
const SHORTEST_MS = 1_500;
const LONGEST_MS = 3_500;

export interface Fault {
  readonly kind: "kill" | "pause" | "partition";
  /** The members that it hits. 0 is the leader, and the followers count from 1. */
  readonly ranks: readonly number[];
  readonly forMs: number;
  /** The direction of the member's traffic that a partition blocks. */
  readonly blocks?: "both" | "incoming" | "outgoing";
}

/** Yields faults without end. A single server has no peers, so it is only killed and paused. */
export function* faultsOf(seed: number, size: number): Generator<Fault, never> {
  const random = prng(seed);
  const length = (): number => SHORTEST_MS + 100 * random.below((LONGEST_MS - SHORTEST_MS) / 100);
  // Clients rarely notice a follower's fault, so most faults hit the leader.
  const one = (): readonly number[] => [
    size === 1 || random.chance(2, 3) ? 0 : 1 + random.below(size - 1),
  ];
  for (;;) {
    const round: Fault[] = [
      { kind: "kill", ranks: one(), forMs: length() },
      { kind: "pause", ranks: one(), forMs: length() },
    ];
    if (size > 1) {
      const blocks = random.pick(["both", "incoming", "outgoing"] as const);
      const first = random.below(2);
      const half = Array.from({ length: Math.ceil(size / 2) }, (_, at) => first + at);
      round.push(
        { kind: "partition", ranks: one(), forMs: length(), blocks },
        { kind: "kill", ranks: half, forMs: length() },
      );
    }
    while (round.length > 0) yield* round.splice(random.below(round.length), 1);
  }
}
