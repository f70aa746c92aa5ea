/**
 * What an operator can do to a shard map, as pure functions. A change only rewrites the map. The
 * members then move the shards, so it does not matter if the process that asked for it dies.
 */
import type { Refused } from "../../kit/object/object.ts";
import { notFound } from "../../kit/object/results.ts";
import type { Member } from "../group/members.ts";
import {
  addressOf,
  DRAINED_MAX,
  type Shard,
  type ShardMap,
  SHARDS_MAX,
  shardsOf,
  type StoredShard,
} from "./map.ts";
import { takersOf } from "./planner.ts";
import { BOUNDARY_FORMS, contains, isBoundary, middleOf } from "./ranges.ts";

export type Change =
  | { readonly do: "split"; readonly id: number; readonly boundary?: string | undefined }
  | { readonly do: "merge"; readonly id: number; readonly other: number }
  | { readonly do: "move"; readonly id: number; readonly to: string }
  | { readonly do: "unpin"; readonly id: number }
  | { readonly do: "drain"; readonly address: string }
  | { readonly do: "undrain"; readonly address: string };

export type Refusal = Refused<"not-found" | "outside" | "too-many" | "not-adjacent" | "no-member">;

/** Returns the map after `change`, which is the same object if there was nothing to do. */
export function applyChange(
  map: ShardMap,
  members: readonly Member[],
  change: Change,
): ShardMap | Refusal {
  if (change.do === "drain") return drain(map, members, change.address);
  if (change.do === "undrain") {
    const drained = map.drained.filter((address) => address !== change.address);
    return drained.length === map.drained.length ? map : { ...map, drained };
  }
  const shards = shardsOf(map);
  const shard = shards.find(({ id }) => id === change.id);
  if (shard === undefined) return notFound(`shard ${change.id}`);
  switch (change.do) {
    case "split":
      return split(map, shard, change.boundary);
    case "merge": {
      const other = shards.find(({ id }) => id === change.other);
      return other === undefined ? notFound(`shard ${change.other}`) : merge(map, shard, other);
    }
    case "move":
      return takersOf(map, members).some((member) => addressOf(member) === change.to)
        ? pin(map, shard, change.to)
        : refuse("no-member", `no member at ${change.to} takes shards`);
    case "unpin":
      return pin(map, shard, undefined);
  }
}

function split(map: ShardMap, shard: Shard, given: string | undefined): ShardMap | Refusal {
  const at = given ?? (map.by === "hash" ? middleOf(shard) : undefined);
  if (!isBoundary(map.by, at))
    return refuse("outside", `boundary must be ${BOUNDARY_FORMS[map.by]}`);
  if (at === shard.start || !contains(shard, at))
    return refuse("outside", `${JSON.stringify(at)} is not inside shard ${shard.id}`);
  if (map.shards.length >= SHARDS_MAX)
    return refuse("too-many", `there are ${SHARDS_MAX} shards: merge two first`);
  return replace(map, [shard], [shard.start, at]);
}

function merge(map: ShardMap, a: Shard, b: Shard): ShardMap | Refusal {
  if (a.end === b.start) return replace(map, [a, b], [a.start]);
  if (b.end === a.start) return replace(map, [b, a], [b.start]);
  return refuse(
    "not-adjacent",
    `shards ${a.id} and ${b.id} are not neighbours: choose the one before or after`,
  );
}

/** Retires adjacent shards, and puts new ones in their place. These inherit a pin. */
function replace(map: ShardMap, parents: readonly Shard[], starts: readonly string[]): ShardMap {
  const pinnedTo = parents.find((parent) => parent.pinnedTo !== undefined)?.pinnedTo;
  const children = starts.map((start, at) => ({ id: map.lastId + 1 + at, start, pinnedTo }));
  const first = map.shards.findIndex(({ id }) => id === parents[0]?.id);
  return {
    ...map,
    lastId: map.lastId + children.length,
    shards: map.shards.toSpliced(first, parents.length, ...children),
    retired: [...map.retired, ...parents.map(({ id, start, end }) => ({ id, start, end }))],
  };
}

function pin(map: ShardMap, shard: Shard, pinnedTo: string | undefined): ShardMap {
  if (shard.pinnedTo === pinnedTo) return map;
  const repin = (each: StoredShard): StoredShard =>
    each.id === shard.id ? { ...each, pinnedTo } : each;
  return { ...map, shards: map.shards.map(repin) };
}

function drain(map: ShardMap, members: readonly Member[], address: string): ShardMap | Refusal {
  if (map.drained.includes(address)) return map;
  const present = new Set(members.map(addressOf));
  if (!present.has(address)) return refuse("no-member", `there is no member at ${address}`);
  // Addresses of containers never return. A full list forgets the oldest that has no member.
  const isFull = map.drained.length >= DRAINED_MAX;
  const forgotten = isFull ? map.drained.findIndex((each) => !present.has(each)) : -1;
  return {
    ...map,
    drained: [...map.drained.filter((_, at) => at !== forgotten), address].slice(-DRAINED_MAX),
  };
}

function refuse(reason: Refusal["reason"], why: string): Refusal {
  return { ok: false, reason, why };
}
