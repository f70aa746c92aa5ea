/**
 * The etcd backend: implements the Keyspace contract on the etcd v3 API. Procedures run in this
 * process and commit optimistically.
 *
 * Invariants:
 * - I1 A write that may have reached etcd is never retried. A write that was certainly not sent is
 *   retried until its timeout.
 * - I2 Reads are retried.
 * - I3 Leases and revisions are etcd's own, so other etcd clients can see which locks are held.
 * - I4 A call that times out or is aborted is cancelled at the server.
 *
 * Cost: one round trip per call, and two for a lease. `status` makes four in parallel. For procedures, see
 * `optimistic/pump.ts`.
 *
 * Not supported: request deduplication, and alarm kinds that etcd does not have.
 */
import { asFailure, fail, QuorateError, type Failure } from "../../base/errors.ts";
import { type Lineage, lostEventsFailure } from "../../contract/epoch.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type {
  CallOptions,
  Keyspace,
  ProcedureResult,
  RunOptions,
  WireState,
} from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type * as contract from "../../contract/requests.ts";
import { OPEN_END } from "../../contract/requests.ts";
import { idle, sleep, type Clock } from "../../base/ports/clock.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import {
  METHODS,
  type Empty,
  type LeaseId,
  type LeaseKeepAliveResponse,
  type Method,
} from "../../wire/etcd/messages.ts";
import type { Init } from "../../wire/protobuf.ts";
import { optimistic, type Evaluator } from "../optimistic/pump.ts";
import { Admission } from "../../contract/admission.ts";
import { changesState, closedError, connectStep } from "../../contract/await-reply.ts";
import { BLOCKED_MS, LARGE_BYTES, Spare } from "../../contract/spare.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import * as convert from "./convert.ts";
import { failureOf, decodeReply } from "./errors.ts";
import { GrpcStatus, type GrpcCallKind, type GrpcClient } from "../../base/ports/grpc.ts";
import { CLOSED_KEY, Gate, isDenied } from "./gate.ts";
import { performMove, type Send } from "./moves.ts";
import { isAboutTokenBase, readTokenBase } from "./token-base.ts";
import { EtcdWatch } from "./watch.ts";

/**
 * The guarantees of the etcd backend. Deadlines use the clients' wall clocks, because etcd does not
 * report its time.
 */
export const ETCD_GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "majority",
  time: "clients",
  fencing: "monotonic",
  watch: "resumable",
};

const NO_STATUS = { leader: 0n, raftTerm: 0, raftIndex: 0, version: "", dbSize: 0 };
const CONNECT_MS = 5_000;
const PAUSES = { minMs: 20, maxMs: 1_000 };
/** The maximum number of requests in flight. With many more, etcd and gRPC lose throughput. */
const IN_FLIGHT_MAX = 256;
const UNAVAILABLE = 14;
/** How long a client relies on the token base that it has read. An operator may raise it. */
const TOKEN_BASE_MS = 5_000;
/** How often a client with watches asks whether a move has closed the store. */
const GATE_POLL_MS = 1_000;
/** Smaller requests that wait show an overloaded etcd rather than a full link. */
const UPLOAD_BYTES_MIN = 8 << 10;

interface Upload {
  readonly sentAt: number;
  readonly bytes: number;
  hasFailed?: true;
}

export interface EtcdOptions {
  readonly client: GrpcClient;
  /** Creates a client for renewals. It must share no socket with `client`. */
  readonly spareClient?: (() => Promise<GrpcClient>) | undefined;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly label: string;
}

/**
 * Opens the backend. Rejects with UNAVAILABLE if etcd cannot be reached, or with ABORTED if
 * `signal` aborts first.
 */
export async function openEtcd(options: EtcdOptions, signal?: AbortSignal): Promise<Keyspace> {
  return await open(options, signal);
}

async function open(options: EtcdOptions, signal?: AbortSignal): Promise<Etcd> {
  try {
    await connectStep(options.label, signal, () => options.client.ready(CONNECT_MS));
  } catch (error) {
    options.client.close();
    if (QuorateError.is(error)) throw error;
    const status = new GrpcStatus(UNAVAILABLE, (error as Error).message, true);
    throw new QuorateError(failureOf(status, options.label), error);
  }
  const opened = new Etcd(options);
  // Load the fencing token offset in the background. The first procedure call waits for it, and
  // retries if loading failed.
  opened.loadTokenBase().catch(() => {});
  return opened;
}

