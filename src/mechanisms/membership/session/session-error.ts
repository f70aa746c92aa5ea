/** Ends a session when a call, rather than the heartbeat, discovers that the lease is gone. */
import { QuorateError } from "../../../base/errors.ts";
import type { Session } from "../../../contract/layer.ts";

/**
 * Translates the error of a call that used the session's lease. For LEASE_NOT_FOUND, ends the
 * session and returns its abort reason, which is EXPIRED unless the session had already ended.
 * Returns other errors unchanged.
 */
export function toSessionError(session: Session, error: unknown): unknown {
  if (!QuorateError.is(error, "LEASE_NOT_FOUND")) return error;
  session.markExpired();
  return session.signal.reason;
}
