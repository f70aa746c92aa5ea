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

/**
 * Creates a client for `endpoints` (`host:port`). With `endsWrites`, a write fails as soon as the client
 * leaves its connection, as a read does. Errors: BACKEND_MISSING (definite).
 */
export async function grpcClient(
  endpoints: readonly string[],
  tls: EtcdTls | undefined,
  { endsWrites = false }: { readonly endsWrites?: boolean } = {},
): Promise<GrpcClient> {
  const grpc = await loadGrpc();
  const create: CreateClient = (endpoint, target = endpoint) => {
    const isReady = (): boolean => stateOf(client) === grpc.connectivityState.READY;
    const own = credentials(grpc, tls);
    const sockets = new ChannelSockets(own, isReady);
    const client = new grpc.Client(target, own, channelOptions(endpoint, endpoints.length));
    return Object.assign(client, { sockets });
  };
  return new GrpcJsClient(grpc, endpoints, create, endsWrites);
}

/**
 * Each channel accepts replies of any size and has its own connection. The shuffle spreads clients
 * over the addresses of a host name.
 */
const CHANNEL = {
  "grpc.max_receive_message_length": -1,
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

/** A unary call in flight. */
interface Flight {
  /** The main client when the call began. `sender` is that client or its bulk client. */
  readonly client: Client;
  readonly sender: Client;
  readonly sentAt: number;
  readonly partialBytesBefore: number;
  /** Set if the call ends when the client leaves its connection. */
  readonly abandon: (() => void) | undefined;
}

class GrpcJsClient implements GrpcClient {
  readonly #grpc: Grpc;
  readonly #endpoints: readonly string[];
  readonly #create: CreateClient;
  readonly #endsWrites: boolean;
  readonly #clients: Client[];
  /**
   * These connect at their first call. etcd sends 16 KiB of each stream in turn, so on a shared
   * connection a renewal would wait for every busy stream.
   */
  readonly #bulkClients: Client[];
  /** The bulk clients whose current handshake has taken too long. */
  readonly #hung = new WeakSet<Client>();
  /**
   * The index of the current endpoint. It advances when that endpoint is unreachable or cannot
   * serve requests.
   */
  #at = 0;
  /** The clients that have been asked whether they can serve requests, and have yet to reply. */
  readonly #probed = new Set<Client>();
  readonly #flights = new Set<Flight>();
  /** Each key ends an open stream. Its value was the main client when the stream began. */
  readonly #streams = new Map<() => void, Client>();
  /** The clients that the last redial replaced. They stay open, so that their writes can finish. */
  #replaced: readonly Client[] = [];
  #nextRedialMs = -Infinity;
  #redials = 0;
  /** The clients whose member has failed to serve a request, and has served no read since. */
  readonly #refused = new WeakSet<Client>();
  /** The clients that await a reply, with the bytes that each had received at its last request. */
  readonly #expecting = new Map<Client, number>();

  constructor(grpc: Grpc, endpoints: readonly string[], create: CreateClient, endsWrites: boolean) {
    this.#grpc = grpc;
    this.#endsWrites = endsWrites;
    this.#endpoints = endpoints;
    this.#create = create;
    this.#clients = endpoints.map((each) => create(each));
    this.#bulkClients = endpoints.map((each) => create(each));
  }

  unary(
    path: string,
    request: Uint8Array,
    signal?: AbortSignal,
    { isBulk = false, isRead = false }: GrpcCallKind = {},
  ): Promise<Uint8Array> {
    const client = this.#client();
    return new Promise((resolve, reject) => {
      const settle = (error: ServiceError | null, response?: Uint8Array): void => {
        stopWaiting();
        this.#flights.delete(flight);
        sender.sockets.noteMessage(response?.length ?? 0);
        if (error === null && isRead) this.#refused.delete(sender);
        if (error === null) resolve(response ?? new Uint8Array());
        else reject(this.#handleError(client, sender, error));
      };
      const sender = isBulk ? this.#bulkClient() : client;
      const call = sender.makeUnaryRequest(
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
      const flight: Flight = {
        client,
        sender,
        sentAt: performance.now(),
        partialBytesBefore: sender.sockets.partialBytes,
        abandon: isRead || this.#endsWrites ? abandon : undefined,
      };
      this.#flights.add(flight);
      this.#limitHandshake(sender, call, reject);
      this.#expectReply(sender);
    });
  }

  duplex(path: string, handler: GrpcStreamHandler, isBulk = false): GrpcStream {
    const client = this.#client();
    const sender = isBulk ? this.#bulkClient() : client;
    const call = sender.makeBidiStreamRequest(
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
    this.#limitHandshake(sender, call, end);
    call.once("data", () => this.#refused.delete(sender));
    call.on("data", (bytes: Buffer) => {
      sender.sockets.noteMessage(bytes.length);
      handler.received(bytes);
    });
    call.on("error", (error: ServiceError) => end(this.#handleError(client, sender, error)));
    call.on("end", () => end(new GrpcStatus(UNAVAILABLE, "the stream was ended", false)));
    return {
      send: (bytes) => {
        call.write(bytes);
        this.#expectReply(sender);
      },
      end: () => call.end(),
      pause: () => call.pause(),
      resume: () => call.resume(),
      cancel: () => call.cancel(),
    };
  }

  isBlocked(ms: number, bytes: number): boolean {
    const sentBy = performance.now() - ms;
    for (const { client, sender, sentAt, partialBytesBefore } of this.#flights) {
      if (sentAt > sentBy) break;
      if (client !== this.#client()) return true;
      if (sender.sockets.partialBytes - partialBytesBefore >= bytes) return true;
    }
    return false;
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
    for (const client of [
      ...this.#clients,
      ...this.#bulkClients,
      ...this.#replaced,
      ...this.#probed,
    ])
      client.close();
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

  /**
   * Returns the main client while that is disconnected, so that an outage causes no extra attempts
   * to connect. It also does so while a second connection is refused or hangs.
   */
  #bulkClient(): Client {
    const { CONNECTING, READY, TRANSIENT_FAILURE } = this.#grpc.connectivityState;
    const main = this.#client();
    const bulk = this.#bulkClients[this.#at % this.#clients.length] as Client;
    if (stateOf(bulk) !== CONNECTING) this.#hung.delete(bulk);
    const isUsable = stateOf(bulk) !== TRANSIENT_FAILURE && !this.#hung.has(bulk);
    return stateOf(main) === READY && isUsable ? bulk : main;
  }

  /**
   * Ends a call that waits too long for a handshake. Its retry goes to the next member, or to the
   * main client if `sender` is a bulk client.
   */
  #limitHandshake(sender: Client, call: { cancel(): void }, end: (why: GrpcStatus) => void): void {
    const { IDLE, CONNECTING } = this.#grpc.connectivityState;
    const [isBulk, at, deadline] = [sender !== this.#client(), this.#at, Date.now() + HANDSHAKE_MS];
    // This sees every change of state, so it never ends a call that a connection has carried.
    const check = (timeout?: Error): void => {
      const state = stateOf(sender);
      if (state !== IDLE && state !== CONNECTING) return;
      if (timeout === undefined)
        return sender.getChannel().watchConnectivityState(state, deadline, check);
      if (isBulk) this.#hung.add(sender);
      else if (this.#at === at) this.#at++;
      end(new GrpcStatus(UNAVAILABLE, `no handshake within ${HANDSHAKE_MS} ms`, true));
      call.cancel();
    };
    if (isBulk || this.#clients.length > 1) check();
  }

  #expectReply(sender: Client): void {
    const { bytesRead } = sender.sockets;
    if (sender !== this.#client() || !(bytesRead > 0)) return;
    const isChecked = this.#expecting.has(sender);
    this.#expecting.set(sender, bytesRead);
    if (!isChecked) void this.#leaveIfFrozen(sender);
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
    // Renewals and watches move when their streams end. Writes stay, because a slow upload is silent too.
    for (const [abandon, owner] of this.#streams) if (owner === client) abandon();
  }

  /** `client` was the main client when the call began. `sender` is that client or its bulk client. */
  #handleError(client: Client, sender: Client, error: ServiceError): GrpcStatus {
    // A learner refuses a request before it executes anything, so any request can be retried.
    const isLearner = LEARNER.test(error.details);
    const code = isLearner ? UNAVAILABLE : error.code;
    const unsent = isLearner || (code === UNAVAILABLE && UNSENT.test(error.details));
    const lost = stateOf(client) === this.#grpc.connectivityState.TRANSIENT_FAILURE;
    // A partitioned member still accepts connections but cannot serve requests.
    const cannotServe = isLearner || (code === UNAVAILABLE && CANNOT_SERVE.test(error.details));
    if (client === this.#client() && !this.#replaced.includes(sender)) {
      if (cannotServe) this.#refused.add(sender);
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
    const [from, count] = [this.#at, this.#clients.length];
    if (count === 1) void this.#redial();
    for (let to = from + 1; to < from + count; to++) {
      const other = this.#clients[to % count] as Client;
      if (this.#probed.has(other) || this.#isClosed) continue;
      void this.#probe(other).then((canServe) => {
        if (this.#at !== from || !this.#isRefused) return;
        if (!canServe) return void this.#redial();
        // Behind a load balancer, the bulk client may have reached another member than `other`.
        const isBulkRefused = this.#refused.has(this.#bulkClients[to % count] as Client);
        const endpoint = this.#endpoints[to % count] as string;
        this.#moveTo(to, other, isBulkRefused ? this.#create(endpoint) : undefined);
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
    for (const target of targets) void this.#tryTarget(index, () => this.#create(endpoint, target));
  }

  /** Moves to a new client of the endpoint at `index`, if it can serve before the next redial. */
  async #tryTarget(index: number, create: () => Client): Promise<void> {
    const [fresh, untilMs] = [create(), this.#nextRedialMs];
    while (this.#isRefused && performance.now() < untilMs) {
      if ((await this.#probe(fresh)) && this.#isRefused) {
        const main = this.#client();
        // If a working main client were replaced too, a round-robin balancer could send each new
        // bulk client to the same member.
        if (main === this.#clients[index] && !this.#refused.has(main))
          this.#moveTo(index, main, fresh);
        else this.#moveTo(index, fresh, create());
        return;
      }
      if (stateOf(fresh) !== this.#grpc.connectivityState.READY) break;
      await sleep(TICK_MS, undefined, { ref: false });
    }
    fresh.close();
  }

  /** Makes the endpoint `at` the current one, with these clients. */
  #moveTo(at: number, main: Client, bulk: Client | undefined): void {
    this.#at = at;
    this.#refused.delete(main);
    if (bulk !== undefined) {
      const index = at % this.#clients.length;
      for (const client of this.#replaced) client.close();
      this.#replaced = [
        ...this.#clients.splice(index, 1, main),
        ...this.#bulkClients.splice(index, 1, bulk),
      ].filter((client) => client !== main);
    }
    // A partitioned member holds its reads for seconds, and a renewal may wait for one of them.
    for (const { abandon } of this.#flights) abandon?.();
  }

  /**
   * Sends a read without a key. A learner or a member without a leader refuses it for that reason.
   * Any other member only reports the missing key or login.
   */
  async #probe(client: Client): Promise<boolean> {
    const { CANCELLED, DEADLINE_EXCEEDED, INTERNAL } = this.#grpc.status;
    const failures = [UNAVAILABLE, CANCELLED, DEADLINE_EXCEEDED, INTERNAL];
    const [metadata, options] = [this.#metadata(true), { deadline: Date.now() + HANDSHAKE_MS }];
    this.#probed.add(client);
    const error = await new Promise<ServiceError | null>((done) => {
      client.makeUnaryRequest(RANGE_PATH, toBuffer, toBuffer, Buffer.of(), metadata, options, done);
    });
    this.#probed.delete(client);
    return error === null || !(failures.includes(error.code) || LEARNER.test(error.details));
  }

  /** True while a client of the current endpoint needs another member. */
  get #isRefused(): boolean {
    const bulk = this.#bulkClients[this.#at % this.#clients.length] as Client;
    return !this.#isClosed && (this.#refused.has(this.#client()) || this.#refused.has(bulk));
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
