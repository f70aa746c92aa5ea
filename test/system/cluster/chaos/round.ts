/**
 * Chooses the faults for one round of the chaos test. All choices are made up front, so a seed
 * produces the same rounds regardless of timing.
 */
import type { Prng } from "../../../../src/base/prng.ts";

export const ROUND_MS = 5_000;
/** Pauses and partitions end at most this long after the round starts. */
const OVER_MS = 4_000;
const BEGINS_MS_MAX = 2_000;
const LASTS_MS_MIN = 300;
const DOWN_MS = { least: 100, most: 1_500 };
/**
 * Maximum number of writes by one thread before the disk fails. A member under load reaches it in a
 * second or two.
 */
const WRITES_MAX = 40;

export interface Disturbance {
  readonly member: string;
  readonly afterMs: number;
  readonly forMs: number;
  readonly what:
    | { readonly kind: "stop" }
    /**
     * A one-way partition. The member cannot receive from `others` if `isDeaf`, and cannot send to
     * them otherwise.
     */
    | {
        readonly kind: "part";
        readonly others: readonly string[];
        readonly isDeaf: boolean;
        readonly rule: "hold" | "swallow";
      };
}

export interface Round {
  readonly victim: string;
  /** Time between the victim's kill and its restart. */
  readonly downMs: number;
  /** After the restart, the victim's disk fails the write with this number and all later writes. */
  readonly failingWrite: number | undefined;
  /** A pause or partition of a member other than the victim. */
  readonly disturbance: Disturbance | undefined;
}

export function randomRound(random: Prng, names: readonly string[]): Round {
  const one = <T>(of: readonly T[]): T => of[random.below(of.length)] as T;
  const between = (least: number, most: number): number => least + random.below(most - least);
  const victim = one(names);
  const rest = names.filter((name) => name !== victim);
  const downMs = between(DOWN_MS.least, DOWN_MS.most);
  const failingWrite = random.below(4) === 0 ? between(1, WRITES_MAX) : undefined;
  if (rest.length === 0) return { victim, downMs, failingWrite, disturbance: undefined };
  const member = one(rest);
  const afterMs = random.below(BEGINS_MS_MAX);
  const forMs = between(LASTS_MS_MIN, OVER_MS - BEGINS_MS_MAX);
  const all = names.filter((name) => name !== member);
  const others = random.below(2) === 0 ? all : [one(all)];
  const isDeaf = random.below(2) === 0;
  const part = { kind: "part", others, isDeaf, rule: one(["hold", "swallow"] as const) } as const;
  const what = random.below(2) === 0 ? ({ kind: "stop" } as const) : part;
  return { victim, downMs, failingWrite, disturbance: { member, afterMs, forMs, what } };
}
