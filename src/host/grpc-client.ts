/**
 * The gRPC client of the etcd backend. It uses `@grpc/grpc-js`, an optional peer dependency that is
 * loaded only when connecting to etcd.
 *
 * A call counts as certainly unsent only if the error message from grpc-js says that there was no
 * connection, or if its channel has been connecting ever since the call began. A call that a learner
 * has refused counts as unsent too.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type * as grpcJs from "@grpc/grpc-js";
import type { ChannelCredentials, ChannelOptions, ServiceError } from "@grpc/grpc-js";
import { driverError } from "./driver-error.ts";
import { targetsOf } from "./grpc-resolver.ts";
import { ChannelSockets } from "./grpc-sockets.ts";
import {
  GrpcStatus,
  type GrpcCallKind,
  type GrpcStream,
  type GrpcStreamHandler,
  type GrpcClient,
} from "../base/ports/grpc.ts";
import { isLoopback } from "../base/ports/network.ts";
import { onAbort } from "../base/ports/on-abort.ts";

/** TLS options for connecting to etcd. All values are in PEM format. */
export interface EtcdTls {
  /** The certificate authority. Defaults to the authorities that the system trusts. */
  readonly ca?: string | Uint8Array | undefined;
  /** Client certificate and its key. */
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
}

type Grpc = typeof grpcJs;
type Client = grpcJs.Client & { readonly sockets: ChannelSockets };

/** Creates a client for an endpoint, or for one of the targets that `targetsOf` returns for it. */
type CreateClient = (endpoint: string, target?: string) => Client;

async function loadGrpc(): Promise<Grpc> {
  try {
    return await import("@grpc/grpc-js");
  } catch (error) {
    throw driverError("etcd backend", "@grpc/grpc-js", error);
  }
}

/** Creates a client for `endpoints` (`host:port`). Errors: BACKEND_MISSING (definite). */
export async function grpcClient(
  endpoints: readonly string[],
  tls: EtcdTls | undefined,
): Promise<GrpcClient> {
  const grpc = await loadGrpc();
  const create: CreateClient = (endpoint, target = endpoint) => {
    const isReady = (): boolean => stateOf(client) === grpc.connectivityState.READY;
    const own = credentials(grpc, tls);
    const sockets = new ChannelSockets(own, isReady);
    const client = new grpc.Client(target, own, channelOptions(endpoint, endpoints.length));
    return Object.assign(client, { sockets });
  };
  return new GrpcJsClient(grpc, endpoints, create);
}

/**
 * Each channel accepts replies of any size and has its own connection. The shuffle spreads clients
 * over the addresses of a host name.
 */
const CHANNEL = {
  "grpc.max_receive_message_length": -1,
  // HTTP/2 allows 64 KiB in each round trip by default. At 50 ms, a value of 1 MiB would take a second.
  "grpc-node.flow_control_window": 1 << 20,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  "grpc.service_config": '{"loadBalancingConfig":[{"pick_first":{"shuffleAddressList":true}}]}',
};

/**
 * Returns the channel options. Loopback endpoints bypass `http_proxy`, as they do in etcd's own
 * clients. The pauses between attempts grow with the number of members, so that all channels
 * together try fewer than 40 times in 20 s.
 */
function channelOptions(endpoint: string, members: number): ChannelOptions {
  const host = endpoint.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
  return {
    ...CHANNEL,
    "grpc.initial_reconnect_backoff_ms": 25 * (1 + members ** 2),
    "grpc.max_reconnect_backoff_ms": 500 + 1_500 * members,
    ...(isLoopback(host) && { "grpc.enable_http_proxy": 0 }),
  };
}

function credentials(grpc: Grpc, tls: EtcdTls | undefined): ChannelCredentials {
  if (tls === undefined) return grpc.credentials.createInsecure();
  const buffer = (pem: string | Uint8Array | undefined): Buffer | null =>
    pem === undefined ? null : Buffer.from(pem as string);
  return grpc.credentials.createSsl(buffer(tls.ca), buffer(tls.key), buffer(tls.cert));
}

const toBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);

