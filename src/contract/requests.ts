/**
 * The requests and responses of a keyspace. Embedded calls, the wire protocol and the replica all
 * use these types. Ranges, transactions and leases have the semantics of etcd v3. Extensions are
 * marked.
 *
 * Conventions:
 * - A range is [key, end). Without `end` it is the single key. With `OPEN_END` it is every key ≥
 *   `key`.
 * - Revisions are safe integers.
 * - Lease ids and caller ids are signed 64-bit bigints. 0n means none.
 * - Times are in ms.
 */
import type { Bytes } from "../base/bytes.ts";
import type { Failure } from "../base/errors.ts";
import type { AuthCommand, Permission } from "./auth.ts";
import type { MoveRequest, MoveResponse } from "./move.ts";

/** The `end` of a range without an upper bound. */
export const OPEN_END: Bytes = "\0" as Bytes;

/** One version of a key. */
export interface KeyValue {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  /** Starts at 1 when the key is created and increases with each put. */
  readonly version: number;
  readonly lease: bigint;
}

export type SortTarget = "key" | "version" | "create" | "mod" | "value";

export interface RangeRequest {
  readonly kind: "range";
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
  /** The revision to read. If omitted or ≤ 0, the current revision is read. */
  readonly revision?: number | undefined;
  /** The maximum number of keys to return. If omitted or 0, there is no limit. */
  readonly limit?: number | undefined;
  readonly sort?:
    | { readonly target: SortTarget; readonly order: "none" | "ascend" | "descend" }
    | undefined;
  readonly keysOnly?: boolean | undefined;
  readonly countOnly?: boolean | undefined;
  /**
   * Stops at the limit, so that a page costs only its size. `count` is then unspecified. This is an
   * extension to etcd's model.
   */
  readonly skipCount?: boolean | undefined;
  /**
   * PostgreSQL and Redis throw TOO_LARGE instead of loading far more bytes than this. Our own
   * server has its own bound.
   */
  readonly bytesMax?: number | undefined;
  /**
   * Ends a page in key order with the value that reaches this many bytes in total.
   * etcd cannot do that, so such a page uses a second connection there.
   */
  readonly pageBytes?: number | undefined;
  readonly minModRevision?: number | undefined;
  readonly maxModRevision?: number | undefined;
  readonly minCreateRevision?: number | undefined;
  readonly maxCreateRevision?: number | undefined;
  /**
   * A `serializable` read may return stale data from a lagging member. So may a `read-your-writes`
   * read, but nothing older than what its connection has written or seen. A backend may serve
   * either as `linearizable`, which is the default.
   */
  readonly consistency?: "linearizable" | "serializable" | "read-your-writes" | undefined;
}
export interface RangeResponse {
  /** The store's current revision, even if a past revision was read. */
  readonly revision: number;
  readonly kvs: readonly KeyValue[];
  /** True if `limit` truncated the result. */
  readonly more: boolean;
  /** The number of keys in the range, ignoring the limit and the filters. */
  readonly count: number;
}

export interface PutRequest {
  readonly kind: "put";
  readonly key: Bytes;
  readonly value: Bytes;
  readonly lease?: bigint | undefined;
  readonly prevKv?: boolean | undefined;
  readonly ignoreValue?: boolean | undefined;
  readonly ignoreLease?: boolean | undefined;
}
export interface PutResponse {
  readonly revision: number;
  readonly prevKv?: KeyValue | undefined;
}

export interface DeleteRangeRequest {
  readonly kind: "deleteRange";
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
  readonly prevKv?: boolean | undefined;
}
export interface DeleteRangeResponse {
  readonly revision: number;
  readonly deleted: number;
  readonly prevKvs: readonly KeyValue[];
}

/**
 * A condition of a transaction. With `end`, it must hold for every key in the range. The numeric
 * fields of a missing key compare as 0.
 */
export interface Compare {
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
  readonly result: "equal" | "greater" | "less" | "notEqual";
  readonly target:
    | { readonly kind: "version" | "create" | "mod"; readonly value: number }
    | { readonly kind: "lease"; readonly value: bigint }
    | { readonly kind: "value"; readonly value: Bytes };
}
export interface TxnRequest {
  readonly kind: "txn";
  readonly compare: readonly Compare[];
  readonly success: readonly TxnOperation[];
  readonly failure: readonly TxnOperation[];
}
export type TxnOperation = RangeRequest | PutRequest | DeleteRangeRequest | TxnRequest;
export interface TxnResponse {
  readonly revision: number;
  readonly succeeded: boolean;
  readonly responses: readonly TxnOperationResponse[];
}
export type TxnOperationResponse =
  | ({ readonly kind: "range" } & RangeResponse)
  | ({ readonly kind: "put" } & PutResponse)
  | ({ readonly kind: "deleteRange" } & DeleteRangeResponse)
  | ({ readonly kind: "txn" } & TxnResponse);

