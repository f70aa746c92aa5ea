/**
 * One atomic step of a member towards the target: it releases the units whose callbacks have ended,
 * marks those that it must release, and claims those that are free. The procedures of groups and of
 * shards call `stepMember` with their own planner.
 *
 * Invariants:
 * - I1 A unit is claimed only if no member's record holds it.
 * - I2 A step is safe to repeat or delay. A release names its token, and only `join` adds a member.
 * - I3 A step that changes nothing writes nothing.
 *
 * Source: KIP-848, the reconciliation of a member with the target assignment.
 */
import { fail } from "../../../base/errors.ts";
import type { CommitRevision, Tx } from "../../../contract/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import type { Target } from "./assignor.ts";
import {
  type Hold,
  type Member,
  memberKey,
  memberRecord,
  MEMBERS_MAX,
  NEW_TOKEN,
  profileFields,
  readRoster,
  type Roster,
  UNITS_MAX,
} from "./members.ts";

/** A callback that has run this long has recovered, and its restarts are no longer counted. */
export const RECOVERED_MS = 30_000;
const RESTARTS_FAILING = 3;

/**
 * Computes the target from the members, which are listed oldest first. It must be pure. To make a
 * claim wait, it leaves the unit out. A member with `isLeaving` claims nothing, whatever the target.
 */
export type Planner = (members: readonly Member[]) => Target;

export const memberStepFields = {
  /** The object's prefix. */
  prefix: is.prefix,
  id: is.where(is.key, "at most 64 bytes", ({ length }) => length <= 64),
  /** The member's session. Absent if the member has a deadline. */
  lease: is.optional(is.leaseId),
  /** `drain` revokes all units of the member. `leave` releases them and removes the member. */
  intent: is.oneOf("join", "stay", "drain", "leave"),
  /** Required to join. */
  profile: is.optional(is.shape(profileFields)),
  /** The unit and token of each callback that has ended. */
  ended: is.list(is.tuple<[string, number]>(is.shortText, is.count), 2 * UNITS_MAX),
  /** The last error that one of these callbacks threw. */
  error: is.optional(is.shortText),
};
export type MemberStep = is.Shape<typeof memberStepFields>;

export interface Stepped {
  /** False if the member has no record. It then holds nothing. */
  readonly isMember: boolean;
  /** Read these with `holdsOf`, which fills in the tokens of new claims. */
  readonly holds: readonly Hold[];
  readonly tokenBase: number;
  /** Read this with `firstJoinOf`. */
  readonly firstJoin?: number | undefined;
  /** Set if the step has written. */
  readonly revision?: CommitRevision | undefined;
}

/** Returns all that the member holds after a step. */
export function holdsOf({ holds, tokenBase, revision = 0 as CommitRevision }: Stepped): Hold[] {
  const token = tokenBase + revision;
  return holds.map((each) => (each.token === NEW_TOKEN ? { ...each, token } : each));
}

/** Returns the member's `firstJoin` after a step, or undefined if it is not a member. */
export function firstJoinOf({ firstJoin, tokenBase, revision }: Stepped): number | undefined {
  return firstJoin ?? (revision === undefined ? undefined : tokenBase + revision);
}

interface StepRules {
  readonly plan: Planner;
  /** Replaces the deadline of a member without a session. */
  readonly expiresAt?: number;
  /** False for a callback that has not begun its real work, however long it has run. */
  readonly hasWorked?: (hold: Hold) => boolean;
}