class Etcd implements Keyspace {
  readonly guarantee: Guarantee = ETCD_GUARANTEE;
  readonly batchesCalls = true;
  readonly label: string;
  readonly #options: EtcdOptions;
  readonly #admission: Admission;
  #evaluate: Evaluator;
  readonly #gate: Gate;
  #isPollingGate = false;
  readonly #watches = new Set<EtcdWatch>();
  readonly #listeners = new Set<(state: WireState) => void>();
  #state: WireState = "connected";
  /** Set if the last attempt could not reach etcd. */
  #connectionError: QuorateError | undefined;
  /** The offset that is added to a revision to form a fencing token. 0 until it has been loaded. */
  #tokenBase = 0;
  #loadingTokenBase: Promise<void> | undefined;
  /** The monotonic time at which the last read of the token base began. */
  #tokenBaseAskedAt = Infinity;
  /** True from a broken connection until the token base was read. etcd may have been restored. */
  #wasAway = false;
  #epoch = 0;
  readonly #spare: Spare | undefined;
  /** The larger requests. A cancelled one can fill the socket's buffer until a later one is answered. */
  readonly #uploads = new Set<Upload>();

  constructor(options: EtcdOptions) {
    this.label = options.label;
    this.#options = options;
    this.#admission = new Admission(options.clock, options.label, IN_FLIGHT_MAX);
    this.#gate = new Gate((request, signal) => this.#send(request, signal), this.label);
    this.#evaluate = this.#newEvaluator();
    const { spareClient, ...shared } = options;
    this.#spare =
      spareClient &&
      new Spare(this, options.clock, async (signal) => {
        const spare = await open({ ...shared, client: await spareClient() }, signal);
        // Without the token base, its lineage differs. `Spare` then closes it.
        await spare.loadTokenBase().catch(() => {});
        return spare;
      });
  }

