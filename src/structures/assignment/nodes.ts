/** The types and node-list validation that all consistent hashing algorithms share. */
import { fail } from "../../base/errors.ts";
import { invalid, requireInteger, requireNumber, requireText } from "../arguments.ts";
import type { Key } from "../hash.ts";

/**
 * Names of nodes, or names with weights from 0.01 to 1,000: `{ small: 1, large: 4 }`. The order
 * does not matter.
 */
export type Nodes = readonly string[] | Readonly<Record<string, number>>;

/** Assigns keys to nodes. */
export interface Placement {
  /** The names of the nodes, sorted. */
  readonly nodes: readonly string[];
  /** Returns the node that owns the key. */
  get(key: Key): string;
}

/** Assigns each key to an owner node and to further nodes for its replicas. */
export interface ReplicaPlacement extends Placement {
  /**
   * Returns up to `count` distinct nodes, starting with `get(key)`. Each node takes over the key if
   * all nodes before it are removed.
   */
  replicas(key: Key, count: number): string[];
}

export const NODES_MAX = 65_536;

/** Validates `nodes` and returns a map from name to weight, sorted by name. */
export function parseNodes(object: string, nodes: Nodes): Map<string, number> {
  const isList = Array.isArray(nodes);
  if (!isList && Object.prototype.toString.call(nodes) !== "[object Object]")
    throw invalid(object, "nodes", nodes, "an array of names, or an object of weights by name");
  const entries = isList ? Array.from(nodes, (name: unknown) => [name, 1]) : Object.entries(nodes);
  requireInteger(object, "the number of nodes", entries.length, 1, NODES_MAX);
  const weights = new Map<string, number>();
  for (const [given, weight] of entries) {
    const name = requireText(object, "the name of a node", given);
    if (weights.has(name))
      throw fail("INVALID", {
        object,
        what: `lists the node ${name} twice`,
        remedy: "List each node once.",
      });
    weights.set(name, requireNumber(object, `the weight of ${name}`, weight, 0.01, 1_000));
  }
  return new Map([...weights].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Validates `nodes` and returns the sorted names, for an algorithm without weights. */
export function parseNames(object: string, nodes: readonly string[]): string[] {
  if (!Array.isArray(nodes)) throw invalid(object, "nodes", nodes, "an array of names");
  return [...parseNodes(object, nodes).keys()];
}
