/** Defines the name and the first ranges of a shard map as a plain value, without a connection. */
import { fail } from "../../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { type Name, nameText } from "../../kit/name.ts";
import { type Layout, SHARDS_MAX } from "./map.ts";
import { BOUNDARY_FORMS, comparePositions, evenBoundaries, isBoundary } from "./ranges.ts";

/** `count` and `splitAt` apply only when the map is created. Later, use `split` and `merge`. */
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
      readonly splitAt?: readonly string[] | undefined;
    };

export interface ShardsDefinition {
  readonly kind: "shards";
  readonly name: string;
  readonly layout: Layout;
}

const COUNT = 16;

/** Defines a shard map. Throws INVALID for an invalid name or option. */
export function defineShards(given: Name, options: ShardsOptions): ShardsDefinition {
  const name = nameText(given, "shards");
  const object = `shards ${name}`;
  const invalid = (option: string, value: unknown, remedy: string): Error =>
    fail("INVALID", { object, what: `${option} is ${formatValue(value)}`, remedy });
  const stated: Readonly<Partial<Record<"by" | "count" | "splitAt", unknown>>> = options ?? {};
  requireKnownOptions(object, stated, { by: true, count: true, splitAt: true });
  const { by, count, splitAt } = stated;
  if (by === "hash") {
    if (splitAt !== undefined) throw invalid("splitAt", splitAt, 'With by: "hash", give count.');
    const first = (count ?? COUNT) as number;
    if (!(Number.isInteger(first) && first >= 1 && first <= SHARDS_MAX))
      throw invalid("count", count, `Give a whole number from 1 to ${SHARDS_MAX}.`);
    return { kind: "shards", name, layout: { by, boundaries: evenBoundaries(first) } };
  }
  if (by !== "key") throw invalid("by", by, 'Use "hash" or "key".');
  if (count !== undefined) throw invalid("count", count, 'With by: "key", give splitAt.');
  const keys = splitAt ?? [];
  if (
    !Array.isArray(keys) ||
    keys.length >= SHARDS_MAX ||
    !keys.every((key) => isBoundary(by, key))
  )
    throw invalid("splitAt", keys, `Give fewer than ${SHARDS_MAX}, each ${BOUNDARY_FORMS.key}.`);
  const boundaries = [...new Set<string>(keys)].toSorted(comparePositions);
  return { kind: "shards", name, layout: { by, boundaries } };
}
