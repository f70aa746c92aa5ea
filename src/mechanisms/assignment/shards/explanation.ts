/** Explains a shard map: how many shards are in each state, and who the members are. */
import { plural } from "../../../base/plural.ts";
import {
  type Explanation,
  explanationOf,
  formatDuration,
  type Party,
} from "../../kit/methods/explanation.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { SLOW_MS } from "../../kit/methods/slowness.ts";
import type { Hold, Member } from "../group/members.ts";
import { isFailing } from "../group/step.ts";
import { addressOf } from "./map.ts";
import type { ShardedBy } from "./ranges.ts";
import { SHARD_STATES, type ShardState, type View } from "./view.ts";

export interface ShardMember extends Party {
  readonly address: string;
  readonly weight: number;
  readonly zone?: string | undefined;
  /** How many shards it holds. */
  readonly shards: number;
  /** `drained` after `drain`, and `leaving` after its own `signal` has aborted. */
  readonly state: "active" | "drained" | "leaving";
  /** What one of its callbacks threw, while they keep failing. */
  readonly error?: string | undefined;
}

/** `holders` are the members. The other numbers count the shards in each state. */
export interface ShardsExplanation
  extends Explanation<"shards", ShardMember, never>, Readonly<Record<ShardState, number>> {
  /** Absent until the map is created. */
  readonly by?: ShardedBy | undefined;
  readonly shards: number;
  /** The addresses that `drain` has named, including those without a member. */
  readonly drained: readonly string[];
}

export function explainShards(on: PrimitiveObject, view: View): ShardsExplanation {
  const { map, roster, shards } = view;
  const [nowMs, drained] = [on.layer.clock.wallMs(), map?.drained ?? []];
  const count = (wanted: ShardState): number =>
    shards.filter(({ state }) => state === wanted).length;
  const counts = Object.fromEntries(SHARD_STATES.map((state) => [state, count(state)]));
  const loading = new Set(shards.flatMap(({ id, state }) => (state === "loading" ? `${id}` : [])));
  // A callback that fails after a long load has not recovered.
  const keepsFailing = (hold: Hold): boolean =>
    isFailing(hold, nowMs) || ((hold.restarts ?? 0) > 1 && loading.has(hold.unit));
  const troubleOfHold = (member: Member, hold: Hold): string | undefined => {
    const what = `shard ${hold.unit} at ${addressOf(member)}`;
    const forMs = nowMs - (hold.revokedAt ?? hold.since);
    if (keepsFailing(hold)) return `the callback of ${what} keeps ending early`;
    if (forMs < SLOW_MS.shard) return undefined;
    const after = `after ${formatDuration(forMs)}`;
    if (hold.revokedAt !== undefined) return `${what} is not released ${after}`;
    return loading.has(hold.unit) ? `${what} has not called serve ${after}` : undefined;
  };
  const troubles = roster.members.flatMap((member) =>
    member.holds.flatMap((hold) => troubleOfHold(member, hold) ?? []),
  );
  const holders = roster.members.map((member): ShardMember => {
    const { who, since, weight, zone, holds, isLeaving } = member;
    const error = holds.some(keepsFailing) ? member.error : undefined;
    const address = addressOf(member);
    const state = isLeaving === true ? "leaving" : drained.includes(address) ? "drained" : "active";
    const sinceMs = Math.max(0, nowMs - since);
    const optional = { ...(zone !== undefined && { zone }), ...(error !== undefined && { error }) };
    return { who, sinceMs, address, state, shards: holds.length, weight, ...optional };
  });
  const summary = [
    map === undefined ? "no map" : `${plural(shards.length, "shard")} by ${map.by}`,
    plural(holders.length, "member"),
    ...SHARD_STATES.filter((state) => state !== "serving" && count(state) > 0).map(
      (state) => `${count(state)} ${state}`,
    ),
  ];
  return {
    ...explanationOf("shards", on, summary.join(", "), troubleOfMap(view) ?? troubles[0]),
    ...(map && { by: map.by }),
    ...(counts as Record<ShardState, number>),
    holders,
    shards: shards.length,
    drained,
  };
}

function troubleOfMap({ map, roster }: View): string | undefined {
  const { members, unreadable } = roster;
  if (unreadable.length > 0) return `unreadable records of members: ${unreadable.join(", ")}`;
  if (members.length === 0) return map && "no member serves the shards";
  if (map !== undefined) return undefined;
  return "the members wait for a map: give them a definition, or call create";
}
