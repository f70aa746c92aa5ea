/**
 * Rendezvous hashing: each node gets a score for the key, and the highest score wins.
 *
 * Invariant: a score depends only on the key and on that node. So a key moves only from or to a
 * node that changes.
 * Sources: Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates" (1998). For
 * weights: Schindelhauer and Schomaker, "Weighted Distributed Hash Tables" (2005).
 */
import { requireInteger } from "../arguments.ts";
import { hashKey, mix, type Hash } from "../hash.ts";
import { parseNodes, type Nodes, type ReplicaPlacement } from "./nodes.ts";

const OBJECT = "rendezvousHash";

/**
 * Creates an immutable mapping from keys to nodes. Each node's share of the keys is proportional to
 * its weight. A lookup takes O(nodes).
 */
export function rendezvousHash(nodes: Nodes): ReplicaPlacement {
  const weights = parseNodes(OBJECT, nodes);
  const isWeighted = new Set(weights.values()).size > 1;
  const candidates = [...weights].map(([name, weight]) => {
    const { 0: first, 1: second } = hashKey(OBJECT, name);
    return { name, weight, first, second };
  });
  const scoreOf = (hash: Hash, node: (typeof candidates)[number]): number => {
    const word = mix(mix(hash[0] ^ node.first) ^ hash[1] ^ node.second) >>> 0;
    // Skip the logarithm if all weights are equal, because it would not change how the nodes rank.
    return isWeighted ? -node.weight / Math.log((word + 0.5) / 2 ** 32) : word;
  };
  return {
    nodes: Object.freeze([...weights.keys()]),
    get: (key) => {
      const hash = hashKey(OBJECT, key);
      let winner = "";
      let best = -1;
      for (const node of candidates) {
        const score = scoreOf(hash, node);
        if (score <= best) continue;
        best = score;
        winner = node.name;
      }
      return winner;
    },
    replicas: (key, count) => {
      requireInteger(OBJECT, "count", count, 1);
      const hash = hashKey(OBJECT, key);
      return candidates
        .map((node) => ({ name: node.name, score: scoreOf(hash, node) }))
        .sort((a, b) => b.score - a.score)
        .slice(0, count)
        .map(({ name }) => name);
    },
  };
}
