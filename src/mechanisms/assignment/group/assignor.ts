/**
 * The assignor: a pure function from the members and what they hold to the owner that each unit
 * should have. Every process computes the same target from the same records, so no process
 * coordinates, and the target is not stored.
 *
 * Invariants:
 * - I1 Each member gets its share by weight, rounded up or down. So does each zone.
 * - I2 No target that satisfies I1 takes fewer units from their holders.
 * - I3 Following the target changes no member's number of units in it, so nothing moves twice.
 *
 * Source: Kafka's uniform assignor (KIP-848); the method of largest remainders.
 */
import type { Member } from "./members.ts";

/** The id of the member that should own each unit. Nobody may hold a unit that is missing. */
export type Target = ReadonlyMap<string, string>;

export type Candidate = Pick<Member, "id" | "weight" | "zone" | "holds">;

interface Share {
  readonly member: Candidate;
  /** The units that it holds and may keep, in the order of `units`. */
  readonly kept: string[];
  /** The fraction that was rounded off, times the total weight. */
  readonly remainder: number;
  size: number;
}

/** Shares `units` among `members`, which are listed oldest first. Cost: O(units + members log members). */
export function assign(units: readonly string[], members: readonly Candidate[]): Target {
  const total = sum(members, ({ weight }) => weight);
  const shares = members.map((member): Share => {
    const exact = units.length * member.weight;
    return { member, kept: [], remainder: exact % total, size: Math.floor(exact / total) };
  });
  const keepers = new Map<string, Share>();
  for (const share of shares)
    for (const { unit, revokedAt } of share.member.holds)
      if (revokedAt === undefined) keepers.set(unit, share);
  for (const unit of units) keepers.get(unit)?.kept.push(unit);
  roundUp(shares, total);

  const target = new Map<string, string>();
  for (const { member, kept, size } of shares)
    for (const unit of kept.slice(0, size)) target.set(unit, member.id);
  const free = units.filter((unit) => !target.has(unit));
  for (const { member, kept, size } of shares)
    for (const unit of free.splice(0, Math.max(0, size - kept.length))) target.set(unit, member.id);
  return target;
}

/**
 * Adds the units that rounding down has left over, one to a member. Members that already hold such
 * a unit come first, because each of them saves a move.
 */
function roundUp(shares: readonly Share[], total: number): void {
  const savesMove = ({ kept, size }: Share): number => Number(kept.length > size);
  const ranked = shares
    .filter(({ remainder }) => remainder > 0)
    .toSorted((a, b) => savesMove(b) - savesMove(a) || b.remainder - a.remainder);
  // What each zone lacks of its exact share, and what all lack together, times the total weight.
  const lacks = new Map<string | undefined, number>();
  for (const { member, remainder } of ranked)
    lacks.set(member.zone, (lacks.get(member.zone) ?? 0) + remainder);
  let left = sum(ranked, ({ remainder }) => remainder);
  const raised = new Set<Share>();
  // The first pass brings each zone to its share rounded down. The second rounds some zones up.
  for (const lackMin of [total, 1])
    for (const share of ranked) {
      const lack = lacks.get(share.member.zone) ?? 0;
      if (left === 0 || lack < lackMin || raised.has(share)) continue;
      raised.add(share);
      share.size++;
      lacks.set(share.member.zone, lack - total);
      left -= total;
    }
}

function sum<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((total, item) => total + valueOf(item), 0);
}

/** Returns the number of partitions in force: the one that the newest member states. */
export function partitionsOf(members: readonly Member[]): number {
  const ageOf = ({ firstJoin = Number.MAX_SAFE_INTEGER }: Member): number => firstJoin;
  const byAge = members.toSorted((a, b) => ageOf(a) - ageOf(b));
  return (byAge.findLast(({ isLeaving }) => isLeaving !== true) ?? byAge.at(-1))?.partitions ?? 0;
}

/**
 * Returns the target of a group of partitions. Partition 3 of 8 and partition 3 of 12 stand for
 * different keys. So only members that state the number in force get partitions, and only after the
 * others have released theirs.
 */
export function assignPartitions(members: readonly Member[]): Target {
  const count = partitionsOf(members);
  if (members.some(({ partitions, holds }) => partitions !== count && holds.length > 0))
    return new Map();
  const units = Array.from({ length: count }, (_, partition) => String(partition));
  const takers = members.filter((each) => each.partitions === count && each.isLeaving !== true);
  return assign(units, takers);
}
