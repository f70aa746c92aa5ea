/** Checks a history that a program has recorded, as `quorate check` does for a file. */
import { check } from "./checker/check.ts";
import { historyOf } from "./checker/history/builder.ts";
import type { HistoryEvent } from "./checker/history/history.ts";

export interface CheckedHistory {
  /** `unknown` means that the search reached its limit. Treat it as a failure. */
  readonly result: "valid" | "invalid" | "unknown";
  /** One sentence for each of the first violations. */
  readonly violations: readonly string[];
}

/**
 * Checks `events`, which are in the order of their time. For example, reads and writes must be
 * linearizable for each key. An operation that has not returned may have taken effect. Throws
 * INVALID if the events are inconsistent, or if there is nothing to check.
 */
export function checkHistory(events: Iterable<HistoryEvent>): CheckedHistory {
  const { result, verdicts } = check(historyOf(events));
  const violations = verdicts.flatMap((each) => each.violations.map(({ what }) => what));
  return { result, violations };
}
