/** A rule violation found during a run. */
export interface Violation {
  /**
   * The short name of the rule. The minimiser treats violations of the same rule as the same bug.
   */
  readonly rule: string;
  /** Virtual time since the simulation began, in ms. */
  readonly atMs: number;
  readonly text: string;
  readonly cause?: unknown;
}