/** Takes one step. Cost: one read of all members, and at most one write. */
export function stepMember(tx: Tx, step: MemberStep, rules: StepRules): Stepped {
  const { expiresAt } = rules;
  const key = memberKey(step.prefix, step.id);
  const { tokenBase, now } = tx;
  if (step.intent === "leave") {
    if (tx.get(key) !== undefined) tx.delete(key);
    return { isMember: false, holds: [], tokenBase };
  }
  const roster = readRoster(tx, step.prefix);
  const stored = roster.members.find(({ id }) => id === step.id);
  const before = stored ?? newMember(tx, step, roster);
  if (before === undefined) return { isMember: false, holds: [], tokenBase };
  const { firstJoin } = before;
  const starting = step.intent === "drain" ? { ...before, isLeaving: true } : before;
  const holds = nextHolds(roster, starting, new Map(step.ended), rules, now);
  const isSame = starting.isLeaving === before.isLeaving && isSameHolds(holds, before.holds);
  // A new token needs the commit's revision, even if an earlier step of this commit has claimed it.
  const hasNewToken = holds.some(({ token }) => token === NEW_TOKEN);
  if (stored !== undefined && isSame && !hasNewToken && expiresAt === undefined)
    return { isMember: true, holds, tokenBase, firstJoin };
  const error = holds.some(({ restarts }) => restarts !== undefined)
    ? (step.error ?? before.error)
    : undefined;
  const { id: _, ...fields } = starting;
  const value = memberRecord.encode({ ...fields, holds, tokenBase, error, expiresAt });
  tx.put(key, value, { lease: BigInt(step.lease ?? 0) });
  return { isMember: true, holds, tokenBase, firstJoin, revision: tx.commitRevision };
}

function newMember(tx: Tx, step: MemberStep, roster: Roster): Member | undefined {
  if (step.intent !== "join" || step.profile === undefined) return undefined;
  if (roster.members.length + roster.unreadable.length >= MEMBERS_MAX)
    throw fail("TOO_LARGE", {
      object: "group",
      what: `has ${MEMBERS_MAX} members, which is the limit`,
      remedy: "Stop some members, or split the work among several groups.",
    });
  return { ...step.profile, id: step.id, since: tx.now, tokenBase: tx.tokenBase, holds: [] };
}

/** Reports whether a step of `member` would write, even if none of its callbacks has ended. */
export function isBehind(roster: Roster, member: Member, plan: Planner): boolean {
  return !isSameHolds(nextHolds(roster, member, new Map(), { plan }, 0), member.holds);
}

/** Returns what `member` holds after a step. A hold that has not changed is the same object. */
function nextHolds(
  { members, isPartial }: Roster,
  member: Member,
  ended: ReadonlyMap<string, number>,
  { plan, hasWorked = () => true }: StepRules,
  now: number,
): Hold[] {
  const hasEnded = ({ unit, token }: Hold): boolean => ended.get(unit) === token;
  // A callback that ended early keeps its unit for the planner, so that other units stay in place.
  const remaining = member.holds.filter((each) => each.revokedAt === undefined || !hasEnded(each));
  const updated = { ...member, holds: remaining };
  const isListed = members.some(({ id }) => id === member.id);
  const all = isListed
    ? members.map((each) => (each.id === member.id ? updated : each))
    : [...members, updated];
  const target = plan(all);
  // While nothing can be claimed, a member keeps what it has.
  const isMine = (unit: string): boolean =>
    member.isLeaving !== true && (isPartial || target.get(unit) === member.id);

  const holds = remaining.flatMap((hold): Hold[] => {
    if (hasEnded(hold)) return isMine(hold.unit) ? [restarted(hold, now, hasWorked(hold))] : [];
    return [isMine(hold.unit) || hold.revokedAt !== undefined ? hold : { ...hold, revokedAt: now }];
  });
  if (isPartial) return holds;
  const free = new Set([...target.keys()].filter(isMine));
  for (const each of all) for (const { unit } of each.holds) free.delete(unit);
  for (const unit of free) holds.push({ unit, token: NEW_TOKEN, since: now });
  return holds;
}

function restarted({ unit, since, restarts = 0 }: Hold, now: number, hasWorked: boolean): Hold {
  const earlier = hasWorked && now - since >= RECOVERED_MS ? 0 : restarts;
  return { unit, token: NEW_TOKEN, since: now, restarts: earlier + 1 };
}

/** True while the callback of a unit keeps ending early. */
export function isFailing({ restarts = 0, since }: Hold, now: number): boolean {
  return restarts >= RESTARTS_FAILING && now - since < RECOVERED_MS;
}

function isSameHolds(a: readonly Hold[], b: readonly Hold[]): boolean {
  return a.length === b.length && a.every((each, at) => each === b[at]);
}
