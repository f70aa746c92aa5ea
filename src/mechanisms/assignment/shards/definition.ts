/** Defines the name and the first ranges of a shard map as a plain value, without a connection. */
import { fail } from "../../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import { type ShardsLayout, SHARDS_MAX } from "./map.ts";
import { BOUNDARY_FORMS, comparePositions, evenBoundaries, isBoundary } from "./ranges.ts";

/** `count` and `boundaries` apply only when the map is created. Later, use `split` and `merge`. */
export type ShardsOptions =
  | {
      /** Spreads the keys evenly. A query over a range of keys must ask every shard. */
      readonly by: "hash";
      /** The first number of shards. Default: 16. */
      readonly count?: number | undefined;
    }
  | {
      /** Keeps the keys in the order of their UTF-8 bytes. */
      readonly by: "key";
      /** The keys at which the first shards start. Default: none, so there is one shard. */
      readonly boundaries?: readonly string[] | undefined;
    };

export interface ShardsDefinition {
  readonly kind: "shards";
  readonly name: string;
  /** Absent if the definition has no options, and so uses the stored map. */
  readonly layout?: ShardsLayout | undefined;
}

const COUNT = 16;

/** Defines a shard map. Throws INVALID for an invalid name or option. */
export function defineShards(given: Name, options?: ShardsOptions): ShardsDefinition {
  const name = nameText(given, "shards");
  const object = `shards ${name}`;
  const invalid = (option: string, value: unknown, remedy: string): Error =>
    fail("INVALID", { object, what: `${option} is ${formatValue(value)}`, remedy });
  const stated: Readonly<Partial<Record<"by" | "count" | "boundaries", unknown>>> = options ?? {};
  requireKnownOptions(object, stated, { by: true, count: true, boundaries: true });
  const { by, count, boundaries } = stated;
  if ((by ?? count ?? boundaries) === undefined) return { kind: "shards", name };
  if (by === "hash") {
    if (boundaries !== undefined)
      throw invalid("boundaries", boundaries, 'With by: "hash", give count.');
    const first = (count ?? COUNT) as number;
    if (!(Number.isInteger(first) && first >= 1 && first <= SHARDS_MAX))
      throw invalid("count", count, `Give a whole number from 1 to ${SHARDS_MAX}.`);
    return { kind: "shards", name, layout: { by, boundaries: evenBoundaries(first) } };
  }
  if (by !== "key") throw invalid("by", by, 'Use "hash" or "key".');
  if (count !== undefined) throw invalid("count", count, 'With by: "key", give boundaries.');
  const keys = boundaries ?? [];
  if (
    !Array.isArray(keys) ||
    keys.length >= SHARDS_MAX ||
    !keys.every((key) => isBoundary(by, key))
  )
    throw invalid("boundaries", keys, `Give fewer than ${SHARDS_MAX}, each ${BOUNDARY_FORMS.key}.`);
  const sorted = [...new Set<string>(keys)].toSorted(comparePositions);
  return { kind: "shards", name, layout: { by, boundaries: sorted } };
}
