/**
 * Checks eventual consistency: the final reads of each key are equal.
 *
 * No finite history can show that replicas will never agree. The recorder therefore marks a read as
 * `final`, which claims that all faults have healed and that all writes have had time to spread.
 *
 * Source: Vogels, "Eventually Consistent" (2009).
 */
import type { Operation } from "../history/history.ts";
import { formatOperation } from "../verdict.ts";
import {
  addTo,
  changes,
  type Decision,
  formatPair,
  isAnswered,
  stepsOf,
  type Step,
} from "./steps.ts";

/** Returns the final reads by key, with or without a result. */
function finalReads(operations: readonly Operation[]): ReadonlyMap<string, readonly Operation[]> {
  const reads = new Map<string, Operation[]>();
  for (const each of operations)
    if (each.call.kind === "read" && each.call.final === true)
      addTo(reads, each.call.key ?? "", each);
  return reads;
}

/** Says why the final reads cannot be compared. `all` must include the reads that failed. */
export function findIncomparable(all: readonly Operation[]): string | undefined {
  const byKey = finalReads(all);
  if (byKey.size === 0) return "no read is marked as final";
  for (const reads of byKey.values()) {
    const answered = reads.filter(isAnswered);
    const processes = new Set(answered.map(({ process }) => process));
    const silent = reads.find(({ process }) => !processes.has(process));
    if (silent !== undefined) return `the final ${formatOperation(silent)} has no result`;
    if (answered.length === 1)
      return `${answered.map(formatOperation).join()} is the only final read of its key`;
  }
  const late = all.find((each) => {
    const end = isAnswered(each) ? each.returned : each.invoked;
    const isLate = ({ key }: Step): boolean => (byKey.get(key)?.[0]?.invoked ?? Infinity) < end;
    return stepsOf(each).filter(changes).some(isLate);
  });
  return late && `${formatOperation(late)} does not end before the final reads begin`;
}

export function checkEventual(operations: readonly Operation[]): Decision {
  const steps = operations.length;
  for (const reads of finalReads(operations).values()) {
    const results = reads.flatMap((read) => stepsOf(read).map((step) => ({ read, step })));
    const [first] = results;
    const other = results.find(({ step }) => step.value !== first?.step.value);
    if (first === undefined || other === undefined) continue;
    const [one, two] = [first, other].map(
      ({ read, step }) => `${formatOperation(read)} returned ${formatPair(step)}`,
    );
    const what = `the final reads differ: ${one}, and ${two}`;
    return { result: "invalid", steps, what, culprit: other.read };
  }
  return { result: "valid", steps };
}
