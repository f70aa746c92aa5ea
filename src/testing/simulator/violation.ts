/** A rule violation found during a run. */
export interface Violation {
  /**
   * The short name of the rule. The minimiser uses it to recognise the same bug (`failureKey`).
   */
  readonly rule: string;
  /** Virtual time since the simulation began, in ms. */
  readonly atMs: number;
  readonly text: string;
  readonly cause?: unknown;
}
