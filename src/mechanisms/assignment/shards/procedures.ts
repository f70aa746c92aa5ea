/**
 * The backend side of shards. Each procedure reads the map and the members, and writes at most the
 * map and one member.
 *
 * Invariants:
 * - I1 Only the holder of a shard, with its current token, changes what the map says was served there.
 * - I2 A retired shard stays in the map for as long as a member holds it.
 * - I3 A map is deleted only while it has no members.
 */
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { Refused } from "../../kit/object/object.ts";
import { byPrefix, lockProcedure, procedure } from "../../kit/records/procedure.ts";
import { type Accepted, type Deleted, notFound } from "../../kit/object/results.ts";
import * as is from "../../kit/records/schema.ts";
import {
  type Hold,
  type Member,
  memberKey,
  readRoster,
  rosterOf,
  UNITS_MAX,
} from "../group/members.ts";
import { memberStepFields, stepMember, type Stepped } from "../group/step.ts";
import { applyChange, type Change, type Refusal } from "./changes.ts";
import {
  addressOf,
  addressSchema,
  type ShardsLayout,
  layoutSchema,
  mapKey,
  mapRecord,
  newMap,
  type Served,
  type Shard,
  type ShardMap,
  SHARDS_MAX,
  shardsOf,
  withServed,
} from "./map.ts";
import { planShards } from "./planner.ts";
import { type ShardedBy, within } from "./ranges.ts";

function readMap(tx: Tx, prefix: string): ShardMap | undefined {
  const kv = tx.get(mapKey(prefix));
  return kv && mapRecord.decode(kv);
}

function writeMap(tx: Tx, prefix: string, map: ShardMap): void {
  tx.put(mapKey(prefix), mapRecord.encode(map));
}

/** Stores the first map. Returns false if there is one. Throws INVALID if it is of the other kind. */
function ensureMap(tx: Tx, prefix: string, layout: ShardsLayout): boolean {
  const stored = readMap(tx, prefix);
  if (stored === undefined) writeMap(tx, prefix, newMap(layout));
  else requireSameKind(stored.by, layout.by);
  return stored === undefined;
}

/** Throws INVALID if a program states another kind of ranges than the stored map has. */
export function requireSameKind(stored: ShardedBy, stated: ShardedBy | undefined): void {
  if (stated === undefined || stated === stored) return;
  throw fail("INVALID", {
    object: "shards",
    what: `is sharded by ${stored}, but this program states by: "${stated}"`,
    remedy: `State by: "${stored}", or use another name.`,
  });
}

export const create = procedure(
  "assignment/shards/create@1",
  is.shape({ prefix: is.prefix, layout: layoutSchema }),
  (tx, { prefix, layout }): Accepted => ({ ok: true, duplicate: !ensureMap(tx, prefix, layout) }),
  byPrefix,
);

export interface SteppedShards extends Stepped {
  readonly by?: ShardedBy | undefined;
  /** The shards that the member holds and does not serve yet. */
  readonly claims: readonly (Shard & { readonly previous: readonly Served[] })[];
}

/**
 * Runs `stepMember` for one member. If the member gives up a shard that it was serving, marks that
 * shard as released in the shard map.
 */
export const step = lockProcedure(
  "assignment/shards/step@1",
  is.shape({
    ...memberStepFields,
    layout: is.optional(layoutSchema),
    /** The shard and token of each callback that has thrown. These do not count as released. */
    failed: is.optional(is.list(is.tuple<[number, number]>(is.positive, is.count), UNITS_MAX)),
  }),
  (tx, args): SteppedShards => {
    const { prefix, layout, intent } = args;
    if (layout !== undefined) ensureMap(tx, prefix, layout);
    const kv = tx.get(mapKey(prefix));
    // A member can leave a map that it cannot read.
    const map = kv && (intent === "leave" ? mapRecord.read(kv) : mapRecord.decode(kv));
    const heldBefore = tokensOf(readMember(tx, prefix, args.id)?.holds ?? []);
    const worked = new Set(map?.served.map(({ shard, token }) => `${shard} ${token}`));
    const stepped = stepMember(tx, args, {
      plan: (members) => planShards(map, members),
      hasWorked: ({ unit, token }) => worked.has(`${unit} ${token}`),
    });
    if (map === undefined) return { ...stepped, claims: [] };
    const held = tokensOf(stepped.holds);
    const failed = new Map(args.failed);
    const isReleased = ({ shard, token }: Served): boolean =>
      heldBefore.get(shard) === token && held.get(shard) !== token && failed.get(shard) !== token;
    const served = map.served.map((each) =>
      isReleased(each) ? { ...each, released: true } : each,
    );
    if (map.served.some(isReleased)) writeMap(tx, prefix, { ...map, served });
    const claims = [...shardsOf(map), ...map.retired]
      .filter(({ id }) => held.has(id))
      .map((shard) => ({ ...shard, previous: within(served, shard) }))
      .filter(({ id, previous: [last] }) => last?.shard !== id || last.token !== held.get(id));
    return { ...stepped, by: map.by, claims };
  },
  byPrefix,
);

