/** The errors that every backend gives about its connection. */
import { fail, QuorateError } from "../base/errors.ts";

/**
 * Formats `cause` as a suffix for a timeout message. Returns "" unless `cause` is a `QuorateError`.
 */
export function causeSuffix(cause: unknown): string {
  return QuorateError.is(cause) ? `; ${cause.object} ${cause.failure.what}` : "";
}

/** Returns the error for a call or watch on a connection to `label` that has been closed. */
export function closedError(label: string): QuorateError {
  const remedy = "Connect again, or close it later.";
  return fail("CLOSED", { object: label, what: "this connection has been closed", remedy });
}

/** Returns the error for an aborted attempt to connect to `label`. */
export function connectAbortedError(label: string, reason: unknown): QuorateError {
  const what = "connecting was aborted";
  const remedy = "Nothing happened.";
  return fail("ABORTED", { object: label, what, remedy, outcome: "definite" }, reason);
}
