/** Joins the map and the members' records into a view: each shard with its state and its owner. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { followRange } from "../../kit/object/follow.ts";
import { latestOf } from "../../kit/object/latest.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import { withoutUndefined } from "../../kit/object/results.ts";
import { type Roster, rosterOf } from "../group/members.ts";
import { addressOf, mapKey, mapRecord, type ShardMap, shardsOf } from "./map.ts";
import { destinationsOf } from "./planner.ts";
import { type ShardRange, within } from "./ranges.ts";

export const SHARD_STATES = ["unowned", "loading", "serving", "releasing"] as const;

/**
 * - `unowned`: no member holds it. After a split or merge, it waits for the release of its parents.
 * - `loading`: its owner has not called `serve` yet.
 * - `serving`: requests go to its owner.
 * - `releasing`: its owner was asked to release it.
 */
export type ShardState = (typeof SHARD_STATES)[number];

export interface ShardInfo extends ShardRange {
  readonly id: number;
  readonly state: ShardState;
  /** The owner's address and fencing token. Absent while the shard is unowned. */
  readonly address?: string | undefined;
  readonly token?: number | undefined;
  /** Set once the owner has begun to serve. The epoch of a key grows with each owner. */
  readonly epoch?: number | undefined;
  /** The address of the next owner, if the shard is on its way there. */
  readonly movingTo?: string | undefined;
  /** The address that `move` has chosen. */
  readonly pinnedTo?: string | undefined;
}

/** The object's keys at one revision. */
export interface Snapshot {
  readonly revision: number;
  readonly kvs: readonly KeyValue[];
}

export interface View {
  readonly revision: number;
  /** Undefined until the map is created. */
  readonly map: ShardMap | undefined;
  readonly roster: Roster;
  /** In the order of their ranges. */
  readonly shards: readonly ShardInfo[];
}

/** Throws LAYOUT if the map cannot be read. */
export function viewOf(on: PrimitiveObject, { revision, kvs }: Snapshot): View {
  const prefix = on.withNamespace(on.prefix);
  const kv = kvs.find(({ key }) => key === mapKey(prefix));
  const [map, roster] = [kv && mapRecord.decode(kv), rosterOf(prefix, kvs)];
  return { revision, map, roster, shards: map === undefined ? [] : describeShards(map, roster) };
}

function describeShards(map: ShardMap, { members }: Roster): ShardInfo[] {
  const destinations = destinationsOf(map, members);
  const addresses = new Map<string | undefined, string>(members.map((m) => [m.id, addressOf(m)]));
  const holds = new Map(
    members.flatMap(({ id, holds }) => holds.map((hold) => [hold.unit, { ...hold, member: id }])),
  );
  return shardsOf(map).map(({ id, start, end, pinnedTo }) => {
    const [hold, destination] = [holds.get(String(id)), destinations.get(String(id))];
    const [last] = within(map.served, { start, end });
    const epoch = last?.shard === id && last.token === hold?.token ? last.epoch : undefined;
    const owned = epoch === undefined ? "loading" : "serving";
    const state =
      hold === undefined ? "unowned" : hold.revokedAt === undefined ? owned : "releasing";
    const movingTo = destination === hold?.member ? undefined : addresses.get(destination);
    const address = addresses.get(hold?.member);
    return withoutUndefined<ShardInfo>({
      id,
      start,
      end,
      state,
      address,
      epoch,
      token: hold?.token,
      movingTo,
      pinnedTo,
    });
  });
}

/** Cost: one round trip. */
export async function readView(on: PrimitiveObject, options: CallOptions): Promise<View> {
  const snapshot = { revision: 0, kvs: [] as KeyValue[] };
  for await (const { kvs, revision } of readPages(on, "", options)) {
    snapshot.kvs.push(...kvs);
    snapshot.revision = revision;
  }
  return viewOf(on, snapshot);
}

/** Yields the object's keys, and the latest after each change. See `followRange`. */
export function followSnapshots(
  on: PrimitiveObject,
  options: CallOptions,
): AsyncGenerator<Snapshot, void> {
  return latestOf(on.layer, options, (call) => everySnapshot(on, call));
}

async function* everySnapshot(
  on: PrimitiveObject,
  options: CallOptions,
): AsyncGenerator<Snapshot, void> {
  let keys = new Map<string, KeyValue>();
  for await (const update of followRange(on, "", options)) {
    if (update.kind === "current") keys = new Map(update.kvs.map((kv) => [kv.key, kv]));
    else
      for (const { kind, kv } of update.events)
        if (kind === "put") keys.set(kv.key, kv);
        else keys.delete(kv.key);
    yield { revision: update.revision, kvs: [...keys.values()] };
  }
}
