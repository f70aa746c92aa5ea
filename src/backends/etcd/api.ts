/**
 * Translates a request of the contract into calls of the etcd v3 API, and sends each of them once.
 *
 * Cost: one round trip. `status` makes four in parallel.
 */
import { fail } from "../../base/errors.ts";
import type { GrpcCallKind, GrpcClient } from "../../base/ports/grpc.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { changesState, OPEN_END } from "../../contract/requests.ts";
import type * as contract from "../../contract/requests.ts";
import {
  METHODS,
  type Empty,
  type LeaseId,
  type LeaseKeepAliveResponse,
  type Method,
} from "../../wire/etcd/messages.ts";
import type { Init } from "../../wire/protobuf.ts";
import * as convert from "./convert.ts";
import { decodeReply } from "./errors.ts";
import { isDenied } from "./gate.ts";
import { performMove, type Send } from "./moves.ts";

const NO_STATUS = { leader: 0n, raftTerm: 0, raftIndex: 0, version: "", dbSize: 0 };

export class EtcdApi {
  readonly #client: GrpcClient;
  readonly #label: string;

  constructor(client: GrpcClient, label: string) {
    this.#client = client;
    this.#label = label;
  }

  /** Rejects with a `GrpcStatus` if etcd refuses the request or does not reply. */
  async send(request: contract.Request, signal: AbortSignal): Promise<contract.Response> {
    switch (request.kind) {
      case "range":
        return convert.rangeResponse(
          await this.#unary(METHODS.range, convert.rangeRequest(request), signal, kindOf(request)),
        );
      case "put":
        return convert.putResponse(
          await this.#unary(METHODS.put, convert.putRequest(request), signal),
        );
      case "deleteRange": {
        const message = convert.deleteRequest(request);
        return convert.deleteResponse(await this.#unary(METHODS.deleteRange, message, signal));
      }
      case "txn":
        return convert.txnResponse(
          await this.#unary(METHODS.txn, convert.txnRequest(request), signal, kindOf(request)),
        );
      case "compact":
        return headerOnly(await this.#unary(METHODS.compact, request, signal));
      case "leaseGrant":
      case "leaseRevoke":
      case "leaseKeepAlive":
      case "leaseTimeToLive":
      case "leases":
        return await this.#sendLeaseRequest(request, signal);
      case "alarm":
      case "hash":
      case "status":
        return await this.#sendMaintenanceRequest(request, signal);
      case "move":
        return await performMove(((each) => this.send(each, signal)) as Send, request.step);
      case "run":
      case "callerOpen":
      case "callerClose":
      case "auth":
      case "authShow":
        throw fail("GUARANTEE", {
          object: `${request.kind} at ${this.#label}`,
          what: "is not supported by the etcd backend",
          remedy: "Use run() to call procedures, and etcdctl to manage users.",
        });
    }
  }

  async #sendLeaseRequest(
    request: contract.Request & { readonly kind: `lease${string}` },
    signal: AbortSignal,
  ): Promise<contract.Response> {
    switch (request.kind) {
      case "leaseGrant": {
        const ttl = Math.ceil(request.ttlMs / 1_000);
        const granted = await this.#unary(METHODS.leaseGrant, { id: request.id, ttl }, signal);
        return { ...headerOnly(granted), id: granted.id, ttlMs: granted.ttl * 1_000 };
      }
      case "leaseRevoke":
        return headerOnly(await this.#unary(METHODS.leaseRevoke, { id: request.id }, signal));
      case "leaseKeepAlive": {
        const kept = await this.#keepAlive(request.id, signal);
        return { ...headerOnly(kept), ttlMs: Math.max(0, kept.ttl) * 1_000 };
      }
      case "leaseTimeToLive": {
        const { id, keys } = request;
        const left = await this.#unary(METHODS.leaseTimeToLive, { id, keys }, signal);
        const ttlMs = left.ttl < 0 ? -1 : left.ttl * 1_000;
        const grantedTtlMs = left.grantedTtl * 1_000;
        return { ...headerOnly(left), ttlMs, grantedTtlMs, keys: left.keys };
      }
      case "leases": {
        const all = await this.#unary(METHODS.leaseLeases, {}, signal);
        return { ...headerOnly(all), ids: all.leases.map((lease) => lease.id) };
      }
    }
  }

  async #sendMaintenanceRequest(
    request: contract.AlarmRequest | contract.HashRequest | contract.StatusRequest,
    signal: AbortSignal,
  ): Promise<contract.Response> {
    switch (request.kind) {
      case "alarm": {
        const action = { get: 0, activate: 1, deactivate: 2 }[request.action];
        const alarm = request.alarm === "NOSPACE" ? 1 : request.alarm === "CORRUPT" ? 2 : 0;
        const raised = await this.#unary(METHODS.alarm, { action, alarm }, signal);
        return { ...headerOnly(raised), alarms: convert.alarmKinds(raised) };
      }
      case "hash": {
        const { revision = 0 } = request;
        const hashed = await this.#unary(METHODS.hashKv, { revision }, signal);
        const { hash, compactRevision } = hashed;
        return { ...headerOnly(hashed), hash, compactRevision };
      }
      case "status":
        return await this.#status(request, signal);
    }
  }

  /** etcd does not know `watchers`, `time` and `tokenBase`. The keyspace fills them in. */
  async #status(
    { isBrief }: contract.StatusRequest,
    signal: AbortSignal,
  ): Promise<contract.StatusResponse> {
    const everything = { key: OPEN_END, rangeEnd: OPEN_END, countOnly: true };
    const nothing: Init<Empty> = {};
    // Some versions of etcd show their status, leases and alarms only to root.
    const [status, range, leases, alarms] = await Promise.all([
      isBrief === true
        ? this.#unary(METHODS.txn, {}, signal).then(({ header }) => ({ ...NO_STATUS, header }))
        : this.#unary(METHODS.status, nothing, signal),
      isBrief === true ? { count: 0 } : this.#unary(METHODS.range, everything, signal),
      isBrief === true ? { leases: [] } : this.#unary(METHODS.leaseLeases, nothing, signal),
      this.#unary(METHODS.alarm, {}, signal).then(convert.alarmKinds, (error: unknown) => {
        if (isBrief === true && isDenied(error)) return [] as readonly contract.AlarmKind[];
        throw error;
      }),
    ]);
    return {
      revision: convert.revisionOf(status),
      compactRevision: 0,
      clusterId: status.header?.clusterId ?? 0n,
      memberId: status.header?.memberId ?? 0n,
      leader: status.leader,
      term: status.raftTerm,
      commitIndex: status.raftIndex,
      version: status.version,
      keys: range.count,
      bytes: status.dbSize,
      quotaBytes: 0,
      leases: leases.leases.length,
      watchers: 0,
      alarms,
      ...(alarms.includes("NOSPACE") && { fullFor: "deadlines" }),
      time: 0,
      procedures: [],
      tokenBase: 0,
    };
  }

  async #unary<Q extends object, S extends object>(
    method: Method<Q, S>,
    request: Init<Q>,
    signal: AbortSignal,
    kind?: GrpcCallKind,
  ): Promise<S> {
    const encoded = method.request.encode(request);
    const bytes = await this.#client.unary(method.path, encoded, signal, kind);
    return this.#decode(method, bytes);
  }

  /**
   * Renews a lease. Each renewal opens its own stream, because a long-lived stream would keep the
   * process alive.
   */
  async #keepAlive(id: bigint, signal: AbortSignal): Promise<LeaseKeepAliveResponse> {
    const { path, request } = METHODS.leaseKeepAlive;
    const bytes = await new Promise<Uint8Array>((resolve, reject) => {
      const stream = this.#client.duplex(path, {
        received: resolve,
        ended: (status) => reject(status),
      });
      onAbort(signal, () => stream.cancel());
      const message: Init<LeaseId> = { id };
      stream.send(request.encode(message));
      // Ending only after the reply would keep the process alive for one more round trip.
      stream.end();
    });
    return this.#decode(METHODS.leaseKeepAlive, bytes);
  }

  #decode<Q extends object, S extends object>(
    { path, response }: Method<Q, S>,
    bytes: Uint8Array,
  ): S {
    return decodeReply(`${path} at ${this.#label}`, () => response.decode(bytes));
  }
}

function kindOf(request: contract.TxnOperation): GrpcCallKind {
  return { isRead: !changesState(request) };
}

function headerOnly(response: Parameters<typeof convert.revisionOf>[0]): {
  readonly revision: number;
} {
  return { revision: convert.revisionOf(response) };
}
