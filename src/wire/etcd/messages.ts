/**
 * The key-value, lease and watch messages of the etcd v3 API. Field names (in camel case) and
 * numbers follow `api/etcdserverpb/rpc.proto`, `mvccpb/kv.proto` and `v3lockpb`.
 *
 * Revisions, counts and TTLs are numbers, and decoding throws `Malformed` beyond 2^53. Lease,
 * member and cluster ids are bigints.
 */
import type { Message } from "../protobuf.ts";
import * as pb from "../protobuf.ts";

export const Header = pb.message({
  // These ids are the same in every response, so their encoding is cached.
  clusterId: pb.memoized(pb.big64(1)),
  memberId: pb.memoized(pb.big64(2)),
  revision: pb.int64(3),
  raftTerm: pb.int64(4),
});
export type Header = pb.Decoded<typeof Header>;

export const header: pb.Field<Header | undefined> = pb.memoized(pb.nested(1, () => Header));
/** The base type of all responses. */
export const HeaderOnly = pb.message({ header });
export type WithHeader = pb.Decoded<typeof HeaderOnly>;

export const KeyValue = pb.message({
  key: pb.bytes(1),
  createRevision: pb.int64(2),
  modRevision: pb.int64(3),
  version: pb.int64(4),
  value: pb.bytes(5),
  lease: pb.big64(6),
});
export type KeyValue = pb.Decoded<typeof KeyValue>;

/** `type`: 0 put, 1 delete. */
export const Event = pb.message({
  type: pb.int32(1),
  kv: pb.nested(2, () => KeyValue),
  prevKv: pb.nested(3, () => KeyValue),
});
export type Event = pb.Decoded<typeof Event>;

/**
 * Enum values:
 * - `sortOrder`: 0 none, 1 ascend, 2 descend.
 * - `sortTarget`: 0 key, 1 version, 2 create, 3 mod, 4 value.
 */
export const RangeRequest = pb.message({
  key: pb.bytes(1),
  rangeEnd: pb.bytes(2),
  limit: pb.int64(3),
  revision: pb.int64(4),
  sortOrder: pb.int32(5),
  sortTarget: pb.int32(6),
  serializable: pb.bool(7),
  keysOnly: pb.bool(8),
  countOnly: pb.bool(9),
  minModRevision: pb.int64(10),
  maxModRevision: pb.int64(11),
  minCreateRevision: pb.int64(12),
  maxCreateRevision: pb.int64(13),
});
export type RangeRequest = pb.Decoded<typeof RangeRequest>;

export const RangeResponse = pb.message({
  header,
  kvs: pb.list(2, () => KeyValue),
  more: pb.bool(3),
  count: pb.int64(4),
});
export type RangeResponse = pb.Decoded<typeof RangeResponse>;

export const PutRequest = pb.message({
  key: pb.bytes(1),
  value: pb.bytes(2),
  lease: pb.big64(3),
  prevKv: pb.bool(4),
  ignoreValue: pb.bool(5),
  ignoreLease: pb.bool(6),
});
export type PutRequest = pb.Decoded<typeof PutRequest>;

export const PutResponse = pb.message({
  header,
  prevKv: pb.nested(2, () => KeyValue),
});
export type PutResponse = pb.Decoded<typeof PutResponse>;

export const DeleteRangeRequest = pb.message({
  key: pb.bytes(1),
  rangeEnd: pb.bytes(2),
  prevKv: pb.bool(3),
});
export type DeleteRangeRequest = pb.Decoded<typeof DeleteRangeRequest>;

export const DeleteRangeResponse = pb.message({
  header,
  deleted: pb.int64(2),
  prevKvs: pb.list(3, () => KeyValue),
});
export type DeleteRangeResponse = pb.Decoded<typeof DeleteRangeResponse>;

/**
 * A transaction condition. The operand is in the field that `target` selects.
 * - `result`: 0 equal, 1 greater, 2 less, 3 not equal.
 * - `target`: 0 version, 1 create, 2 mod, 3 value, 4 lease.
 */
export const Compare = pb.message({
  result: pb.int32(1),
  target: pb.int32(2),
  key: pb.bytes(3),
  version: pb.present(pb.int64(4)),
  createRevision: pb.present(pb.int64(5)),
  modRevision: pb.present(pb.int64(6)),
  value: pb.present(pb.bytes(7)),
  lease: pb.present(pb.big64(8)),
  rangeEnd: pb.bytes(64),
});
export type Compare = pb.Decoded<typeof Compare>;

