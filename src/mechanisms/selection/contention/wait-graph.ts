/** The wait graph of a namespace: which process waits for which, and where they form a cycle. */

/** A process that waits, or that holds something for which another waits. */
export interface WaitNode {
  /** Such as `billing@pod-7 (pid 12)`. Edges and deadlocks name a node by this text. */
  readonly who: string;
  /** True if the process is in one of the graph's `deadlocks`. */
  readonly deadlocked: boolean;
}

/** The process `waiter` waits for an object, and the process `holder` is in its way. */
export interface WaitEdge {
  readonly waiter: string;
  /** Equals `waiter` if two calls of one process compete. */
  readonly holder: string;
  readonly kind: "lock" | "rwlock" | "semaphore";
  readonly name: string;
  /** How long the process has waited for the object, in ms. */
  readonly sinceMs?: number | undefined;
  /** True if the edge is in one of the graph's `deadlocks`. */
  readonly deadlocked: boolean;
}

/**
 * Processes that wait for each other. This is probably a deadlock, but not certainly: in each
 * process, the call that holds may be independent of the call that waits.
 */
export interface Deadlock {
  readonly who: readonly string[];
  /** One sentence that names the processes and the objects. */
  readonly summary: string;
}

export interface WaitGraph {
  readonly nodes: readonly WaitNode[];
  /** The edges in deadlocks come first, then the longest waits. */
  readonly edges: readonly WaitEdge[];
  readonly deadlocks: readonly Deadlock[];
  /** True if a limit was reached, so that some waits are missing. */
  readonly truncated: boolean;
}
