/** A directed graph with labelled edges, which finds a short cycle in linear time. */
import { must } from "../../../../src/base/assert.ts";

export interface Edge<N> {
  readonly from: N;
  readonly to: N;
  readonly label: string;
}

export class DependencyGraph<N> {
  readonly #edges = new Map<N, Edge<N>[]>();

  /** Adds an edge from each of `sources` to each of `targets`, except from a node to itself. */
  addAll(sources: readonly N[], targets: readonly N[], label: string): void {
    for (const from of sources) {
      const edges = this.#edges.get(from) ?? [];
      this.#edges.set(from, edges);
      for (const to of targets) if (to !== from) edges.push({ from, to, label });
    }
  }

  /** Returns the edges of a cycle in order, or undefined if there is none. */
  findCycle(): readonly Edge<N>[] | undefined {
    const start = this.#nodeOnCycle();
    if (start === undefined) return undefined;
    // A breadth-first search finds the shortest way back, which is the easiest to read.
    const reachedBy = new Map<N, Edge<N>>();
    const queue: N[] = [start];
    for (const node of queue)
      for (const edge of this.#edges.get(node) ?? [])
        if (!reachedBy.has(edge.to)) {
          reachedBy.set(edge.to, edge);
          queue.push(edge.to);
        }
    const cycle: Edge<N>[] = [];
    do cycle.unshift(must(reachedBy.get(cycle[0]?.from ?? start), "the node is on a cycle"));
    while (cycle[0]?.from !== start);
    return cycle;
  }

  /** A depth-first search. It keeps its own stack, because a path can be as long as the history. */
  #nodeOnCycle(): N | undefined {
    const isOnPath = new Map<N, boolean>();
    const path: { readonly node: N; next: number }[] = [];
    const enter = (node: N): void => {
      if (isOnPath.has(node)) return;
      isOnPath.set(node, true);
      path.push({ node, next: 0 });
    };
    for (const root of this.#edges.keys()) {
      enter(root);
      for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
        const edge = this.#edges.get(top.node)?.[top.next++];
        if (edge === undefined) {
          isOnPath.set(top.node, false);
          path.pop();
        } else if (isOnPath.get(edge.to) === true) return edge.to;
        else enter(edge.to);
      }
    }
    return undefined;
  }
}
