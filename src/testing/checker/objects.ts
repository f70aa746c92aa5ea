/**
 * Checks linearizability one object at a time. A history is linearizable if and only if each
 * object's history is.
 *
 * Invariants:
 * - I1 The searches take turns with growing step budgets, so a slow search cannot hide an obvious
 *   violation in another object.
 * - I2 The total number of steps is limited. If a search is unfinished at the limit, the result is
 *   unknown.
 *
 * Source: Herlihy and Wing (1990), theorem 1 (locality); Horn and Kroening, "Faster Linearizability
 * Checking via P-Compositionality" (2015).
 */
import type { Operation } from "./history/history.ts";
import { Linearization, type SequentialModel, type Stuck } from "./linearize.ts";

export interface ObjectsVerdict {
  readonly result: "valid" | "invalid" | "unknown";
  readonly objects: number;
  readonly steps: number;
  /** Set if the result is `invalid`. */
  readonly stuck?: Stuck | undefined;
  /** The names of the objects whose search did not finish. */
  readonly undecided: readonly string[];
}

const SHARE_MIN = 10_000;

/** Checks the operations of each object against `model`. */
export function checkObjects(
  operations: readonly Operation[],
  nameOf: (operation: Operation) => string,
  model: SequentialModel,
  stepsMax: number,
): ObjectsVerdict {
  const searches = new Map<string, Linearization>();
  for (const [name, own] of groupByObject(operations, nameOf))
    searches.set(name, new Linearization(model, own));
  const objects = searches.size;
  let steps = 0;
  for (let share = SHARE_MIN; searches.size > 0 && steps < stepsMax; share *= 2) {
    for (const [name, search] of searches) {
      steps += search.run(Math.min(share, stepsMax - steps));
      if (search.result === "invalid")
        return { result: "invalid", objects, steps, stuck: search.stuck, undecided: [] };
      if (search.result === "valid") searches.delete(name);
      if (steps >= stepsMax) break;
    }
  }
  const undecided = [...searches.keys()];
  return { result: undecided.length === 0 ? "valid" : "unknown", objects, steps, undecided };
}

function groupByObject(
  operations: readonly Operation[],
  nameOf: (operation: Operation) => string,
): ReadonlyMap<string, readonly Operation[]> {
  const groups = new Map<string, Operation[]>();
  for (const operation of operations) {
    if (operation.outcome.kind === "definite") continue;
    const name = nameOf(operation);
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [operation]);
    else group.push(operation);
  }
  return groups;
}
