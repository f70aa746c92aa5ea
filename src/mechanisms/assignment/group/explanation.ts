/** Explains a group: its members, the owner of each partition, and the moves in progress. */
import { plural } from "../../../base/plural.ts";
import { optionalDate } from "../../kit/values/date-of.ts";
import {
  type Explanation,
  explanationOf,
  formatDuration,
  joinFacts,
} from "../../kit/methods/explanation.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { assignPartitions, partitionsOf } from "./assignor.ts";
import type { Hold, Member } from "./members.ts";
import type { Survey } from "./procedures.ts";
import { isFailing } from "./step.ts";

export interface GroupMember {
  /** For a member with a deadline, this is the id of its lease. */
  readonly id: string;
  readonly who: string;
  readonly sinceMs: number;
  readonly weight: number;
  readonly zone?: string | undefined;
  /** `other-count`: it states another number of partitions than the newest member, and gets none. */
  readonly state: "active" | "leaving" | "other-count";
  /** How many partitions it holds. */
  readonly owns: number;
  /** The partitions that it holds, for people to read: `0-165, 400`. A long list is cut. */
  readonly ranges: string;
  readonly expiresAt?: Date | undefined;
  /** The last error of a callback that keeps failing. */
  readonly error?: string | undefined;
}

export interface GroupPartition {
  readonly partition: number;
  /**
   * - `moving`: the owner must release it.
   * - `stuck`: the owner has not released it within its `drainMs`.
   * - `failing`: its callback keeps ending early.
   */
  readonly state: "owned" | "moving" | "stuck" | "failing" | "unowned";
  /** The id of the member that holds it. */
  readonly owner?: string | undefined;
  readonly token?: number | undefined;
  /** For a partition that moves or has no owner: the id of the member that will claim it. */
  readonly next?: string | undefined;
}

export interface GroupExplanation extends Explanation<"group", GroupMember> {
  /** The number of partitions in force. It is 0 if the group has no member. */
  readonly partitions: number;
  /** Oldest first. `holders` lists those that hold a partition. */
  readonly members: readonly GroupMember[];
  /** Every partition, in order. */
  readonly assignment: readonly GroupPartition[];
  /** The ids of the members whose records this version cannot read. */
  readonly unreadable?: readonly string[] | undefined;
}

/** A partition may be without an owner for this long after a join, a claim or a revocation. */
const SETTLE_MS = 5_000;
const NAMED_MAX = 3;
const RANGES_MAX = 6;

export function explainGroup(on: PrimitiveObject, survey: Survey): GroupExplanation {
  const { members, unreadable, now } = survey;
  const partitions = partitionsOf(members);
  const assignment = assignmentOf(survey, partitions);
  const inState = (...states: GroupPartition["state"][]): number =>
    assignment.filter(({ state }) => states.includes(state)).length;
  const [moving, unowned] = [inState("moving", "stuck"), inState("unowned")];
  const listed = members.map((member) => memberOf(member, partitions, now));
  const others = listed.filter(({ state }) => state === "other-count").length;
  const summary = joinFacts(
    members.length === 0 && "no members",
    members.length > 0 &&
      `${plural(partitions, "partition")} on ${plural(members.length, "member")}`,
    moving > 0 && `${moving} moving`,
    unowned > 0 && `${unowned} without an owner`,
    others > 0 && `${plural(others, "member")} idle with another number of partitions`,
  );
  return {
    ...explanationOf("group", on, summary, troubleOf(survey, assignment)),
    holders: listed.filter(({ owns }) => owns > 0),
    partitions,
    members: listed,
    assignment,
    ...(unreadable.length > 0 && { unreadable }),
  };
}

