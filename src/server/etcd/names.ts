/**
 * Field metadata from etcd's protos, for JSON and reflection: names, oneofs, enum values and
 * unsigned integers. By default, a field's proto name is its TypeScript name in snake case.
 */
import { HEALTH } from "../grpc/health-messages.ts";
import { REFLECTION } from "../grpc/reflection-messages.ts";
import type { Message } from "../../wire/protobuf.ts";
import { AuthStatusResponse, Permission } from "../../wire/etcd/auth.ts";
import { MAINTENANCE, CLUSTER, Member } from "../../wire/etcd/cluster.ts";
import * as etcd from "../../wire/etcd/messages.ts";

export interface FieldName {
  readonly name?: string | undefined;
  /** The integer is unsigned. */
  readonly unsigned?: true | undefined;
  /** The oneof that contains the field. */
  readonly oneof?: string | undefined;
  /**
   * The name of the field's enum type. If the name contains a dot, the enum is declared at package
   * level. Otherwise it is nested in the message.
   */
  readonly enumeration?: string | undefined;
  /** The names of the enum's values, indexed by number. */
  readonly enumValues?: readonly string[] | undefined;
}
type Names = Readonly<Record<string, FieldName>>;

const id: FieldName = { name: "ID" };
const ttl: FieldName = { name: "TTL" };
const ALARM_MEMBER: Names = {
  memberId: { name: "memberID", unsigned: true },
  alarm: { enumeration: "etcdserverpb.AlarmType", enumValues: ["NONE", "NOSPACE", "CORRUPT"] },
};
const MEMBER: Names = {
  id: { name: "ID", unsigned: true },
  peerUrls: { name: "peerURLs" },
  clientUrls: { name: "clientURLs" },
  isLearner: { name: "isLearner" },
};
const REQUEST_OP: Names = {
  range: { name: "request_range", oneof: "request" },
  put: { name: "request_put", oneof: "request" },
  deleteRange: { name: "request_delete_range", oneof: "request" },
  txn: { name: "request_txn", oneof: "request" },
};
const RESPONSE_OP: Names = {
  range: { name: "response_range", oneof: "response" },
  put: { name: "response_put", oneof: "response" },
  deleteRange: { name: "response_delete_range", oneof: "response" },
  txn: { name: "response_txn", oneof: "response" },
};

const REQUEST_ONEOF: FieldName = { oneof: "message_request" };
const REFLECTION_REQUEST: Names = {
  fileByFilename: REQUEST_ONEOF,
  fileContainingSymbol: REQUEST_ONEOF,
  fileContainingExtension: REQUEST_ONEOF,
  allExtensionNumbersOfType: REQUEST_ONEOF,
  listServices: REQUEST_ONEOF,
};
const RESPONSE_ONEOF: FieldName = { oneof: "message_response" };
const REFLECTION_RESPONSE: Names = {
  fileDescriptorResponse: RESPONSE_ONEOF,
  allExtensionNumbersResponse: RESPONSE_ONEOF,
  listServicesResponse: RESPONSE_ONEOF,
  errorResponse: RESPONSE_ONEOF,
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
  [etcd.Event, { type: { enumeration: "EventType", enumValues: ["PUT", "DELETE"] } }],
  [
    etcd.RangeRequest,
    {
      sortOrder: { enumeration: "SortOrder", enumValues: ["NONE", "ASCEND", "DESCEND"] },
      sortTarget: {
        enumeration: "SortTarget",
        enumValues: ["KEY", "VERSION", "CREATE", "MOD", "VALUE"],
      },
    },
  ],
  [
    etcd.Compare,
    {
      result: {
        enumeration: "CompareResult",
        enumValues: ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"],
      },
      target: {
        enumeration: "CompareTarget",
        enumValues: ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"],
      },
      version: { oneof: "target_union" },
      createRevision: { oneof: "target_union" },
      modRevision: { oneof: "target_union" },
      value: { oneof: "target_union" },
      lease: { oneof: "target_union" },
    },
  ],
  [etcd.RequestOp, REQUEST_OP],
  [etcd.ResponseOp, RESPONSE_OP],
  [
    etcd.WatchRequest,
    {
      create: { name: "create_request", oneof: "request_union" },
      cancel: { name: "cancel_request", oneof: "request_union" },
      progress: { name: "progress_request", oneof: "request_union" },
    },
  ],
  [
    etcd.WatchCreateRequest,
    { filters: { enumeration: "FilterType", enumValues: ["NOPUT", "NODELETE"] } },
  ],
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
      action: { enumeration: "AlarmAction", enumValues: ["GET", "ACTIVATE", "DEACTIVATE"] },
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
        enumeration: "Type",
        enumValues: ["READ", "WRITE", "READWRITE"],
      },
    },
  ],
  [CLUSTER.add.request, MEMBER],
  [CLUSTER.remove.request, MEMBER],
  [CLUSTER.update.request, MEMBER],
  [Member, MEMBER],
  [
    MAINTENANCE.downgrade.request,
    { action: { enumeration: "DowngradeAction", enumValues: ["VALIDATE", "ENABLE", "CANCEL"] } },
  ],
  [MAINTENANCE.moveLeader.request, { targetId: { name: "targetID", unsigned: true } }],
  [etcd.HashKvResponse, { hash: { unsigned: true } }],
  [MAINTENANCE.hash.response, { hash: { unsigned: true } }],
  [MAINTENANCE.snapshot.response, { remainingBytes: { unsigned: true } }],
  [
    HEALTH.check.response,
    {
      status: {
        enumeration: "ServingStatus",
        enumValues: ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"],
      },
    },
  ],
  ...Object.values(REFLECTION).flatMap(({ request, response }) => [
    [request, REFLECTION_REQUEST] as const,
    [response, REFLECTION_RESPONSE] as const,
  ]),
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
