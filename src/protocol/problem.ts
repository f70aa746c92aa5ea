/**
 * Errors as HTTP responses (RFC 9457).
 *
 * Invariants:
 * - I1 One table maps error codes to statuses. Only a bug has status 500.
 * - I2 A response never contains the message or stack of an unexpected error.
 */
import { type ErrorCode, type Failure, failure, QuorateError } from "../base/errors.ts";
import type { CommitmentLayer, OnCommitment } from "../contract/layer.ts";

export const STATUSES: Readonly<Record<ErrorCode, number>> = {
  INVALID: 400,
  DUPLICATE_KEY: 400,
  FUTURE_REVISION: 400,
  LEASE_TTL: 400,
  TOO_MANY_OPERATIONS: 400,
  TX_ELSEWHERE: 400,
  AUTH_REFUSED: 400,
  UNAUTHENTICATED: 401,
  AUTH_STALE: 401,
  PERMISSION_DENIED: 403,
  KEY_NOT_FOUND: 404,
  LEASE_NOT_FOUND: 404,
  CALLER_UNKNOWN: 409,
  CANCELLED: 409,
  CONTENTION: 409,
  DEADLOCK: 409,
  EXPIRED: 409,
  LAYOUT: 409,
  LEASE_EXISTS: 409,
  LOST: 409,
  REVOKED: 409,
  STALE_TOKEN: 409,
  COMPACTED: 410,
  MOVED: 410,
  TOO_LARGE: 413,
  OVERLOADED: 429,
  SLOW_CONSUMER: 429,
  BUG: 500,
  BACKEND_MISSING: 501,
  CONFIG: 501,
  GUARANTEE: 501,
  PROCEDURE_UNKNOWN: 501,
  PROTOCOL: 502,
  ABORTED: 503,
  ADDRESS_IN_USE: 503,
  CLOSED: 503,
  DAMAGED: 503,
  DATA_DIR_IN_USE: 503,
  DISK: 503,
  LEADER_CHANGED: 503,
  NOT_LEADER: 503,
  SHUTDOWN: 503,
  UNAVAILABLE: 503,
  TIMEOUT: 504,
  QUOTA: 507,
};

export const PROBLEM_TYPE = "application/problem+json";

/** Messages quote input, which can be as long as a request. */
const TEXT_MAX = 2_000;

/** Returns the body of an error response. */
export function problemOf(failed: Failure, status: number = STATUSES[failed.code]): object {
  const { what, object, ...rest } = failed;
  const [detail, named] = [what.slice(0, TEXT_MAX), object.slice(0, TEXT_MAX)];
  return { title: failed.code, status, detail, object: named, ...rest };
}

export function problemResponse(failed: Failure, status: number = STATUSES[failed.code]): Response {
  // With the scheme Basic, a browser would open its own dialog and then send the password by itself.
  const challenge = status === 401 && { "www-authenticate": "Bearer" };
  const headers = { ...HEADERS, ...challenge, "content-type": PROBLEM_TYPE };
  return new Response(JSON.stringify(problemOf(failed, status)), { status, headers });
}

/** The headers of every response. */
export const HEADERS: Readonly<Record<string, string>> = {
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

export const JSON_HEADERS: typeof HEADERS = { ...HEADERS, "content-type": "application/json" };

/** Removes the address of the backend from an error, because a caller need not know it. */
export function withoutAddress(failed: Failure, { keyspace }: CommitmentLayer): Failure {
  const hide = (text: string): string => text.replaceAll(keyspace.label, "the backend");
  return { ...failed, object: hide(failed.object), what: hide(failed.what) };
}

/** The details that tell a caller how to continue. They say nothing about the backend. */
const OF_THE_CALL = new Set(["added", "unknown", "retryAfterMs"]);
const LOG_PAUSE_MS = 60_000;

/** When a tenant's error was last logged. */
class TenantErrors {
  loggedAt = -Infinity;
}

/**
 * Returns an error as this caller may see it. A driver's message can contain an address in any
 * form, so tenants get a generic text for backend errors. The original is logged at most once a
 * minute.
 */
export function failureFor(
  { commitment, tenant }: OnCommitment & { readonly tenant?: object | undefined },
  error: unknown,
  logger: CommitmentLayer["logger"],
): Failure {
  const failed = failureOf(error, logger);
  const { keyspace, clock } = commitment;
  const shown = withoutAddress(failed, commitment);
  if (tenant === undefined || !isOfBackend(shown, keyspace.label)) return shown;
  const errors = commitment.state.of(TenantErrors);
  if (clock.monotonicMs() >= errors.loggedAt + LOG_PAUSE_MS) {
    errors.loggedAt = clock.monotonicMs();
    logger?.warn(`protocol: a tenant got ${new QuorateError(failed).message}`);
  }
  const { code, outcome, retry } = failed;
  const told = Object.entries(failed.details ?? {}).filter(([name]) => OF_THE_CALL.has(name));
  const remedy = "If this lasts, ask the operator to read the server's log.";
  return {
    code,
    outcome,
    retry,
    object: "the backend",
    what: "could not serve the request",
    remedy,
    ...(told.length > 0 && { details: Object.fromEntries(told) }),
  };
}

function isOfBackend(failed: Failure, label: string): boolean {
  const { code, object, what } = failed;
  const hosts = label.match(/[^\s/,@]+:\d+/g) ?? [];
  if ([label, ...hosts].some((address) => JSON.stringify(failed).includes(address))) return true;
  if (/^(this tenant$|Idempotency-Key )/.test(object) || what === "the server stops") return false;
  if (STATUSES[code] === 401) return object !== "request";
  return STATUSES[code] >= 500 || code === "MOVED";
}

/** Converts a thrown value. Logs an unexpected error, and hides it from the caller (I2). */
export function failureOf(error: unknown, logger: CommitmentLayer["logger"]): Failure {
  if (QuorateError.is(error)) return error.failure;
  logger?.warn(`a request failed: ${error instanceof Error ? error.stack : String(error)}`);
  return failure("BUG", {
    object: "request",
    what: "failed with an unexpected error, which is in the server's log",
    remedy: "Read the state before you repeat the request.",
  });
}