/** Runs a named procedure atomically. This is an extension to etcd's model. */
export interface RunRequest {
  readonly kind: "run";
  /** The procedure's name, in the form `mechanism/primitive/verb@version`. */
  readonly procedure: string;
  /** JSON text. */
  readonly args: Bytes;
  /** The namespace prefix for every key that the procedure uses. */
  readonly prefix?: Bytes | undefined;
}
export interface RunResponse {
  /**
   * The revision of the commit. If the procedure wrote nothing, this is the revision that it read.
   */
  readonly revision: number;
  /** JSON text, with `tx.commitRevision` filled in. */
  readonly result: Bytes;
}

export interface LeaseGrantRequest {
  readonly kind: "leaseGrant";
  /** Pass 0n to let the backend choose an id. */
  readonly id: bigint;
  readonly ttlMs: number;
}
export interface LeaseGrantResponse {
  readonly revision: number;
  readonly id: bigint;
  /** The granted TTL, which is at least the server's minimum. */
  readonly ttlMs: number;
}
export interface LeaseRevokeRequest {
  readonly kind: "leaseRevoke";
  readonly id: bigint;
}
export interface LeaseRevokeResponse {
  readonly revision: number;
}
export interface LeaseKeepAliveRequest {
  readonly kind: "leaseKeepAlive";
  readonly id: bigint;
}
export interface LeaseKeepAliveResponse {
  readonly revision: number;
  /** The time left after the renewal, or 0 if the lease does not exist. */
  readonly ttlMs: number;
}
export interface LeaseTimeToLiveRequest {
  readonly kind: "leaseTimeToLive";
  readonly id: bigint;
  readonly keys?: boolean | undefined;
}
export interface LeaseTimeToLiveResponse {
  readonly revision: number;
  /** The time left, or -1 if the lease does not exist. */
  readonly ttlMs: number;
  readonly grantedTtlMs: number;
  readonly keys: readonly Bytes[];
}
export interface LeasesRequest {
  readonly kind: "leases";
}
export interface LeasesResponse {
  readonly revision: number;
  readonly ids: readonly bigint[];
}

export interface CompactRequest {
  readonly kind: "compact";
  readonly revision: number;
  /** Delays the response until the old versions have been removed from memory. */
  readonly physical?: boolean | undefined;
}
export interface CompactResponse {
  readonly revision: number;
}

export type AlarmKind = "NOSPACE" | "CORRUPT" | "CLOCK";
export const ALARM_KINDS: readonly AlarmKind[] = ["NOSPACE", "CORRUPT", "CLOCK"];
export interface AlarmRequest {
  readonly kind: "alarm";
  readonly action: "get" | "activate" | "deactivate";
  readonly alarm?: AlarmKind | undefined;
}
export interface AlarmResponse {
  readonly revision: number;
  readonly alarms: readonly AlarmKind[];
}

export interface HashRequest {
  readonly kind: "hash";
  /** The revision to hash. Default: the current revision. */
  readonly revision?: number | undefined;
  /** Includes the current users and roles in the hash. */
  readonly withAuth?: boolean | undefined;
}
export interface HashResponse {
  readonly revision: number;
  readonly hash: number;
  readonly compactRevision: number;
}

/** The purposes of writes, in the order in which a store refuses them as it fills. */
export const PURPOSES = ["data", "work", "locks", "deadlines"] as const;

export interface StatusRequest {
  readonly kind: "status";
  /**
   * Asks only for the revisions, `time`, `tokenBase`, `quotaBytes` and `fullFor`. The rest can need
   * a visit to every key, or an administrator's permissions.
   */
  readonly isBrief?: boolean | undefined;
}
export interface StatusResponse {
  readonly revision: number;
  readonly compactRevision: number;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly leader: bigint;
  readonly term: number;
  readonly commitIndex: number;
  readonly version: string;
  readonly keys: number;
  readonly bytes: number;
  readonly quotaBytes: number;
  readonly leases: number;
  readonly watchers: number;
  readonly alarms: readonly AlarmKind[];
  /** On a full Quorate store or etcd: the last of `PURPOSES` that has next to no room. */
  readonly fullFor?: (typeof PURPOSES)[number] | undefined;
  /** The backend's current time, in ms since 1970. */
  readonly time: number;
  /** The names of the procedures that the backend can run. */
  readonly procedures: readonly string[];
  /**
   * The offset that is added to a revision to form a fencing token, or 0 if the store uses no
   * offset.
   */
  readonly tokenBase: number;
  /** On PostgreSQL and Redis: the client that commits the calls of all clients, if there is one. */
  readonly executor?: string | undefined;
}