class GrpcJsClient implements GrpcClient {
  readonly #grpc: Grpc;
  readonly #endpoints: readonly string[];
  readonly #create: CreateClient;
  readonly #clients: Client[];
  /**
   * The index of the current endpoint. It advances when that endpoint is unreachable or cannot
   * serve requests.
   */
  #at = 0;
  /** The clients that have been asked whether they can serve requests, and have yet to reply. */
  readonly #probed = new Set<Client>();
  /** Each function ends a read in flight. */
  readonly #reads = new Set<() => void>();
  /** Each key ends an open stream. Its value is the client that carries it. */
  readonly #streams = new Map<() => void, Client>();
  /** The client that the last redial replaced. It stays open, so that its writes can finish. */
  #replaced: Client | undefined;
  #nextRedialMs = -Infinity;
  #redials = 0;
  /** The clients whose member has failed to serve a request, and has served no read since. */
  readonly #refused = new WeakSet<Client>();
  /** The clients that await a reply, with the bytes that each had received at its last request. */
  readonly #expecting = new Map<Client, number>();

  constructor(grpc: Grpc, endpoints: readonly string[], create: CreateClient) {
    this.#grpc = grpc;
    this.#endpoints = endpoints;
    this.#create = create;
    this.#clients = endpoints.map((each) => create(each));
  }

