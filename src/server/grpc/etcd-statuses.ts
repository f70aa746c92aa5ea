/**
 * Maps errors to etcd's gRPC statuses. Codes and messages must match etcd's exactly, because
 * clients compare them.
 *
 * Source: etcd `api/v3rpc/rpctypes/error.go` (3.4 to 3.6).
 */
import { QuorateError, type ErrorCode, type Failure } from "../../base/errors.ts";
import { Malformed } from "../../base/codec.ts";
import { GRPC, RpcStatus } from "./status.ts";

type StatusEntry = readonly [code: number, text: string];

const NO_LEADER: StatusEntry = [GRPC.unavailable, "etcdserver: no leader"];
const BY_CODE: Partial<Record<ErrorCode, StatusEntry>> = {
  COMPACTED: [GRPC.outOfRange, "etcdserver: mvcc: required revision has been compacted"],
  FUTURE_REVISION: [GRPC.outOfRange, "etcdserver: mvcc: required revision is a future revision"],
  QUOTA: [GRPC.resourceExhausted, "etcdserver: mvcc: database space exceeded"],
  TOO_LARGE: [GRPC.invalidArgument, "etcdserver: request is too large"],
  TOO_MANY_OPERATIONS: [GRPC.invalidArgument, "etcdserver: too many operations in txn request"],
  DUPLICATE_KEY: [GRPC.invalidArgument, "etcdserver: duplicate key given in txn request"],
  KEY_NOT_FOUND: [GRPC.invalidArgument, "etcdserver: key not found"],
  LEASE_NOT_FOUND: [GRPC.notFound, "etcdserver: requested lease not found"],
  LEASE_EXISTS: [GRPC.failedPrecondition, "etcdserver: lease already exists"],
  LEASE_TTL: [GRPC.outOfRange, "etcdserver: too large lease TTL"],
  OVERLOADED: [GRPC.resourceExhausted, "etcdserver: too many requests"],
  TIMEOUT: [GRPC.unavailable, "etcdserver: request timed out"],
  NOT_LEADER: NO_LEADER,
  LEADER_CHANGED: [GRPC.unavailable, "etcdserver: leader changed"],
  SHUTDOWN: [GRPC.unavailable, "etcdserver: server stopped"],
  CLOSED: [GRPC.unavailable, "etcdserver: server stopped"],
  DISK: [GRPC.unavailable, "etcdserver: server stopped"],
  DAMAGED: [GRPC.dataLoss, "etcdserver: corrupt cluster"],
  ABORTED: [GRPC.cancelled, "etcdserver: request canceled"],
  PERMISSION_DENIED: [GRPC.permissionDenied, "etcdserver: permission denied"],
  AUTH_STALE: [GRPC.invalidArgument, "etcdserver: revision of auth store is old"],
};

/** Errors that etcd does not have. Its clients retry none of these statuses. */
const OWN_CODES: Partial<Record<ErrorCode, number>> = {
  INVALID: GRPC.invalidArgument,
  MOVED: GRPC.failedPrecondition,
};

const NO_USER: StatusEntry = [GRPC.invalidArgument, "etcdserver: user name is empty"];
const BAD_TOKEN: StatusEntry = [GRPC.unauthenticated, "etcdserver: invalid auth token"];
const BAD_MANAGEMENT: StatusEntry = [GRPC.invalidArgument, "etcdserver: invalid auth management"];
const failedPrecondition = (what: string): StatusEntry => [
  GRPC.failedPrecondition,
  `etcdserver: ${what}`,
];
/** Statuses keyed by `details.reason`. These take precedence over `BY_CODE`. */
const BY_REASON: Readonly<Record<string, StatusEntry>> = {
  rootUserMissing: failedPrecondition("root user does not exist"),
  rootRoleMissing: failedPrecondition("root user does not have root role"),
  userExists: failedPrecondition("user name already exists"),
  userEmpty: NO_USER,
  userMissing: failedPrecondition("user name not found"),
  roleExists: failedPrecondition("role name already exists"),
  roleEmpty: [GRPC.invalidArgument, "etcdserver: role name is empty"],
  roleMissing: failedPrecondition("role name not found"),
  roleNotGranted: failedPrecondition("role is not granted to the user"),
  permissionNotGranted: failedPrecondition("permission is not granted to the role"),
  notEnabled: failedPrecondition("authentication is not enabled"),
  guarding: [
    GRPC.failedPrecondition,
    "quorate: authentication guards an address that other machines can reach",
  ],
  rootProtected: BAD_MANAGEMENT,
  rangeInvalid: BAD_MANAGEMENT,
  noUser: NO_USER,
  badToken: BAD_TOKEN,
  changed: BAD_TOKEN,
  memberNotFound: [GRPC.notFound, "etcdserver: member not found"],
  // etcd's error table lists FAILED_PRECONDITION, but its servers return UNKNOWN.
  notEnoughStarted: [
    GRPC.unknown,
    "etcdserver: re-configuration failed due to not enough started members",
  ],
  unhealthy: [GRPC.unavailable, "etcdserver: unhealthy cluster"],
  notLearner: failedPrecondition("can only promote a learner member"),
  badPeerUrls: [GRPC.invalidArgument, "etcdserver: given member URLs are invalid"],
  peerUrlExists: failedPrecondition("Peer URLs already exists"),
  oneMember: [GRPC.unimplemented, "quorate: this server is the only member of its cluster"],
  badTransferee: failedPrecondition("bad leader transferee"),
  badPassword: [
    GRPC.invalidArgument,
    "etcdserver: authentication failed, invalid user ID or password",
  ],
};

