/**
 * Chooses the value of the label `name`. Names often contain ids, and each value of a label is a
 * time series of its own.
 *
 * Invariants:
 * - I1 A kind has at most 101 values in the lifetime of an instance, however many names come and go.
 * - I2 A name that has its own value keeps it.
 */
import type { DiagnosticSubject } from "../../contract/diagnostics.ts";

const NAMES_MAX = 50;
/** Objects in trouble may use this many further values, so that an alert can name them. */
const RESERVED = 50;
const LENGTH_MAX = 100;

export class NameLabels {
  readonly #byKind = new Map<string, Set<string>>();

  /** Returns `emails` for `emails`, `orders/*` for `orders/42`, and `(other)` if none is left. */
  of({ kind, name }: DiagnosticSubject, isInTrouble = false): string {
    const slash = name.indexOf("/", 1);
    const label = (slash < 0 ? name : `${name.slice(0, slash)}/*`).slice(0, LENGTH_MAX);
    let used = this.#byKind.get(kind);
    if (used === undefined) this.#byKind.set(kind, (used = new Set()));
    if (used.size < NAMES_MAX + (isInTrouble ? RESERVED : 0)) used.add(label);
    return used.has(label) ? label : "(other)";
  }
}