function readMember(tx: Tx, prefix: string, id: string): Member | undefined {
  const kv = tx.get(memberKey(prefix, id));
  return kv && rosterOf(prefix, [kv]).members[0];
}

function tokensOf(holds: readonly Hold[]): ReadonlyMap<number, number> {
  return new Map(holds.map(({ unit, token }) => [Number(unit), token]));
}

/** `ready` has the id and the token of each shard. */
const serveArgs = is.shape({
  prefix: is.prefix,
  ready: is.list(is.tuple<[number, number]>(is.positive, is.count), SHARDS_MAX),
});

/**
 * Records that owners have loaded their shards. Returns the epoch of each, or 0 for a shard that is
 * retired or no longer held with that token. Repeating the call returns the same epochs.
 */
export const serve = lockProcedure(
  "assignment/shards/serve@1",
  serveArgs,
  (tx, { prefix, ready }): readonly number[] => {
    const kv = tx.get(mapKey(prefix));
    if (kv === undefined) return ready.map(() => 0);
    const map = mapRecord.decode(kv);
    const shards = new Map(shardsOf(map).map((shard) => [shard.id, shard]));
    const holders = new Map<string, Member>();
    for (const member of readRoster(tx, prefix).members)
      for (const { unit, token } of member.holds) holders.set(`${unit} ${token}`, member);
    // The revision keeps a map that was deleted and created again from repeating an epoch.
    const epoch = Math.max(map.epoch + 1, kv.modRevision);
    const entries = new Map<number, Served>();
    const epochs = ready.map(([id, token]) => {
      const [shard, holder] = [shards.get(id), holders.get(`${id} ${token}`)];
      const address = addressSchema.read(holder && addressOf(holder));
      if (shard === undefined || address === undefined) return 0;
      const [last] = within(map.served, shard);
      if (last?.shard === id && last.token === token) return last.epoch;
      const { start, end } = shard;
      entries.set(id, { start, end, shard: id, address, epoch, token, released: false });
      return epoch;
    });
    if (entries.size > 0)
      writeMap(tx, prefix, {
        ...map,
        epoch,
        served: withServed(map.served, [...entries.values()]),
      });
    return epochs;
  },
  byPrefix,
);

/** `created` has the ids of the new shards, in the order of their ranges. */
type Changed = (Accepted & { readonly created: readonly number[] }) | Refusal;

const id = is.positive;
const changeSchema = is.variants<Change, "do">(
  "do",
  {},
  {
    split: { id, boundary: is.optional(is.text) },
    merge: { id, other: id },
    move: { id, to: addressSchema },
    unpin: { id },
    drain: { address: addressSchema },
    undrain: { address: addressSchema },
  },
);

export const change = procedure(
  "assignment/shards/change@1",
  is.shape({ prefix: is.prefix, change: changeSchema }),
  (tx, { prefix, change }): Changed => {
    tx.useReserve("work");
    const before = readMap(tx, prefix);
    if (before === undefined) return notFound("shard map of this name");
    const { members, isPartial } = readRoster(tx, prefix);
    const map = applyChange(before, members, change);
    if (!("shards" in map)) return map;
    const held = tokensOf(members.flatMap(({ holds }) => holds));
    const retired = map.retired.filter((each) => isPartial || held.has(each.id));
    if (map !== before) writeMap(tx, prefix, { ...map, retired });
    const created = map.shards.map((each) => each.id).filter((each) => each > before.lastId);
    return { ok: true, duplicate: map === before, created };
  },
  byPrefix,
);

/** Deletes the map, even one that cannot be read. */
export const remove = procedure(
  "assignment/shards/delete@1",
  is.shape({
    /** The object's prefix. */
    prefix: is.prefix,
  }),
  (tx, { prefix }): Deleted | Refused<"in-use"> => {
    if (tx.get(mapKey(prefix)) === undefined) return notFound("shard map of this name");
    const { members, isPartial } = readRoster(tx, prefix);
    if (members.length > 0 || isPartial)
      return { ok: false, reason: "in-use", why: "it has members: stop them first" };
    tx.delete(mapKey(prefix));
    return { ok: true };
  },
  byPrefix,
);