/** Errors that only the etcd API raises. */
export type EtcdErrorName =
  | "emptyKey"
  | "valueProvided"
  | "leaseProvided"
  | "keyNotFound"
  | "invalidSort"
  | "tooManyOperations"
  | "tooLarge"
  | "stopped"
  | "memberNotFound"
  | "learnerNotReady"
  | "tooManyLearners"
  | "noLeader"
  | "notLeader"
  | "notForLearners"
  | "wrongVersion"
  | "badTarget"
  | "noDowngrade"
  | "unknownMethod"
  | "noPermission"
  | "badManagement";
const BY_NAME: Readonly<Record<EtcdErrorName, StatusEntry>> = {
  emptyKey: [GRPC.invalidArgument, "etcdserver: key is not provided"],
  valueProvided: [GRPC.invalidArgument, "etcdserver: value is provided"],
  leaseProvided: [GRPC.invalidArgument, "etcdserver: lease is provided"],
  keyNotFound: [GRPC.invalidArgument, "etcdserver: key not found"],
  invalidSort: [GRPC.invalidArgument, "etcdserver: invalid sort option"],
  tooManyOperations: [GRPC.invalidArgument, "etcdserver: too many operations in txn request"],
  tooLarge: [GRPC.invalidArgument, "etcdserver: request is too large"],
  stopped: [GRPC.unavailable, "etcdserver: server stopped"],
  memberNotFound: [GRPC.notFound, "etcdserver: member not found"],
  learnerNotReady: failedPrecondition(
    "can only promote a learner member which is in sync with leader",
  ),
  tooManyLearners: failedPrecondition("too many learner members in cluster"),
  noLeader: NO_LEADER,
  notLeader: failedPrecondition("not leader"),
  notForLearners: failedPrecondition("rpc not supported for learner"),
  wrongVersion: [GRPC.invalidArgument, "etcdserver: wrong downgrade target version format"],
  badTarget: [GRPC.invalidArgument, "etcdserver: invalid downgrade target version"],
  noDowngrade: failedPrecondition("no inflight downgrade job"),
  unknownMethod: [GRPC.unknown, "etcdserver: unknown method"],
  noPermission: [GRPC.invalidArgument, "etcdserver: permission not given"],
  badManagement: BAD_MANAGEMENT,
};

export function etcdError(name: EtcdErrorName): RpcStatus {
  return new RpcStatus(...BY_NAME[name]);
}

/** Converts a Quorate error to the status that an etcd client expects. */
function toStatus(failure: Failure): RpcStatus {
  const known = BY_REASON[String(failure.details?.["reason"])] ?? BY_CODE[failure.code];
  if (known !== undefined) return new RpcStatus(...known);
  const code = OWN_CODES[failure.code] ?? GRPC.unknown;
  return new RpcStatus(code, `quorate: ${failure.code} ${failure.object} ${failure.what}`);
}

/** Returns the status for a call that threw `error`. */
export function statusOf(error: unknown): RpcStatus {
  if (error instanceof RpcStatus) return error;
  if (QuorateError.is(error)) return toStatus(error.failure);
  if (error instanceof Malformed)
    return new RpcStatus(GRPC.internal, `grpc: error unmarshalling request: ${error.message}`);
  return new RpcStatus(GRPC.unknown, error instanceof Error ? error.message : String(error));
}

/** The status of every call to a server that does not offer the etcd API. */
export const ETCD_API_OFF: RpcStatus = new RpcStatus(
  GRPC.unimplemented,
  "quorate: the etcd API is off; start the server with --etcd-api",
);
