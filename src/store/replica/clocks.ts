/**
 * Tracks the members' wall clocks, which arrive in vote replies and heartbeat replies. Keyspace
 * time is adjusted toward them. A remote clock appears to lag by the time that its reading spent on
 * the network.
 *
 * Invariants:
 * - I1 One wrong clock has no effect while a majority of the voters agree.
 * - I2 Old samples are ignored.
 */
import type { Membership } from "../keyspace/members.ts";
import type { MemberId } from "../raft/messages.ts";
import type { Now } from "./inputs.ts";

/** Two clocks agree if they differ by at most this much. */
const AGREE_MS = 2_000;
const SAMPLE_TTL_MS = 10_000;

interface ClockSample {
  /** The remote wall clock minus this member's monotonic clock. */
  readonly aheadMs: number;
  readonly atMs: number;
}

export class Clocks {
  readonly #samples = new Map<MemberId, ClockSample>();

  record(member: MemberId, wallMs: number, { monotonicMs }: Now): void {
    this.#samples.set(member, { aheadMs: wallMs - monotonicMs, atMs: monotonicMs });
  }

  /**
   * Looks for a majority of voters whose wall clocks agree, and returns the earliest of their
   * readings. Returns undefined if there is no such majority.
   */
  majorityTime({ voters }: Membership, self: MemberId, now: Now): number | undefined {
    const walls = this.#walls(voters, self, now);
    const needed = Math.floor(voters.length / 2) + 1;
    return walls.find((wall, at) => (walls[at + needed - 1] ?? Infinity) - wall <= AGREE_MS);
  }

  /** Reports whether every voter has recently reported its wall clock. */
  hasAllSamples({ voters }: Membership, self: MemberId, now: Now): boolean {
    return this.#walls(voters, self, now).length === voters.length;
  }

  /**
   * Returns how far the voters' median clock is ahead of this member's clock. With an even number
   * of clocks, the median is the lower of the two middle values.
   */
  aheadMs({ voters }: Membership, self: MemberId, now: Now): number {
    const walls = this.#walls(voters, self, now);
    return (walls[(walls.length - 1) >> 1] ?? now.wallMs) - now.wallMs;
  }

  /** Returns the voters' known wall clocks in ascending order. */
  #walls(voters: readonly MemberId[], self: MemberId, now: Now): readonly number[] {
    const walls = voters.flatMap((id) => {
      if (id === self) return [now.wallMs];
      const sample = this.#samples.get(id);
      const isFresh = sample !== undefined && now.monotonicMs - sample.atMs < SAMPLE_TTL_MS;
      return isFresh ? [now.monotonicMs + sample.aheadMs] : [];
    });
    return walls.sort((a, b) => a - b);
  }
}