  unary(
    path: string,
    request: Uint8Array,
    signal?: AbortSignal,
    { isRead = false }: GrpcCallKind = {},
  ): Promise<Uint8Array> {
    const client = this.#client();
    return new Promise((resolve, reject) => {
      const settle = (error: ServiceError | null, response?: Uint8Array): void => {
        stopWaiting();
        this.#reads.delete(abandon);
        if (error === null && isRead) this.#refused.delete(client);
        if (error === null) resolve(response ?? new Uint8Array());
        else reject(this.#handleError(client, error));
      };
      const call = client.makeUnaryRequest(
        path,
        toBuffer,
        (bytes: Buffer) => bytes,
        request,
        this.#metadata(isRead),
        settle,
      );
      const stopWaiting = onAbort(signal, () => call.cancel());
      const abandon = (): void => {
        reject(new GrpcStatus(UNAVAILABLE, "the member cannot serve requests", false));
        call.cancel();
      };
      if (isRead) this.#reads.add(abandon);
      this.#limitHandshake(client, call, reject);
      this.#expectReply(client);
    });
  }

  duplex(path: string, handler: GrpcStreamHandler): GrpcStream {
    const client = this.#client();
    const call = client.makeBidiStreamRequest(
      path,
      toBuffer,
      (bytes: Buffer) => bytes,
      this.#metadata(true),
    );
    let over = false;
    const end = (status: GrpcStatus): void => {
      if (over) return;
      over = true;
      handler.ended(status);
    };
    const abandon = (): void => {
      end(new GrpcStatus(UNAVAILABLE, "the member is silent", false));
      call.cancel();
    };
    this.#streams.set(abandon, client);
    call.once("status", () => this.#streams.delete(abandon));
    this.#limitHandshake(client, call, end);
    call.once("data", () => this.#refused.delete(client));
    call.on("data", (bytes: Buffer) => handler.received(bytes));
    call.on("error", (error: ServiceError) => end(this.#handleError(client, error)));
    call.on("end", () => end(new GrpcStatus(UNAVAILABLE, "the stream was ended", false)));
    return {
      send: (bytes) => {
        call.write(bytes);
        this.#expectReply(client);
      },
      end: () => call.end(),
      pause: () => call.pause(),
      resume: () => call.resume(),
      cancel: () => call.cancel(),
    };
  }

  /** Connects to all endpoints and selects the first that is ready. */
  ready(timeoutMs: number): Promise<void> {
    let failed = 0;
    let isReady = false;
    return new Promise((resolve, reject) => {
      this.#clients.forEach((client, at) => {
        client.waitForReady(Date.now() + timeoutMs, (error) => {
          if (error === undefined) {
            if (!isReady) this.#at = at;
            isReady = true;
            resolve();
          } else if (++failed === this.#clients.length) reject(error);
        });
      });
    });
  }

  close(): void {
    for (const client of [...this.#clients, ...this.#probed]) client.close();
    this.#replaced?.close();
  }

  #client(): Client {
    return this.#clients[this.#at % this.#clients.length] as Client;
  }

  /**
   * With `needsLeader`, a member without a leader refuses the call or ends the stream. Otherwise a
   * partitioned member stays silent, and the client never leaves it.
   */
  #metadata(needsLeader: boolean): grpcJs.Metadata {
    const metadata = new this.#grpc.Metadata();
    if (needsLeader) metadata.set("hasleader", "true");
    return metadata;
  }

  /** Ends a call that waits too long for a handshake. Its retry goes to the next member. */
  #limitHandshake(client: Client, call: { cancel(): void }, end: (why: GrpcStatus) => void): void {
    if (this.#clients.length === 1) return;
    const { IDLE, CONNECTING } = this.#grpc.connectivityState;
    const at = this.#at;
    const deadline = Date.now() + HANDSHAKE_MS;
    // This sees every change of state, so it never ends a call that a connection has carried.
    const check = (timeout?: Error): void => {
      const state = stateOf(client);
      if (state !== IDLE && state !== CONNECTING) return;
      if (timeout === undefined)
        return client.getChannel().watchConnectivityState(state, deadline, check);
      if (this.#at === at) this.#at++;
      end(new GrpcStatus(UNAVAILABLE, `no handshake within ${HANDSHAKE_MS} ms`, true));
      call.cancel();
    };
    check();
  }

  #expectReply(client: Client): void {
    const { bytesRead } = client.sockets;
    if (client !== this.#client() || !(bytesRead > 0)) return;
    const isChecked = this.#expecting.has(client);
    this.#expecting.set(client, bytesRead);
    if (!isChecked) void this.#leaveIfFrozen(client);
  }

  /**
   * Looks for a working connection while `client` receives no bytes at all. A slow member still replies
   * to a probe. The time is counted in ticks, so that a pause of this process does not look like silence.
   */
  async #leaveIfFrozen(client: Client): Promise<void> {
    let silentMs = 0;
    while (client === this.#client() && !this.#isClosed) {
      const before = client.sockets.bytesRead;
      if (before !== this.#expecting.get(client)) break;
      if (silentMs === PROBE_AFTER_MS) void this.#probe(client);
      if (silentMs >= FROZEN_MS) {
        this.#refused.add(client);
        this.#findServingMember();
      }
      await sleep(TICK_MS, undefined, { ref: false });
      const isSilent = client.sockets.bytesRead === before;
      if (!isSilent && silentMs >= FROZEN_MS) this.#refused.delete(client);
      silentMs = isSilent ? silentMs + TICK_MS : 0;
    }
    this.#expecting.delete(client);
    if (silentMs < FROZEN_MS) return;
    // Renewals and watches move when their streams end. Writes stay, because they may still succeed.
    for (const [abandon, owner] of this.#streams) if (owner === client) abandon();
  }

  #handleError(client: Client, error: ServiceError): GrpcStatus {
    // A learner refuses a request before it executes anything, so any request can be retried.
    const isLearner = LEARNER.test(error.details);
    const code = isLearner ? UNAVAILABLE : error.code;
    const unsent = isLearner || (code === UNAVAILABLE && UNSENT.test(error.details));
    const lost = stateOf(client) === this.#grpc.connectivityState.TRANSIENT_FAILURE;
    // A partitioned member still accepts connections but cannot serve requests.
    const cannotServe = isLearner || (code === UNAVAILABLE && CANNOT_SERVE.test(error.details));
    if (client === this.#client()) {
      if (cannotServe) this.#refused.add(client);
      if (lost) this.#at++;
      else if (cannotServe) this.#findServingMember();
    }
    return new GrpcStatus(code, error.details, unsent);
  }

  /**
   * Moves to the first other member that can serve requests. During an election, the current member
   * may be healthy while the next one is the leader that has failed.
   */
  #findServingMember(): void {
    const from = this.#at;
    const count = this.#clients.length;
    if (count === 1) void this.#redial();
    for (let to = from + 1; to < from + count; to++) {
      const other = this.#clients[to % count] as Client;
      if (this.#probed.has(other) || this.#isClosed) continue;
      void this.#probe(other).then((canServe) => {
        if (this.#at !== from || !this.#isRefused) return;
        if (!canServe) return void this.#redial();
        this.#moveTo(to, other);
      });
    }
  }

  /**
   * Opens a new connection to each address of one endpoint. These may reach other members than the
   * open connections do, because an endpoint may be a load balancer or a name with several addresses.
   */
  async #redial(): Promise<void> {
    if (performance.now() < this.#nextRedialMs || !this.#isRefused) return;
    this.#nextRedialMs = Infinity;
    const index = this.#redials++ % this.#endpoints.length;
    const endpoint = this.#endpoints[index] as string;
    const targets = await targetsOf(this.#grpc, endpoint);
    this.#nextRedialMs = performance.now() + REDIAL_MS * targets.length;
    for (const target of targets) void this.#tryTarget(index, this.#create(endpoint, target));
  }

  /** Moves to a new client of the endpoint at `index`, if it can serve before the next redial. */
  async #tryTarget(index: number, fresh: Client): Promise<void> {
    const untilMs = this.#nextRedialMs;
    while (this.#isRefused && performance.now() < untilMs) {
      if ((await this.#probe(fresh)) && this.#isRefused) return this.#moveTo(index, fresh);
      if (stateOf(fresh) !== this.#grpc.connectivityState.READY) break;
      await sleep(TICK_MS, undefined, { ref: false });
    }
    fresh.close();
  }

  /** Makes the endpoint `at` the current one, with this client. */
  #moveTo(at: number, client: Client): void {
    const index = at % this.#clients.length;
    this.#at = at;
    this.#refused.delete(client);
    if (client !== this.#clients[index]) {
      this.#replaced?.close();
      this.#replaced = this.#clients[index];
      this.#clients[index] = client;
    }
    // A partitioned member holds its reads for seconds, and a renewal may wait for one of them.
    for (const abandon of this.#reads) abandon();
  }

  /**
   * Sends a read without a key. A learner or a member without a leader refuses it for that reason.
   * Any other member only reports the missing key or login.
   */
  async #probe(client: Client): Promise<boolean> {
    const { CANCELLED, DEADLINE_EXCEEDED, INTERNAL } = this.#grpc.status;
    const failures = [UNAVAILABLE, CANCELLED, DEADLINE_EXCEEDED, INTERNAL];
    const metadata = this.#metadata(true);
    const options = { deadline: Date.now() + HANDSHAKE_MS };
    this.#probed.add(client);
    const error = await new Promise<ServiceError | null>((done) => {
      client.makeUnaryRequest(RANGE_PATH, toBuffer, toBuffer, Buffer.of(), metadata, options, done);
    });
    this.#probed.delete(client);
    return error === null || !(failures.includes(error.code) || LEARNER.test(error.details));
  }

  /** True while the current client needs another member. */
  get #isRefused(): boolean {
    return !this.#isClosed && this.#refused.has(this.#client());
  }

  get #isClosed(): boolean {
    return stateOf(this.#client()) === this.#grpc.connectivityState.SHUTDOWN;
  }
}

function stateOf(client: grpcJs.Client): grpcJs.connectivityState {
  return client.getChannel().getConnectivityState(false);
}

const RANGE_PATH = "/etcdserverpb.KV/Range";
const HANDSHAKE_MS = 3_000;
/** After this much silence, the client probes its member. After `FROZEN_MS`, it looks for another. */
const PROBE_AFTER_MS = 1_000;
const FROZEN_MS = 2_500;
/** The pause after a redial, for each connection that it has opened. */
const REDIAL_MS = 1_000;
/** The pause between two checks of a connection. */
const TICK_MS = 250;
const UNAVAILABLE = 14;
const UNSENT =
  /^(No connection established|Name resolution failed|Channel has been shut down|Channel closed before)/;
const LEARNER = /^etcdserver: rpc not supported for learner/;
/** Matches the errors of a member that is partitioned or shutting down. */
const CANNOT_SERVE = /^etcdserver: (no leader|request timed out|server stopped)/;
