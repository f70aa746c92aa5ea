/**
 * Maglev hashing: nodes take turns to claim slots of a table, each in its own order of preference.
 *
 * Invariant: the numbers of slots of any two nodes differ by at most one.
 * Source: Eisenbud et al., "Maglev: A Fast and Reliable Software Network Load Balancer" (2016),
 * §3.4.
 */
import { requireKnownOptions } from "../../contract/call-options.ts";
import { invalid, requireInteger } from "../arguments.ts";
import { hashKey, indexBelow } from "../hash.ts";
import type { Placement } from "./nodes.ts";
import { parseNames } from "./nodes.ts";

export interface MaglevOptions {
  /**
   * The number of slots in the lookup table, which must be prime. With 100 slots per node, node
   * loads differ by 1 %. Changing the size reassigns most keys. Default 65,537.
   */
  readonly tableSize?: number | undefined;
}

const OBJECT = "maglevHash";
const FREE = -1;

/**
 * Creates an immutable mapping from keys to nodes, with O(1) lookups. If you recreate it with a
 * different node list, a few keys also move between nodes that are in both lists.
 */
export function maglevHash(nodes: readonly string[], options: MaglevOptions = {}): Placement {
  requireKnownOptions(OBJECT, options, { tableSize: true });
  const names = Object.freeze(parseNames(OBJECT, nodes));
  const size = requireInteger(
    OBJECT,
    "tableSize",
    options.tableSize ?? 65_537,
    Math.max(2, names.length),
    2 ** 23,
  );
  for (let divisor = 2; divisor * divisor <= size; divisor++)
    if (size % divisor === 0)
      throw invalid(OBJECT, "tableSize", size, "a prime number, such as 65537 or 655373");
  const table = populate(names, size);
  return {
    nodes: names,
    get: (key) => names[table[indexBelow(hashKey(OBJECT, key)[0], size)] as number] as string,
  };
}

function populate(names: readonly string[], size: number): Int32Array {
  const table = new Int32Array(size).fill(FREE);
  const cursors = names.map((name, index) => {
    const hash = hashKey(OBJECT, name);
    return { index, slot: indexBelow(hash[0], size), skip: 1 + indexBelow(hash[1], size - 1) };
  });
  for (let filled = 0; ;) {
    for (const cursor of cursors) {
      while (table[cursor.slot] !== FREE) cursor.slot = (cursor.slot + cursor.skip) % size;
      table[cursor.slot] = cursor.index;
      if (++filled === size) return table;
    }
  }
}
