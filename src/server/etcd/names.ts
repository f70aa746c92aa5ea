/**
 * Field metadata from etcd's protos, for JSON: names, enum values and unsigned integers. By
 * default, a field's proto name is its TypeScript name in snake case.
 */
import type { Message } from "../../wire/protobuf.ts";
import { AuthStatusResponse, Permission } from "../../wire/etcd/auth.ts";
import { MAINTENANCE, CLUSTER, Member } from "../../wire/etcd/cluster.ts";
import * as etcd from "../../wire/etcd/messages.ts";

export interface FieldName {
  readonly name?: string | undefined;
  /** The integer is unsigned. */
  readonly unsigned?: true | undefined;
  /** The names of the enum's values, indexed by number. */
  readonly enumValues?: readonly string[] | undefined;
}
type Names = Readonly<Record<string, FieldName>>;

const id: FieldName = { name: "ID" };
const ttl: FieldName = { name: "TTL" };
const ALARM_MEMBER: Names = {
  memberId: { name: "memberID", unsigned: true },
  alarm: { enumValues: ["NONE", "NOSPACE", "CORRUPT"] },
};
const MEMBER: Names = {
  id: { name: "ID", unsigned: true },
  peerUrls: { name: "peerURLs" },
  clientUrls: { name: "clientURLs" },
  isLearner: { name: "isLearner" },
};
const REQUEST_OP: Names = {
  range: { name: "request_range" },
  put: { name: "request_put" },
  deleteRange: { name: "request_delete_range" },
  txn: { name: "request_txn" },
};
const RESPONSE_OP: Names = {
  range: { name: "response_range" },
  put: { name: "response_put" },
  deleteRange: { name: "response_delete_range" },
  txn: { name: "response_txn" },
};

const TABLE: readonly (readonly [object, Names])[] = [
  [
    etcd.Header,
    {
      clusterId: { unsigned: true },
      memberId: { unsigned: true },
      raftTerm: { unsigned: true },
    },
  ],
  [etcd.Event, { type: { enumValues: ["PUT", "DELETE"] } }],
  [
    etcd.RangeRequest,
    {
      sortOrder: { enumValues: ["NONE", "ASCEND", "DESCEND"] },
      sortTarget: { enumValues: ["KEY", "VERSION", "CREATE", "MOD", "VALUE"] },
    },
  ],
  [
    etcd.Compare,
    {
      result: { enumValues: ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"] },
      target: { enumValues: ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"] },
    },
  ],
  [etcd.RequestOp, REQUEST_OP],
  [etcd.ResponseOp, RESPONSE_OP],
  [
    etcd.WatchRequest,
    {
      create: { name: "create_request" },
      cancel: { name: "cancel_request" },
      progress: { name: "progress_request" },
    },
  ],
  [etcd.WatchCreateRequest, { filters: { enumValues: ["NOPUT", "NODELETE"] } }],
  [etcd.LeaseGrantRequest, { id, ttl }],
  [etcd.LeaseGrantResponse, { id, ttl }],
  [etcd.LeaseId, { id }],
  [etcd.LeaseKeepAliveResponse, { id, ttl }],
  [etcd.LeaseTimeToLiveRequest, { id }],
  [etcd.LeaseTimeToLiveResponse, { id, ttl, grantedTtl: { name: "grantedTTL" } }],
  [
    etcd.AlarmRequest,
    {
      ...ALARM_MEMBER,
      action: { enumValues: ["GET", "ACTIVATE", "DEACTIVATE"] },
    },
  ],
  [etcd.AlarmMember, ALARM_MEMBER],
  [
    etcd.StatusResponse,
    {
      dbSize: { name: "dbSize" },
      leader: { unsigned: true },
      raftIndex: { name: "raftIndex", unsigned: true },
      raftTerm: { name: "raftTerm", unsigned: true },
      raftAppliedIndex: { name: "raftAppliedIndex", unsigned: true },
      dbSizeInUse: { name: "dbSizeInUse" },
      isLearner: { name: "isLearner" },
    },
  ],
  [AuthStatusResponse, { authRevision: { name: "authRevision", unsigned: true } }],
  [
    Permission,
    {
      permType: {
        name: "permType",
        enumValues: ["READ", "WRITE", "READWRITE"],
      },
    },
  ],
  [CLUSTER.add.request, MEMBER],
  [CLUSTER.remove.request, MEMBER],
  [CLUSTER.update.request, MEMBER],
  [Member, MEMBER],
  [MAINTENANCE.downgrade.request, { action: { enumValues: ["VALIDATE", "ENABLE", "CANCEL"] } }],
  [MAINTENANCE.moveLeader.request, { targetId: { name: "targetID", unsigned: true } }],
  [etcd.HashKvResponse, { hash: { unsigned: true } }],
  [MAINTENANCE.hash.response, { hash: { unsigned: true } }],
  [MAINTENANCE.snapshot.response, { remainingBytes: { unsigned: true } }],
];
const NAMES: ReadonlyMap<object, Names> = new Map(TABLE);

/** Returns the metadata for the fields of `message`. */
export function fieldNames(message: Message<object>): Names {
  return NAMES.get(message) ?? {};
}

/** Returns the proto name of the field `key`. */
export function fieldName(message: Message<object>, key: string): string {
  const given = fieldNames(message)[key]?.name;
  return given ?? key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}
