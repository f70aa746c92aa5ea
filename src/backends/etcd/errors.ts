/**
 * Maps gRPC statuses from etcd to Quorate errors. Matches the message first, as etcd's own clients
 * do, and then the status code.
 *
 * Source: etcd `api/v3rpc/rpctypes/error.go`.
 */
import { fail, failure, type ErrorCode, type Failure } from "../../base/errors.ts";
import type { GrpcStatus } from "../../base/ports/grpc.ts";

const BY_MESSAGE: readonly (readonly [RegExp, ErrorCode, string])[] = [
  [/^quorate: MOVED/, "MOVED", "Connect to the new store once the move has ended."],
  [/has been compacted/, "COMPACTED", "Read at a newer revision."],
  [/future revision/, "FUTURE_REVISION", "Read at a revision that exists."],
  [/requested lease not found/, "LEASE_NOT_FOUND", "Grant a lease and use its id."],
  [/lease already exists/, "LEASE_EXISTS", "Use another id, or 0 to let etcd choose one."],
  [/too large lease TTL/, "LEASE_TTL", "Request a shorter TTL."],
  [
    /database space exceeded/,
    "QUOTA",
    "Run etcdctl compact, defrag and alarm disarm. Start etcd with --auto-compaction-retention.",
  ],
  [/the etcd API is off/, "CONFIG", "Or connect to this Quorate server with quorate://."],
  [/etcdserver: too many requests/, "OVERLOADED", "Send fewer requests at a time."],
  [/request is too large|larger than max/, "TOO_LARGE", "Send less at once."],
  [
    /too many operations/,
    "TOO_MANY_OPERATIONS",
    "Split the transaction, or raise etcd's --max-txn-ops.",
  ],
  [/duplicate key given/, "DUPLICATE_KEY", "Change each key once in a transaction."],
  [
    /etcdserver: key not found/,
    "KEY_NOT_FOUND",
    "Create the key before you use ignoreValue or ignoreLease.",
  ],
];

const BY_CODE: Readonly<Record<number, ErrorCode>> = {
  1: "UNAVAILABLE",
  3: "INVALID",
  4: "TIMEOUT",
  5: "INVALID",
  7: "CONFIG",
  8: "OVERLOADED",
  9: "INVALID",
  11: "INVALID",
  12: "GUARANTEE",
  14: "UNAVAILABLE",
  16: "CONFIG",
};

/**
 * CANCELLED and RESOURCE_EXHAUSTED. A stream reset also produces these codes, so the outcome of the
 * request is unknown.
 */
const RESET_CODES: ReadonlySet<number> = new Set([1, 8]);

/** How the messages of etcd and of a Quorate server begin. */
const FROM_SERVER = /^(etcdserver|auth|quorate): /;
/** The reply was too large for a proxy, so the request has run. */
const REPLY_TOO_LARGE = /trying to send message larger than max/;

/** The gRPC status of a member that cannot be reached, or cannot serve. */
export const UNAVAILABLE = 14;

const REMEDY: Partial<Record<ErrorCode, string>> = {
  UNAVAILABLE: "Check that etcd is running at this address and has a leader.",
  CONFIG: "Check the etcd user name, password and permissions.",
  TIMEOUT: "Check whether the operation took effect before you retry it.",
};

/**
 * Converts a gRPC status to an error about `object`. The error is definite if the request was never
 * sent.
 */
export function failureOf(status: GrpcStatus, object: string): Failure {
  const matched = BY_MESSAGE.find(([pattern]) => pattern.test(status.message));
  const code = matched?.[1] ?? codeOf(status);
  const remedy = matched?.[2] ?? REMEDY[code] ?? "Correct the request.";
  const isLost =
    matched === undefined ? RESET_CODES.has(status.code) : REPLY_TOO_LARGE.test(status.message);
  // If etcd finds the quota exceeded only while it applies a write, it performs the write and still
  // reports the error. Source: `quotaApplierV3` in etcd.
  const mayHaveRun = isLost || code === "QUOTA";
  const outcome = status.unsent ? "definite" : mayHaveRun ? "indefinite" : undefined;
  return failure(code, { object, what: `failed: ${status.message}`, remedy, outcome });
}

/**
 * A proxy can pass a request on, and then fail with any status. So a request counts as invalid
 * only if the server says so. The codes for missing credentials or methods come before any work.
 */
function codeOf({ code, message }: GrpcStatus): ErrorCode {
  const named = BY_CODE[code] ?? "UNAVAILABLE";
  return named === "INVALID" && !FROM_SERVER.test(message) ? "UNAVAILABLE" : named;
}

/** Runs the decoder `read` and returns its result. Throws PROTOCOL if decoding fails. */
export function decodeReply<T>(object: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    const what = `received a reply that is not a valid etcd message (${(error as Error).message})`;
    const remedy = "Check that the address belongs to etcd and that no proxy alters its replies.";
    throw fail("PROTOCOL", { object, what, remedy }, error);
  }
}