  spare(): Keyspace | undefined {
    const { client, clock } = this.#options;
    const sentBy = clock.monotonicMs() - BLOCKED_MS;
    let lateBytes = 0;
    for (const { sentAt, bytes } of this.#uploads) if (sentAt <= sentBy) lateBytes += bytes;
    const isBlocked =
      lateBytes >= LARGE_BYTES || client.isBlocked?.(BLOCKED_MS, LARGE_BYTES) === true;
    return this.#spare?.get(isBlocked && this.#state === "connected");
  }

  /** An evaluator caches its reads, so each epoch needs a new evaluator. */
  #newEvaluator(): Evaluator {
    const { clock, entropy } = this.#options;
    return optimistic(this, {
      clock,
      entropy,
      now: async () => {
        if (this.#tokenBase === 0 || this.#tokenBaseAgeMs > TOKEN_BASE_MS)
          await this.loadTokenBase();
        return clock.wallMs();
      },
      tokenBase: () => this.#tokenBase,
      usesTransfers: true,
      isFair: true,
      transact: (...given) => this.#call(...given),
    });
  }

  /**
   * Reads the token base (the offset of all fencing tokens) from etcd, and creates it if it is
   * missing. Concurrent calls share one attempt.
   */
  loadTokenBase(): Promise<void> {
    if (this.#loadingTokenBase !== undefined) return this.#loadingTokenBase;
    const { clock } = this.#options;
    this.#tokenBaseAskedAt = clock.monotonicMs();
    return (this.#loadingTokenBase = readTokenBase(this, clock.wallMs())
      .then((base) => this.#adoptTokenBase(base))
      .finally(() => (this.#loadingTokenBase = undefined)));
  }

  get #tokenBaseAgeMs(): number {
    return this.#options.clock.monotonicMs() - this.#tokenBaseAskedAt;
  }

  #adoptTokenBase(base: number): void {
    const before = this.#tokenBase;
    // A user who may no longer read the key keeps the base that it knows.
    [this.#tokenBase, this.#wasAway] = [base || before, false];
    if (before === 0 || before === this.#tokenBase) return;
    this.#epoch++;
    this.#evaluate = this.#newEvaluator();
    for (const watch of [...this.#watches]) watch.end(lostEventsFailure(this.label));
    for (const listener of this.#listeners) listener(this.#state);
  }

  lineage(): Lineage | undefined {
    // A base that has not been read yet would look like another store.
    return this.#tokenBase === 0 ? undefined : { store: this.#tokenBase, skips: [] };
  }

  epoch(): number {
    return this.#epoch;
  }

  call<R extends contract.Request>(
    request: R,
    options?: CallOptions,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    return this.#call(request, options);
  }

  /** The request is not sent again after the monotonic time that `deadline` returns. */
  #call<R extends contract.Request>(
    request: R,
    options: CallOptions | undefined,
    deadline?: () => number,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    if (this.#state === "closed") return Promise.reject(closedError(this.label));
    // A busy client reads the token base early, so that no procedure has to wait for it.
    if (this.#tokenBase !== 0 && this.#tokenBaseAgeMs > TOKEN_BASE_MS / 2)
      this.loadTokenBase().catch(() => {});
    const abandoned = new AbortController();
    const epoch = this.#epoch;
    // Two kinds of request skip the backlog. A commit has already waited in the pump. A request for
    // the token base may be holding up the calls in flight.
    const skipsBacklog = deadline !== undefined || isAboutTokenBase(request);
    return this.#admission.call(
      request,
      skipsBacklog ? { ...options, isUrgent: true } : options,
      (state, done) =>
        void this.#sendWithRetry(request, state, abandoned.signal, { deadline, epoch }).then(done),
      () => {
        abandoned.abort();
        return this.#connectionError;
      },
    );
  }

  watch(...[request, options]: Parameters<Keyspace["watch"]>): ReturnType<Keyspace["watch"]> {
    const { clock } = this.#options;
    return watchStream((sink) => {
      if (this.#state === "closed") {
        const reason = closedError(this.label).failure;
        clock.soon(() => sink.ended(reason));
        return { resume: () => {}, cancel: () => {} };
      }
      const beforeReopen = async (): Promise<void> => {
        if (this.#tokenBase !== 0) await this.loadTokenBase();
      };
      const opened: EtcdWatch = new EtcdWatch(
        { ...this.#options, beforeReopen },
        request,
        sink,
        () => this.#watches.delete(opened),
      );
      this.#watches.add(opened);
      if (!this.#isPollingGate) void this.#pollGate();
      return opened;
    }, options?.signal);
  }

  async #pollGate(): Promise<void> {
    this.#isPollingGate = true;
    while (this.#watches.size > 0) {
      await sleep(idle(this.#options.clock), GATE_POLL_MS);
      if (this.#watches.size === 0 || this.#state !== "connected") continue;
      await this.call({ kind: "range", key: CLOSED_KEY }, { timeoutMs: GATE_POLL_MS }).catch(
        (error: unknown) => {
          if (QuorateError.is(error, "MOVED"))
            for (const watch of [...this.#watches]) watch.end(error.failure);
        },
      );
    }
    this.#isPollingGate = false;
  }

  run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options?: RunOptions,
  ): Promise<ProcedureResult<R>> {
    if (this.#state === "closed") return Promise.reject(closedError(this.label));
    return this.#evaluate(procedure, args, options);
  }

  observe(listener: (state: WireState) => void): () => void {
    this.#listeners.add(listener);
    listener(this.#state);
    return () => this.#listeners.delete(listener);
  }

  checkHealth(): Promise<boolean> {
    return Promise.resolve(this.#evaluate.isContended());
  }

  connectionError(): QuorateError | undefined {
    return this.#connectionError;
  }

  close(): Promise<void> {
    if (this.#state === "closed") return Promise.resolve();
    this.#setState("closed");
    const reason = closedError(this.label).failure;
    for (const watch of [...this.#watches]) watch.end(reason);
    this.#admission.flush();
    this.#options.client.close();
    return this.#spare?.close() ?? Promise.resolve();
  }

  #setState(state: WireState): void {
    if (this.#state === state || this.#state === "closed") return;
    this.#state = state;
    for (const listener of this.#listeners) listener(state);
  }

  /** Sends the request. Retries with backoff while etcd is unavailable and a retry is safe. */
  async #sendWithRetry(
    request: contract.Request,
    state: { sent: boolean },
    signal: AbortSignal,
    { deadline = () => Infinity, epoch }: { deadline: (() => number) | undefined; epoch: number },
  ): Promise<contract.Reply> {
    if (this.#state === "closed") return { ok: false, failure: closedError(this.label).failure };
    const backoff = new Backoff(this.#options, PAUSES);
    const wanted = (): boolean => !signal.aborted && this.#state !== "closed";
    for (;;) {
      if ((this.#wasAway || epoch !== this.#epoch) && !isAboutTokenBase(request)) {
        await this.loadTokenBase().catch(() => {});
        // A write may depend on data that this client read before etcd was restored.
        const isOutdated = epoch !== this.#epoch && changesState(request);
        if (isOutdated || !wanted() || this.#options.clock.monotonicMs() >= deadline()) {
          const reason = isOutdated ? "it was restored meanwhile" : "it was away for too long";
          return {
            ok: false,
            failure: this.#failure(request, new GrpcStatus(UNAVAILABLE, reason, true)),
          };
        }
      }
      state.sent = true;
      try {
        const response = await this.#gate.pass(request, signal);
        this.#connectionError = undefined;
        this.#setState("connected");
        return { ok: true, response };
      } catch (error) {
        if (!(error instanceof GrpcStatus))
          return { ok: false, failure: asFailure(error, `${request.kind} at ${this.label}`) };
        if (error.code === UNAVAILABLE) {
          this.#wasAway = this.#tokenBase !== 0;
          this.#setState("suspended");
          this.#connectionError = new QuorateError(failureOf(error, this.label), error);
        }
        const canRetry = error.code === UNAVAILABLE && (error.unsent || !changesState(request));
        state.sent = !canRetry;
        if (canRetry && wanted()) await backoff.pause(signal);
        // Never resend a call that timed out or was aborted. Its caller has already received a
        // definite error.
        if (!canRetry || !wanted()) return { ok: false, failure: this.#failure(request, error) };
        if (this.#options.clock.monotonicMs() >= deadline())
          return { ok: false, failure: { ...this.#failure(request, error), code: "TIMEOUT" } };
      }
    }
  }

  #failure(request: contract.Request, status: GrpcStatus): Failure {
    const object = `${request.kind} at ${this.label}`;
    const failed = failureOf(status, object);
    return changesState(request) ? failed : { ...failed, outcome: "definite" };
  }

  async #send(request: contract.Request, signal: AbortSignal): Promise<contract.Response> {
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
        // The token base is part of a store's identity, so it must not appear during a move.
        await this.#loadingTokenBase?.catch(() => {});
        return await performMove(((each) => this.#send(each, signal)) as Send, request.step);
      case "run":
      case "callerOpen":
      case "callerClose":
      case "auth":
      case "authShow":
        throw fail("GUARANTEE", {
          object: `${request.kind} at ${this.label}`,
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
      watchers: this.#watches.size,
      alarms,
      ...(alarms.includes("NOSPACE") && { fullFor: "deadlines" }),
      time: this.#options.clock.wallMs(),
      procedures: [],
      tokenBase: this.#tokenBase,
    };
  }

  async #unary<Q extends object, S extends object>(
    method: Method<Q, S>,
    request: Init<Q>,
    signal: AbortSignal,
    kind?: GrpcCallKind,
  ): Promise<S> {
    const { client, clock } = this.#options;
    const encoded = method.request.encode(request);
    const upload: Upload = { sentAt: clock.monotonicMs(), bytes: encoded.length };
    if (upload.bytes >= UPLOAD_BYTES_MIN) this.#uploads.add(upload);
    const bytes = await client.unary(method.path, encoded, signal, kind).catch((error: unknown) => {
      upload.hasFailed = true;
      throw error;
    });
    this.#uploads.delete(upload);
    for (const each of this.#uploads)
      if (each.hasFailed && each.sentAt <= upload.sentAt && kind?.isBulk !== true)
        this.#uploads.delete(each);
    return this.#decode(method, bytes);
  }

  /**
   * Renews a lease. Each renewal opens its own stream, because a long-lived stream would keep the
   * process alive.
   */
  async #keepAlive(id: bigint, signal: AbortSignal): Promise<LeaseKeepAliveResponse> {
    const { path, request } = METHODS.leaseKeepAlive;
    const bytes = await new Promise<Uint8Array>((resolve, reject) => {
      const stream = this.#options.client.duplex(path, {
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
    return decodeReply(`${path} at ${this.label}`, () => response.decode(bytes));
  }
}

function kindOf(request: contract.TxnOperation): GrpcCallKind {
  const operations = request.kind === "txn" ? request.success : [request];
  return { isBulk: operations.some(isPage), isRead: !changesState(request) };
}

/** etcd cannot limit a page in bytes, so the reply may be far larger than the caller wants. */
function isPage(operation: contract.TxnOperation): boolean {
  return operation.kind === "range" && operation.pageBytes !== undefined;
}

function headerOnly(response: Parameters<typeof convert.revisionOf>[0]): {
  readonly revision: number;
} {
  return { revision: convert.revisionOf(response) };
}
