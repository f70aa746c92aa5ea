/**
 * Lists every way in which an RPC of the etcd API can access a key. This covers the requests of
 * key-paths.ts and the watch, lock and election services.
 */
import type { Bytes } from "../../../src/base/bytes.ts";
import type { KeyRange } from "../../../src/contract/auth.ts";
import type { Request } from "../../../src/contract/requests.ts";
import * as convert from "../../../src/backends/etcd/convert.ts";
import { AUTH } from "../../../src/wire/etcd/auth.ts";
import { MAINTENANCE, CLUSTER } from "../../../src/wire/etcd/cluster.ts";
import { ELECTION, LOCK } from "../../../src/wire/etcd/concurrency.ts";
import { METHODS, type Method } from "../../../src/wire/etcd/messages.ts";
import { HEALTH } from "../../../src/server/grpc/health-messages.ts";
import { keysOf } from "./matrix-inputs.ts";
import { KEY_PATHS } from "./key-paths.ts";

type AnyMethod = Method<object, object>;
interface RequiredAccess {
  readonly access: "read" | "write";
  readonly keys: readonly Bytes[];
}
export interface RpcKeyPath {
  readonly name: string;
  readonly method: AnyMethod;
  readonly single: boolean;
  /**
   * If true, the keys of the range are attached to the request's lease. Otherwise the lease has no
   * keys.
   */
  readonly leased: boolean;
  readonly streams: boolean;
  /** True if the election must have a leader before the call. */
  readonly needsLeader?: true;
  /**
   * Returns the keys that the call creates. The test deletes them, because they would block the
   * next call.
   */
  readonly createdKeys?: (range: KeyRange) => KeyRange;
  readonly needs: (range: KeyRange, lease: bigint) => readonly RequiredAccess[];
  readonly request: (range: KeyRange, lease: bigint) => object;
}

function toRpc(request: Request): readonly [AnyMethod, object] | undefined {
  const as = (method: object, message: object): readonly [AnyMethod, object] => [
    method as AnyMethod,
    message,
  ];
  switch (request.kind) {
    case "range":
      return as(METHODS.range, convert.rangeRequest(request));
    case "put":
      return as(METHODS.put, convert.putRequest(request));
    case "deleteRange":
      return as(METHODS.deleteRange, convert.deleteRequest(request));
    case "txn":
      return as(METHODS.txn, convert.txnRequest(request));
    case "leaseRevoke":
      return as(METHODS.leaseRevoke, { id: request.id });
    case "leaseKeepAlive":
      return as(METHODS.leaseKeepAlive, { id: request.id });
    case "leaseTimeToLive":
      return as(METHODS.leaseTimeToLive, { id: request.id, keys: request.keys });
    default:
      return undefined;
  }
}

const requestPaths: readonly RpcKeyPath[] = KEY_PATHS.flatMap((keyPath): readonly RpcKeyPath[] => {
  const { name, needs, single = false, leased = false } = keyPath;
  const [method] = toRpc(keyPath.request({ key: "k" as Bytes }, 1n)) ?? [];
  if (method === undefined) return [];
  return [
    {
      name: `${method.path} ${name}`,
      method,
      single,
      leased,
      streams: method === (METHODS.leaseKeepAlive as unknown),
      needs: (range) => {
        const keys = single ? [range.key] : keysOf(range);
        return needs.map((access) => ({ access, keys }));
      },
      request: (range, lease) => (toRpc(keyPath.request(range, lease)) as [AnyMethod, object])[1],
    },
  ];
});

/** Returns the key range in which a lock or election stores its holder and waiters. */
const contenderRange = ({ key }: KeyRange): KeyRange => ({
  key: `${key}/` as Bytes,
  end: `${key}0` as Bytes,
});
const contenderKey = ({ key }: KeyRange, lease: bigint): Bytes =>
  `${key}/${lease.toString(16)}` as Bytes;

/** Describes the key access of an RPC that acquires a lock or campaigns in an election. */
function contenderPath(method: object, leased: boolean): RpcKeyPath {
  const path = (method as AnyMethod).path;
  return {
    name: leased ? `${path} with a lease that has keys` : `${path} by name`,
    method: method as AnyMethod,
    single: !leased,
    leased,
    streams: false,
    createdKeys: contenderRange,
    needs: (range, lease) => [
      { access: "write", keys: [contenderKey(range, lease)] },
      { access: "read", keys: [contenderKey(range, lease)] },
      { access: "read", keys: keysOf(contenderRange(range)) },
      { access: "write", keys: leased ? keysOf(range) : [] },
    ],
    request: ({ key: name }, lease) => ({ name, lease, value: "v" }),
  };
}

/** Describes the key access of an RPC that is called by an election's leader. */
function leaderPath(method: object, leased: boolean): RpcKeyPath {
  const path = (method as AnyMethod).path;
  return {
    name: leased ? `${path} with a lease that has keys` : `${path} by leader key`,
    method: method as AnyMethod,
    single: !leased,
    leased,
    streams: false,
    needs: (range) => [
      { access: "read", keys: [range.key] },
      { access: "write", keys: leased ? keysOf(range) : [range.key] },
    ],
    request: ({ key }, lease) => {
      const leader = { name: "n", key, rev: 1, lease: leased ? lease : 0n };
      return { leader, value: "v" };
    },
  };
}