export interface RequestOp {
  readonly range: RangeRequest | undefined;
  readonly put: PutRequest | undefined;
  readonly deleteRange: DeleteRangeRequest | undefined;
  readonly txn: TxnRequest | undefined;
}
export const RequestOp: Message<RequestOp> = pb.message<RequestOp>({
  range: pb.nested(1, () => RangeRequest),
  put: pb.nested(2, () => PutRequest),
  deleteRange: pb.nested(3, () => DeleteRangeRequest),
  txn: pb.nested(4, () => TxnRequest),
});

export interface TxnRequest {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
}
export const TxnRequest: Message<TxnRequest> = pb.message<TxnRequest>({
  compare: pb.list(1, () => Compare),
  success: pb.list(2, () => RequestOp),
  failure: pb.list(3, () => RequestOp),
});

export interface ResponseOp {
  readonly range: RangeResponse | undefined;
  readonly put: PutResponse | undefined;
  readonly deleteRange: DeleteRangeResponse | undefined;
  readonly txn: TxnResponse | undefined;
}
export const ResponseOp: Message<ResponseOp> = pb.message<ResponseOp>({
  range: pb.nested(1, () => RangeResponse),
  put: pb.nested(2, () => PutResponse),
  deleteRange: pb.nested(3, () => DeleteRangeResponse),
  txn: pb.nested(4, () => TxnResponse),
});

export interface TxnResponse extends WithHeader {
  readonly succeeded: boolean;
  readonly responses: readonly ResponseOp[];
}
export const TxnResponse: Message<TxnResponse> = pb.message<TxnResponse>({
  header,
  succeeded: pb.bool(2),
  responses: pb.list(3, () => ResponseOp),
});

export const CompactionRequest = pb.message({
  revision: pb.int64(1),
  physical: pb.bool(2),
});
export type CompactionRequest = pb.Decoded<typeof CompactionRequest>;

/** `filters`: 0 no puts, 1 no deletes. */
export const WatchCreateRequest = pb.message({
  key: pb.bytes(1),
  rangeEnd: pb.bytes(2),
  startRevision: pb.int64(3),
  progressNotify: pb.bool(4),
  filters: pb.enums(5),
  prevKv: pb.bool(6),
  watchId: pb.int64(7),
  fragment: pb.bool(8),
});
export type WatchCreateRequest = pb.Decoded<typeof WatchCreateRequest>;

export const WatchCancelRequest = pb.message({
  watchId: pb.int64(1),
});
export type WatchCancelRequest = pb.Decoded<typeof WatchCancelRequest>;
export type WatchProgressRequest = Readonly<Record<never, never>>;
export const WatchProgressRequest = pb.message<WatchProgressRequest>({});

export const WatchRequest = pb.message({
  create: pb.nested(1, () => WatchCreateRequest),
  cancel: pb.nested(2, () => WatchCancelRequest),
  progress: pb.nested(3, () => WatchProgressRequest),
});
export type WatchRequest = pb.Decoded<typeof WatchRequest>;

export const WatchResponse = pb.message({
  header,
  watchId: pb.int64(2),
  created: pb.bool(3),
  canceled: pb.bool(4),
  compactRevision: pb.int64(5),
  cancelReason: pb.string(6),
  fragment: pb.bool(7),
  // The same events go to many watches, so their encoding is cached.
  events: pb.memoized(pb.list(11, () => Event)),
});
export type WatchResponse = pb.Decoded<typeof WatchResponse>;

/** `ttl` is in seconds. */
export const LeaseGrantRequest = pb.message({
  ttl: pb.int64(1),
  id: pb.big64(2),
});
export type LeaseGrantRequest = pb.Decoded<typeof LeaseGrantRequest>;
export const LeaseGrantResponse = pb.message({
  header,
  id: pb.big64(2),
  ttl: pb.int64(3),
  error: pb.string(4),
});
export type LeaseGrantResponse = pb.Decoded<typeof LeaseGrantResponse>;

export const LeaseId = pb.message({ id: pb.big64(1) });
export type LeaseId = pb.Decoded<typeof LeaseId>;

