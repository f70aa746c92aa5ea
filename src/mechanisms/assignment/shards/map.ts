/**
 * The stored shard map: one record with the ranges, and where each range was last served. Who holds
 * a shard is in the members' records, as in a group.
 *
 * Invariants:
 * - I1 The shards cover all positions exactly once, because each stores only its start.
 * - I2 The range of a shard never changes. A split or merge retires it, and its id is not reused.
 * - I3 The ranges in `served` are sorted and disjoint.
 *
 * Source: Adya et al., Slicer (OSDI 2016); Chang et al., Bigtable (OSDI 2006) §5.2.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Kind } from "../../kit/object/object.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import type { Member } from "../group/members.ts";
import { byStart, gapsIn, isBoundary, type ShardedBy, type ShardRange } from "./ranges.ts";

export const SHARDS: Kind = {
  name: "shards",
  itemName: "shard",
  requires: { consistency: "linearizable" },
};

/** The key of the map, after the object's prefix. */
export const MAP = "map";
export const SHARDS_MAX = 1_000;
export const DRAINED_MAX = 1_000;

export type StoredShard = ShardMap["shards"][number];

export interface Shard extends StoredShard, ShardRange {}

/** The ranges with which a map starts. */
export interface ShardsLayout {
  readonly by: ShardedBy;
  readonly boundaries: readonly string[];
}

export const addressSchema: is.Schema<string> = is.where(
  is.text,
  "text of 1 to 256 characters",
  ({ length }) => length >= 1 && length <= 256,
);
const by = is.oneOf("hash", "key");
const range = { start: is.shortText, end: is.optional(is.shortText) };

export const layoutSchema: is.Schema<ShardsLayout> = is.where(
  is.struct<ShardsLayout>({ by, boundaries: is.list(is.shortText, SHARDS_MAX - 1) }),
  "ascending boundaries",
  (layout) => coversAll(newMap(layout)),
);

/** The last owner that began to serve a range. It still does if its record has this token. */
const servedSchema = is.shape({
  ...range,
  shard: is.positive,
  address: addressSchema,
  epoch: is.count,
  token: is.count,
  /** True once the callback of that owner has returned, and it has released the shard. */
  released: is.flag,
});
export type Served = is.Read<typeof servedSchema>;

export const mapRecord = record(
  "shards",
  is.where(
    is.shape({
      by,
      /** The highest id and the highest epoch so far. */
      lastId: is.integerBetween(1, 2 ** 52),
      epoch: is.integerBetween(0, 2 ** 52),
      shards: is.list(
        is.shape({
          id: is.positive,
          start: is.shortText,
          /** The address that `move` has chosen. */
          pinnedTo: is.optional(addressSchema),
        }),
        SHARDS_MAX,
      ),
      /** The shards that were split or merged while a member held them. */
      retired: is.list(is.shape({ id: is.positive, ...range })),
      served: is.list(servedSchema),
      /** The addresses that `drain` has named. */
      drained: is.list(addressSchema, DRAINED_MAX),
    }),
    "a map of disjoint ranges that cover all keys",
    (map): boolean => coversAll(map) && areDisjoint(map.served),
  ),
);
export type ShardMap = RecordOf<typeof mapRecord>;

function coversAll({ by, shards, lastId }: ShardMap): boolean {
  const follows = (shard: StoredShard, before: StoredShard | undefined): boolean =>
    before === undefined || (isBoundary(by, shard.start) && byStart(before, shard) < 0);
  return (
    shards[0]?.start === "" &&
    shards.every((shard, at) => shard.id <= lastId && follows(shard, shards[at - 1])) &&
    new Set(shards.map(({ id }) => id)).size === shards.length
  );
}

function areDisjoint(ranges: readonly ShardRange[]): boolean {
  return ranges.every(({ start, end }, at) => {
    const next = ranges[at + 1];
    if (end === undefined) return next === undefined;
    return byStart({ start }, { start: end }) < 0 && (!next || byStart({ start: end }, next) <= 0);
  });
}

export function mapKey(prefix: string): Bytes {
  return (prefix + MAP) as Bytes;
}

export function newMap({ by, boundaries }: ShardsLayout): ShardMap {
  const shards = ["", ...boundaries].map((start, at) => ({ id: at + 1, start }));
  return { by, lastId: shards.length, epoch: 0, shards, retired: [], served: [], drained: [] };
}

/** Returns the shards in order, each with its end. */
export function shardsOf({ shards }: ShardMap): Shard[] {
  return shards.map((shard, at) => ({ ...shard, end: shards[at + 1]?.start }));
}

/** Returns `served` with `entries`, which are disjoint, in place of what it had in their ranges. */
export function withServed(served: readonly Served[], entries: readonly Served[]): Served[] {
  const sorted = entries.toSorted(byStart);
  const rests = served.flatMap((each) => gapsIn(sorted, each).map((gap) => ({ ...each, ...gap })));
  return [...rests, ...sorted].toSorted(byStart);
}

export function addressOf({ meta }: Pick<Member, "meta">): string {
  return addressSchema.read(meta) ?? "";
}
