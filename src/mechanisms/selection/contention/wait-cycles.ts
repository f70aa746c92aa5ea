/**
 * Finds the processes that wait for each other. A queue does not tell which call of a process holds
 * and which waits, so a process counts as blocked as soon as one of its calls is.
 *
 * Invariants:
 * - I1 A process never blocks itself. Its calls often compete, and that is no deadlock.
 * - I2 A wait is in no cycle if it would end once the unblocked processes release what they hold.
 * - I3 A wait is in no cycle before it has lasted `STUCK_MS`. Busy processes form short cycles all
 *   the time.
 *
 * Source: Holt, Some Deadlock Properties of Computer Systems (Computing Surveys 1972).
 */

const STUCK_MS = 1_000;

/** The wait of one process for one object. */
export interface ProcessWait {
  readonly waiter: string;
  readonly sinceMs: number | undefined;
  /** The processes in the waiter's way, and the weight that each of them holds. */
  readonly blockers: ReadonlyMap<string, number>;
  /** The weight that the blockers may keep without blocking the waiter. 0 except for semaphores. */
  readonly slack: number;
}

type Arcs = Map<string, string[]>;

/**
 * Returns a function that gives the number of the cycle that contains the edge from a wait to one of
 * its blockers, or undefined if there is none. Cycles that share a process have the same number.
 */
export function findCycles(
  waits: readonly ProcessWait[],
): (wait: ProcessWait, blocker: string) => number | undefined {
  const stuck = new Set(reduce(waits.filter(({ sinceMs = 0 }) => sinceMs >= STUCK_MS)));
  const [forward, backward]: [Arcs, Arcs] = [new Map(), new Map()];
  for (const { waiter, blockers } of stuck)
    for (const blocker of blockers.keys()) {
      addArc(forward, waiter, blocker);
      addArc(backward, blocker, waiter);
    }
  // The strongly connected component of a process is what it reaches in both directions.
  const components = new Map<string, number>();
  for (const start of backward.keys()) {
    if (components.has(start)) continue;
    const [number, behind] = [components.size, reach(backward, start)];
    for (const each of reach(forward, start)) if (behind.has(each)) components.set(each, number);
  }
  return (wait, blocker) => {
    const number = components.get(blocker);
    const isInside = blocker !== wait.waiter && components.get(wait.waiter) === number;
    return isInside && stuck.has(wait) ? number : undefined;
  };
}

/** Removes each wait that ends once the processes without a wait have released. Returns the rest. */
function reduce(waits: readonly ProcessWait[]): readonly ProcessWait[] {
  for (let left = waits; ;) {
    const blocked = new Set(left.map(({ waiter }) => waiter));
    const next = left.filter(({ waiter, blockers, slack }) => {
      let kept = 0;
      for (const [who, weight] of blockers) if (who !== waiter && blocked.has(who)) kept += weight;
      return kept > slack;
    });
    if (next.length === left.length) return left;
    left = next;
  }
}

function addArc(arcs: Arcs, from: string, to: string): void {
  const known = arcs.get(from);
  if (known === undefined) arcs.set(from, [to]);
  else known.push(to);
}

/** Returns `start` and every process that a path from it reaches. */
function reach(arcs: Arcs, start: string): ReadonlySet<string> {
  const seen = new Set([start]);
  for (const each of seen) for (const next of arcs.get(each) ?? []) seen.add(next);
  return seen;
}