function observerPath(method: object, streams: boolean): RpcKeyPath {
  return {
    name: `${(method as AnyMethod).path} by name`,
    method: method as AnyMethod,
    single: true,
    leased: false,
    streams,
    needsLeader: true,
    needs: (range) => [{ access: "read", keys: keysOf(contenderRange(range)) }],
    request: ({ key: name }) => ({ name }),
  };
}

const watchPath = (rest: object): RpcKeyPath => ({
  name: `${METHODS.watch.path} ${JSON.stringify(rest)}`,
  method: METHODS.watch as unknown as AnyMethod,
  single: false,
  leased: false,
  streams: true,
  needs: (range) => [{ access: "read", keys: keysOf(range) }],
  request: ({ key, end = "" }) => ({ create: { key, rangeEnd: end, ...rest } }),
});

export const RPC_KEY_PATHS: readonly RpcKeyPath[] = [
  ...requestPaths,
  watchPath({}),
  watchPath({ startRevision: 1, prevKv: true }),
  watchPath({ filters: [0, 1], fragment: true, progressNotify: true }),
  contenderPath(LOCK.lock, false),
  contenderPath(LOCK.lock, true),
  {
    name: `${LOCK.unlock.path} by key`,
    method: LOCK.unlock as unknown as AnyMethod,
    single: true,
    leased: false,
    streams: false,
    needs: ({ key }) => [{ access: "write", keys: [key] }],
    request: ({ key }) => ({ key }),
  },
  contenderPath(ELECTION.campaign, false),
  contenderPath(ELECTION.campaign, true),
  leaderPath(ELECTION.proclaim, false),
  leaderPath(ELECTION.proclaim, true),
  leaderPath(ELECTION.resign, false),
  observerPath(ELECTION.leader, false),
  observerPath(ELECTION.observe, true),
];

/**
 * Fields that give no access to a key, such as a name that is only echoed or the id of a new lease.
 */
export const EXEMPT_FIELDS: Readonly<Record<string, readonly string[]>> = {
  [ELECTION.proclaim.path]: ["leader.name"],
  [ELECTION.resign.path]: ["leader.name", "leader.lease"],
  [METHODS.leaseGrant.path]: ["id"],
  [AUTH.roleGrantPermission.path]: ["perm.key", "perm.rangeEnd"],
  [AUTH.roleRevokePermission.path]: ["key", "rangeEnd"],
  [CLUSTER.remove.path]: ["id"],
  [CLUSTER.update.path]: ["id"],
  [CLUSTER.promote.path]: ["id"],
};

/** The methods whose requests name no key, with the permission that each method requires. */
export const KEYLESS: readonly (readonly [
  method: AnyMethod,
  needs: "nothing" | "user" | "every key" | "root",
  request: object,
])[] = (
  [
    [HEALTH.check, "nothing", {}],
    [HEALTH.watch, "nothing", {}],
    [AUTH.authenticate, "nothing", { name: "root", password: "rp" }],
    [METHODS.leaseGrant, "user", { ttl: 10 }],
    [METHODS.status, "user", {}],
    [METHODS.alarm, "user", {}],
    [CLUSTER.list, "user", {}],
    [METHODS.leaseLeases, "every key", {}],
    [METHODS.alarm, "root", { action: 1, alarm: 1 }],
    [METHODS.alarm, "root", { action: 2, alarm: 1 }],
    [METHODS.compact, "root", { revision: 2 }],
    [METHODS.hashKv, "root", {}],
    [METHODS.hashKv, "root", { revision: 1 }],
    [MAINTENANCE.hash, "root", {}],
    [MAINTENANCE.defragment, "root", {}],
    [MAINTENANCE.snapshot, "root", {}],
    [MAINTENANCE.moveLeader, "root", {}],
    [MAINTENANCE.downgrade, "root", { action: 0, version: "3.4.0" }],
    [MAINTENANCE.downgrade, "root", { action: 2 }],
    [CLUSTER.add, "root", { peerUrls: ["http://127.0.0.1:1"] }],
    [CLUSTER.remove, "root", { id: 1n }],
    [CLUSTER.update, "root", { id: 1n }],
    [CLUSTER.promote, "root", { id: 1n }],
    [AUTH.enable, "root", {}],
    [AUTH.disable, "root", {}],
    [AUTH.status, "root", {}],
    [AUTH.userAdd, "root", { name: "x", password: "x" }],
    [AUTH.userGet, "root", { name: "root" }],
    [AUTH.userList, "root", {}],
    [AUTH.userDelete, "root", { name: "root" }],
    [AUTH.userChangePassword, "root", { name: "root", password: "x" }],
    [AUTH.userGrantRole, "root", { user: "root", role: "root" }],
    [AUTH.userRevokeRole, "root", { name: "root", role: "root" }],
    [AUTH.roleAdd, "root", { name: "x" }],
    [AUTH.roleGet, "root", { role: "root" }],
    [AUTH.roleList, "root", {}],
    [AUTH.roleDelete, "root", { role: "root" }],
    [AUTH.roleGrantPermission, "root", { name: "x", perm: { key: "a" } }],
    [AUTH.roleRevokePermission, "root", { role: "x", key: "a" }],
  ] as const
).map(([method, needs, request]) => [method as unknown as AnyMethod, needs, request] as const);
