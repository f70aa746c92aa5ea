/**
 * Consistent hashing on a ring with virtual nodes, and the same with a bound on each node's load.
 *
 * Invariants:
 * - I1 The points of a node depend only on its name and weight. So a key moves only from or to a
 *   node that changes.
 * - I2 With bounded load, no node is given more than `factor` times its share, rounded up.
 *
 * Sources: Karger et al., "Consistent Hashing and Random Trees" (1997). Mirrokni, Thorup and
 * Zadimoghaddam, "Consistent Hashing with Bounded Loads" (2018). Deviation: work that is in
 * progress never moves.
 */
import { must } from "../../base/assert.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger, requireNumber } from "../arguments.ts";
import { hashKey, mix, type Key } from "../hash.ts";
import { NODES_MAX, parseNodes, type Nodes, type ReplicaPlacement } from "./nodes.ts";

export interface HashRingOptions {
  /**
   * The number of points on the ring per unit of node weight. A node's load typically deviates from
   * its fair share by 1 / √virtualNodes. Default 256, which gives 6 %.
   */
  readonly virtualNodes?: number | undefined;
}

export interface BoundedLoadOptions extends HashRingOptions {
  /** A node's load is limited to `factor` times its fair share. From 1 to 100, default 1.25. */
  readonly factor?: number | undefined;
}

/** One unit of load on a node. */
export interface NodeLoad extends Disposable {
  readonly node: string;
  /** Call this when the work has ended. A second call does nothing. */
  release(): void;
}

/**
 * A ring that tracks this process's work in progress on each node, and skips nodes that are full.
 */
export interface BoundedLoadRing {
  /** Chooses the first node clockwise from the key that is not full, and adds 1 to its load. */
  acquire(key: Key): NodeLoad;
  /** Returns the number of unreleased acquisitions on `node`. */
  load(node: string): number;
  /** Replaces the list of nodes. Unreleased acquisitions still count towards their node's load. */
  setNodes(nodes: Nodes): void;
}

/**
 * Creates an immutable ring. Create a new ring when the nodes change. A lookup takes O(log nodes).
 */
export function hashRing(nodes: Nodes, options: HashRingOptions = {}): ReplicaPlacement {
  requireKnownOptions("hashRing", options, { virtualNodes: true });
  return new Ring("hashRing", nodes, options.virtualNodes);
}

/**
 * Creates a ring for routing requests: a hot key spills over to the next nodes. Do not use it to
 * find stored data.
 */
export function boundedLoadRing(nodes: Nodes, options: BoundedLoadOptions = {}): BoundedLoadRing {
  const object = "boundedLoadRing";
  requireKnownOptions(object, options, { virtualNodes: true, factor: true });
  const { virtualNodes } = options;
  const factor = requireNumber(object, "factor", options.factor ?? 1.25, 1, 100);
  let ring = new Ring(object, nodes, virtualNodes);
  let total = 0;
  const loads = new Map<string, number>();
  const load = (node: string): number => loads.get(node) ?? 0;
  const hasSpace = (node: string): boolean => load(node) < ring.shareOf(node, factor * (total + 1));
  const change = (node: string, by: number): void => {
    total += by;
    if (load(node) + by === 0) loads.delete(node);
    else loads.set(node, load(node) + by);
  };
  return {
    load,
    setNodes: (next) => {
      ring = new Ring(object, next, virtualNodes);
    },
    acquire: (key) => {
      const node = ring.walk(key, hasSpace);
      change(node, 1);
      let isHeld = true;
      const release = (): void => {
        if (isHeld) change(node, -1);
        isHeld = false;
      };
      return { node, release, [Symbol.dispose]: release };
    },
  };
}

const POINTS_MAX = 2 ** 24;

class Ring implements ReplicaPlacement {
  readonly nodes: readonly string[];
  readonly #object: string;
  readonly #weights: ReadonlyMap<string, number>;
  readonly #totalWeight: number;
  /**
   * The sorted points, each encoded as position × NODES_MAX + node index. Ties are therefore
   * ordered by node name.
   */
  readonly #points: Float64Array;

  constructor(object: string, nodes: Nodes, virtualNodes = 256) {
    requireInteger(object, "virtualNodes", virtualNodes, 1);
    this.#object = object;
    this.#weights = parseNodes(object, nodes);
    this.nodes = Object.freeze([...this.#weights.keys()]);
    this.#totalWeight = [...this.#weights.values()].reduce((sum, weight) => sum + weight);
    requireNumber(
      object,
      "virtualNodes times the sum of weights",
      virtualNodes * this.#totalWeight,
      0,
      POINTS_MAX,
    );
    const points: number[] = [];
    for (const [index, [name, weight]] of [...this.#weights].entries()) {
      const hash = hashKey(object, name);
      for (let point = 0; point < weight * virtualNodes; point++)
        points.push((mix(mix(hash[0] + point) ^ hash[1]) >>> 0) * NODES_MAX + index);
    }
    this.#points = new Float64Array(points).sort();
  }

  get(key: Key): string {
    return this.#nodeAt(this.#firstPoint(key));
  }
  replicas(key: Key, count: number): string[] {
    const wanted = Math.min(requireInteger(this.#object, "count", count, 1), this.nodes.length);
    const found = new Set<string>();
    this.walk(key, (node) => found.add(node).size === wanted);
    return [...found];
  }
  /**
   * Returns the first node clockwise from the key for which `accepts` is true. Such a node must
   * exist.
   */
  walk(key: Key, accepts: (node: string) => boolean): string {
    for (let at = this.#firstPoint(key); ; at++) {
      const node = this.#nodeAt(at);
      if (accepts(node)) return node;
    }
  }
  shareOf(node: string, load: number): number {
    return (load * must(this.#weights.get(node), "the node is on the ring")) / this.#totalWeight;
  }

  #firstPoint(key: Key): number {
    const points = this.#points;
    const position = (hashKey(this.#object, key)[0] >>> 0) * NODES_MAX;
    let low = 0;
    for (let high = points.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((points[middle] as number) < position) low = middle + 1;
      else high = middle;
    }
    return low;
  }
  #nodeAt(at: number): string {
    const point = this.#points[at % this.#points.length] as number;
    return this.nodes[point & (NODES_MAX - 1)] as string;
  }
}
