/**
 * Interrupts a procedure that reads data which is not available yet. Even if the procedure catches
 * the exception, the evaluator discards the result and the writes of that attempt.
 */

/**
 * Thrown by a read whose data must be fetched first. It is used for control flow and never leaves
 * the evaluator.
 */
export class Suspension extends Error {
  override readonly name = "Suspension";
  constructor() {
    super("the data for this read must be fetched first: do not catch this exception");
  }
}