export const LeaseKeepAliveResponse = pb.message({ header, id: pb.big64(2), ttl: pb.int64(3) });
export type LeaseKeepAliveResponse = pb.Decoded<typeof LeaseKeepAliveResponse>;

export const LeaseTimeToLiveRequest = pb.message({ id: pb.big64(1), keys: pb.bool(2) });
export type LeaseTimeToLiveRequest = pb.Decoded<typeof LeaseTimeToLiveRequest>;
export const LeaseTimeToLiveResponse = pb.message({
  header,
  id: pb.big64(2),
  ttl: pb.int64(3),
  grantedTtl: pb.int64(4),
  keys: pb.byteStrings(5),
});
export type LeaseTimeToLiveResponse = pb.Decoded<typeof LeaseTimeToLiveResponse>;

export const LeaseLeasesResponse = pb.message({
  header,
  leases: pb.list(2, () => LeaseId),
});
export type LeaseLeasesResponse = pb.Decoded<typeof LeaseLeasesResponse>;

/**
 * Enum values:
 * - `action`: 0 get, 1 activate, 2 deactivate.
 * - `alarm`: 0 none, 1 NOSPACE, 2 CORRUPT.
 */
export const AlarmRequest = pb.message({
  action: pb.int32(1),
  memberId: pb.big64(2),
  alarm: pb.int32(3),
});
export type AlarmRequest = pb.Decoded<typeof AlarmRequest>;
export const AlarmMember = pb.message({
  memberId: pb.big64(1),
  alarm: pb.int32(2),
});
export type AlarmMember = pb.Decoded<typeof AlarmMember>;
export const AlarmResponse = pb.message({
  header,
  alarms: pb.list(2, () => AlarmMember),
});
export type AlarmResponse = pb.Decoded<typeof AlarmResponse>;

export const StatusResponse = pb.message({
  header,
  version: pb.string(2),
  dbSize: pb.int64(3),
  leader: pb.big64(4),
  raftIndex: pb.int64(5),
  raftTerm: pb.int64(6),
  raftAppliedIndex: pb.int64(7),
  errors: pb.strings(8),
  dbSizeInUse: pb.int64(9),
  isLearner: pb.bool(10),
});
export type StatusResponse = pb.Decoded<typeof StatusResponse>;

export const HashKvRequest = pb.message({
  revision: pb.int64(1),
});
export const HashKvResponse = pb.message({
  header,
  hash: pb.int32(2),
  compactRevision: pb.int64(3),
});
export type HashKvResponse = pb.Decoded<typeof HashKvResponse>;

/** A request without fields. */
export type Empty = Readonly<Record<never, never>>;
export const Empty = pb.message<Empty>({});

/** A gRPC method's full path and its message codecs. */
export interface Method<Q extends object, S extends object> {
  readonly path: string;
  readonly request: Message<Q>;
  readonly response: Message<S>;
}
/** Defines a method in package `etcdserverpb`. `path` has the form `Service/Method`. */
export function method<Q extends object, S extends object>(
  path: string,
  request: Message<Q>,
  response: Message<S>,
): Method<Q, S> {
  return { path: `/etcdserverpb.${path}`, request, response };
}

export const METHODS = {
  range: method("KV/Range", RangeRequest, RangeResponse),
  put: method("KV/Put", PutRequest, PutResponse),
  deleteRange: method("KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse),
  txn: method("KV/Txn", TxnRequest, TxnResponse),
  compact: method("KV/Compact", CompactionRequest, HeaderOnly),
  watch: method("Watch/Watch", WatchRequest, WatchResponse),
  leaseGrant: method("Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse),
  leaseRevoke: method("Lease/LeaseRevoke", LeaseId, HeaderOnly),
  leaseKeepAlive: method("Lease/LeaseKeepAlive", LeaseId, LeaseKeepAliveResponse),
  leaseTimeToLive: method("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest, LeaseTimeToLiveResponse),
  leaseLeases: method("Lease/LeaseLeases", Empty, LeaseLeasesResponse),
  alarm: method("Maintenance/Alarm", AlarmRequest, AlarmResponse),
  status: method("Maintenance/Status", Empty, StatusResponse),
  hashKv: method("Maintenance/HashKV", HashKvRequest, HashKvResponse),
} as const;
