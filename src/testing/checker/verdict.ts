/**
 * The result types of a check.
 *
 * Invariants:
 * - I1 Callers treat `unknown` as a failed check.
 * - I2 An invalid verdict has at least one violation, which names the rule and the conflicting
 *   operations.
 */
import type { Operation } from "./history/history.ts";

export const CHECKS = [
  "keyspace",
  "register",
  "lock",
  "resource",
  "watch",
  "lease",
  "state",
] as const;
export type CheckName = (typeof CHECKS)[number];
export type Result = "valid" | "invalid" | "unknown";

export interface Violation {
  /** Id of the rule in docs/internals/spec/history.md. */
  readonly rule: string;
  /** A description of the violation, as a sentence without a full stop. */
  readonly what: string;
  /** The index of the event that reveals the violation. */
  readonly place: number;
  /** The ids of the operations involved, starting with the offending operation. */
  readonly operations: readonly number[];
  /** The name of the watch involved, if any. */
  readonly watch?: string | undefined;
}

export interface Verdict {
  readonly check: CheckName;
  readonly result: Result;
  /** Statistics by name, such as the number of operations checked. */
  readonly counts: Readonly<Record<string, number>>;
  readonly violations: readonly Violation[];
}

/** Maximum violations reported per check. The first few are enough to diagnose a bug. */
const VIOLATIONS_MAX = 20;

/** Collects violations. Any violation makes the verdict invalid. */
export class Findings {
  readonly #violations: Violation[] = [];

  get any(): boolean {
    return this.#violations.length > 0;
  }

  add(violation: Violation): void {
    if (this.#violations.length < VIOLATIONS_MAX) this.#violations.push(violation);
  }

  verdict(check: CheckName, counts: Readonly<Record<string, number>>, unknown = false): Verdict {
    const violations = this.#violations.toSorted((a, b) => a.place - b.place);
    const result = violations.length > 0 ? "invalid" : unknown ? "unknown" : "valid";
    return { check, result, counts, violations };
  }
}

/** Formats an operation for a message. */
export function formatOperation({ process, id, call }: Operation): string {
  return `${call.kind} ${id} of ${process}`;
}