function assignmentOf({ members, isPartial, now }: Survey, partitions: number): GroupPartition[] {
  const target = isPartial ? undefined : assignPartitions(members);
  const byUnit = new Map<string, GroupPartition>();
  for (let partition = 0; partition < partitions; partition++) {
    const next = target?.get(String(partition));
    byUnit.set(String(partition), { partition, state: "unowned", next });
  }
  for (const member of members)
    for (const hold of member.holds) {
      const { unit, token } = hold;
      const stays = hold.revokedAt === undefined && (isPartial || target?.get(unit) === member.id);
      const kept = isFailing(hold, now) ? "failing" : "owned";
      const state = stays ? kept : stateOfMoving(member, hold, now);
      const next = stays ? undefined : target?.get(unit);
      byUnit.set(unit, { partition: Number(unit), state, owner: member.id, token, next });
    }
  return [...byUnit.values()].toSorted((a, b) => a.partition - b.partition);
}

function stateOfMoving({ drainMs }: Member, hold: Hold, now: number): "moving" | "stuck" {
  return now - (hold.revokedAt ?? now) > drainMs ? "stuck" : "moving";
}

function memberOf(member: Member, partitions: number, now: number): GroupMember {
  const { id, who, since, weight, zone, holds, expiresAt, isLeaving } = member;
  const staying = member.partitions === partitions ? "active" : "other-count";
  return {
    id,
    who,
    sinceMs: Math.max(0, now - since),
    weight,
    zone,
    state: isLeaving === true ? "leaving" : staying,
    owns: holds.length,
    ranges: rangesOf(holds),
    expiresAt: optionalDate(expiresAt),
    error: holds.some((hold) => isFailing(hold, now)) ? member.error : undefined,
  };
}

function rangesOf(holds: readonly Hold[]): string {
  const ranges: { first: number; last: number }[] = [];
  for (const partition of holds.map(({ unit }) => Number(unit)).toSorted((a, b) => a - b)) {
    const open = ranges.at(-1);
    if (open?.last === partition - 1) open.last = partition;
    else ranges.push({ first: partition, last: partition });
  }
  const texts = ranges.map(({ first, last }) => (first === last ? first : `${first}-${last}`));
  return texts.slice(0, RANGES_MAX).join(", ") + (texts.length > RANGES_MAX ? ", …" : "");
}

function troubleOf(survey: Survey, assignment: readonly GroupPartition[]): string {
  const { members, unreadable, isPartial, now } = survey;
  const describe = (
    wanted: GroupPartition["state"],
    what: (owner: Member, hold: Hold) => string,
  ): string | undefined => {
    const found = assignment.filter(({ state }) => state === wanted);
    const owner = members.find(({ id }) => id === found[0]?.owner);
    const hold = owner?.holds.find(({ unit }) => unit === String(found[0]?.partition));
    return owner && hold && `${namesOf(found)}: ${what(owner, hold)}`;
  };
  const unowned = assignment.filter(({ state }) => state === "unowned");
  const isRecent = (atMs = -Infinity): boolean => now - atMs < SETTLE_MS;
  const isSettling = members.some(
    ({ since, holds }) =>
      isRecent(since) || holds.some((hold) => isRecent(hold.since) || isRecent(hold.revokedAt)),
  );
  const facts = [
    describe("stuck", ({ who }, { revokedAt = now }) => {
      return `revoked ${formatDuration(now - revokedAt)} ago, and not released by ${who}`;
    }),
    describe("failing", ({ who, error = "it returned" }, { restarts }) => {
      return `the callback of ${who} ended early ${restarts} times (${error})`;
    }),
    unowned.length > 0 && !isSettling && `${namesOf(unowned)}: no owner`,
    unreadable.length > 0 && `${plural(unreadable.length, "member")} cannot be read`,
    isPartial && "no partition can be claimed",
  ];
  return facts.filter(Boolean).join("; ");
}

/** Such as `partition 3`, or `partitions 1, 2, 3 and 40 more`. */
function namesOf(found: readonly GroupPartition[]): string {
  const named = found.slice(0, NAMED_MAX).map(({ partition }) => partition);
  const rest = found.length > NAMED_MAX ? ` and ${found.length - NAMED_MAX} more` : "";
  return `${found.length === 1 ? "partition" : "partitions"} ${named.join(", ")}${rest}`;
}
