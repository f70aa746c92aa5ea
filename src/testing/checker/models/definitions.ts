/**
 * The consistency models: the checker of each, and the histories to which it applies.
 *
 * Invariant: a checker gets only operations that have steps, from a history to which it applies.
 */
import type { Operation } from "../history/history.ts";
import { checkRegisters } from "../register.ts";
import { formatOperation, type Model } from "../verdict.ts";
import { checkCausal, checkReadYourWrites } from "./causal.ts";
import { checkEventual, findIncomparable } from "./eventual.ts";
import { findOrder, type Keeping } from "./order.ts";
import { type Checker, formatPair, isAnswered, pairOf, stepsOf } from "./steps.ts";

export interface Definition {
  readonly rule: string;
  readonly checker: Checker;
  /** Says why the model does not apply. `all` also has the operations without steps. */
  whyNot(operations: readonly Operation[], all: readonly Operation[]): string | undefined;
  /** The models that this one implies. A violation of one of them violates this one too. */
  readonly implies: readonly Model[];
  readonly inRealTime?: boolean;
}

export const DEFINITIONS: Readonly<Record<Model, Definition>> = {
  linearizable: {
    rule: "HIST-LINEAR",
    checker: (operations, stepsMax) =>
      (operations.some(isTransaction) ? ordered("real time") : byKey)(operations, stepsMax),
    whyNot: () => undefined,
    implies: ["sequential", "serializable"],
    inRealTime: true,
  },
  sequential: {
    rule: "HIST-SEQUENTIAL",
    checker: ordered("process order"),
    whyNot: findOverlap,
    implies: ["causal", "serializable"],
  },
  causal: {
    rule: "HIST-CAUSAL",
    checker: checkCausal,
    whyNot: (operations) => findAmbiguity(operations) ?? findOverlap(operations),
    implies: ["read-your-writes"],
  },
  "read-your-writes": {
    rule: "HIST-OWN-WRITES",
    checker: checkReadYourWrites,
    whyNot: (operations) => findAmbiguity(operations) ?? findOverlap(operations),
    implies: [],
  },
  serializable: {
    rule: "HIST-SERIAL",
    checker: ordered("nothing"),
    whyNot: (operations) => (operations.some(isTransaction) ? undefined : "no transactions"),
    implies: [],
  },
  eventual: {
    rule: "HIST-EVENTUAL",
    checker: checkEventual,
    whyNot: (_, all) => findIncomparable(all),
    implies: [],
  },
};

function isTransaction({ call }: Operation): boolean {
  return call.kind === "transact";
}

function ordered(keeping: Keeping): Checker {
  const kept = keeping === "nothing" ? "" : ` that keeps ${keeping}`;
  const what = `no order of these operations${kept} explains all their results`;
  return (operations, stepsMax) => ({ ...findOrder(operations, keeping, stepsMax), what });
}

/** Without transactions, linearizability can be checked for each key alone, which is much faster. */
function byKey(...[operations, stepsMax]: Parameters<Checker>): ReturnType<Checker> {
  const verdict = checkRegisters({ operations }, stepsMax);
  const [violation] = verdict?.violations ?? [];
  return {
    result: verdict?.result ?? "valid",
    steps: verdict?.counts["steps"] ?? 0,
    what: violation?.what,
    culprit: violation && operations.find(({ id }) => id === violation.operations[0]),
  };
}

/** Describes the first overlap in a process. Calls without a result overlap no later one. */
function findOverlap(operations: readonly Operation[]): string | undefined {
  const last = new Map<string, Operation>();
  for (const operation of operations) {
    const before = last.get(operation.process);
    if (before !== undefined && before.returned > operation.invoked)
      return `${formatOperation(operation)} overlaps ${formatOperation(before)}; a process must do one thing at a time`;
    if (isAnswered(operation)) last.set(operation.process, operation);
  }
  return undefined;
}

/** Returns the reason, if a read's value does not identify exactly one write. */
function findAmbiguity(operations: readonly Operation[]): string | undefined {
  const written = new Set<string>();
  for (const operation of operations) {
    const { kind } = operation.call;
    if (kind !== "read" && kind !== "write")
      return `${formatOperation(operation)} is not a plain read or write`;
    for (const step of kind === "write" ? stepsOf(operation) : []) {
      if (step.value === null)
        return `written values must be unique and not null, but ${formatOperation(operation)} deletes ${step.key}`;
      if (written.has(pairOf(step)))
        return `written values must be unique, but ${formatOperation(operation)} repeats ${formatPair(step)}`;
      written.add(pairOf(step));
    }
  }
  return undefined;
}
