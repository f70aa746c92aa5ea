/** The error for work that has returned after its hold was lost. */
import { fail, type QuorateError } from "../../../base/errors.ts";

export function lostDuringWork(loss: QuorateError, value: unknown): QuorateError {
  const { object, what } = loss.failure;
  const remedy =
    "Another holder may have run at the same time. Check what both have written. The result of the work is in error.value.";
  const error = fail(
    "LOST",
    { object, what: `was lost before the work returned: ${what}`, remedy, outcome: "indefinite" },
    loss,
  );
  // The value may be private or large, so logs leave it out.
  return Object.defineProperty(error, "value", { value });
}