/**
 * Registers a caller id, which the store uses to deduplicate retries. Callers are never created
 * implicitly. This is an extension to etcd's model.
 */
export interface CallerOpenRequest {
  readonly kind: "callerOpen";
  readonly id: bigint;
}
export interface CallerOpenResponse {
  readonly revision: number;
}
export interface CallerCloseRequest {
  readonly kind: "callerClose";
  readonly id: bigint;
}
export interface CallerCloseResponse {
  readonly revision: number;
}

/** Changes users, roles or permissions, or turns authentication on or off. */
export interface AuthRequest {
  readonly kind: "auth";
  readonly order: AuthCommand;
}
export interface AuthResponse {
  readonly revision: number;
  readonly authRevision: number;
}
/** Reads the authentication status, lists users or roles, or describes one user or role. */
export interface AuthShowRequest {
  readonly kind: "authShow";
  readonly of: "state" | "users" | "roles" | "user" | "role";
  /** The name of the user or role to describe. */
  readonly name?: string | undefined;
}
export interface AuthShowResponse {
  readonly revision: number;
  readonly authRevision: number;
  readonly enabled: boolean;
  /** Depending on the request: all user names, all role names, or the roles of one user. */
  readonly names: readonly string[];
  /** The permissions of the requested role. */
  readonly permissions: readonly Permission[];
}

/**
 * Requests that may change state. The leader evaluates them against its latest state and logs the
 * changes.
 */
export type Command =
  | PutRequest
  | DeleteRangeRequest
  | TxnRequest
  | RunRequest
  | LeaseGrantRequest
  | LeaseRevokeRequest
  | CallerOpenRequest
  | CallerCloseRequest
  | CompactRequest
  | AlarmRequest
  | AuthRequest
  | MoveRequest;
/** Requests that are served from committed state. */
export type Query =
  | RangeRequest
  | LeaseTimeToLiveRequest
  | LeasesRequest
  | LeaseKeepAliveRequest
  | HashRequest
  | StatusRequest
  | AuthShowRequest;
export type Request = Command | Query;

/** Maps each kind of request to its response type. */
export interface ResponseOf {
  range: RangeResponse;
  put: PutResponse;
  deleteRange: DeleteRangeResponse;
  txn: TxnResponse;
  run: RunResponse;
  leaseGrant: LeaseGrantResponse;
  leaseRevoke: LeaseRevokeResponse;
  leaseKeepAlive: LeaseKeepAliveResponse;
  leaseTimeToLive: LeaseTimeToLiveResponse;
  leases: LeasesResponse;
  compact: CompactResponse;
  alarm: AlarmResponse;
  hash: HashResponse;
  status: StatusResponse;
  callerOpen: CallerOpenResponse;
  callerClose: CallerCloseResponse;
  auth: AuthResponse;
  authShow: AuthShowResponse;
  move: MoveResponse;
}
export type Response = ResponseOf[Request["kind"]];

/**
 * Identifies a request, so that a retry does not apply it twice. Sequence numbers start at 1. The
 * store may discard the cached reply to any request numbered below `firstUnacked`.
 */
export interface CallerStamp {
  readonly id: bigint;
  readonly sequence: number;
  readonly firstUnacked: number;
}

/** Maximum number of unacknowledged commands per caller. */
export const CALLER_WINDOW_MAX = 4_096;

/** The reply to a request: a response or an error. */
export type Reply =
  | { readonly ok: true; readonly response: Response }
  | { readonly ok: false; readonly failure: Failure };

const READS: ReadonlySet<Request["kind"]> = new Set([
  "range",
  "hash",
  "status",
  "leases",
  "leaseTimeToLive",
  "authShow",
]);

/** Reports whether `request` may change the backend's state. */
export function changesState(request: Request): boolean {
  if (request.kind === "move") return request.step.kind !== "show" && request.step.kind !== "read";
  if (request.kind !== "txn") return !READS.has(request.kind);
  return [...request.success, ...request.failure].some(changesState);
}

/** Reports whether `request` is a read whose reply has keys and values. */
export function readsKeys(request: Request): boolean {
  return request.kind === "range" || (request.kind === "txn" && !changesState(request));
}
