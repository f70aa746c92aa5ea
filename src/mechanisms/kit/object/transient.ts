/** Classifies errors for callers that retry idempotent steps. */
import { QuorateError } from "../../../base/errors.ts";

/**
 * Reports whether a retry may succeed. This includes CALLER_UNKNOWN: after a long outage the
 * backend can no longer deduplicate the request, but an idempotent step is safe to repeat.
 */
export function isTransient(error: unknown): boolean {
  return QuorateError.is(error) && (error.retry !== "never" || error.code === "CALLER_UNKNOWN");
}
