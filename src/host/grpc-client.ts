/**
 * The gRPC client of the etcd backend. It uses `@grpc/grpc-js`, an optional peer dependency that is
 * loaded only when connecting to etcd.
 *
 * A call counts as certainly unsent only if the error message from grpc-js says that there was no
 * connection, or if its channel has been connecting ever since the call began. A call that a learner
 * has refused counts as unsent too.
 */
import type * as grpcJs from "@grpc/grpc-js";
import type { ChannelCredentials, ChannelOptions, Client, ServiceError } from "@grpc/grpc-js";
import { driverError } from "./driver-error.ts";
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
  const create = (endpoint: string): Client => {
    const isReady = (): boolean => stateOf(client) === grpc.connectivityState.READY;
    const limited = closingSilentSockets(credentials(grpc, tls), isReady);
    const client = new grpc.Client(endpoint, limited, channelOptions(endpoint, endpoints.length));
    return client;
  };
  return new GrpcJsClient(grpc, endpoints, create);
}

/**
 * Each channel accepts replies of any size and has its own connection. If a host name has three or
 * more addresses, each channel tries them in its own order. grpc-js never shuffles a list of two.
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

/**
 * Makes a channel close each new socket whose peer sends nothing, and then connect again. grpc-js
 * would wait for a frozen member without a limit, and only its credentials give access to the socket.
 */
function closingSilentSockets(
  given: ChannelCredentials,
  isReady: () => boolean,
): ChannelCredentials {
  // This method is experimental, so a later version of grpc-js may lack it.
  if (typeof given._createSecureConnector !== "function") return given;
  const createConnector = given._createSecureConnector.bind(given);
  given._createSecureConnector = (...args) => {
    const connector = createConnector(...args);
    const connect = connector.connect.bind(connector);
    connector.connect = (socket) =>
      new Promise((resolve, reject) => {
        const closeIfSilent = (): void => {
          // Other runtimes may not count the bytes of a socket that HTTP/2 has taken over.
          if (socket.bytesRead > 0 || isReady()) return;
          reject(new Error(`no handshake within ${SILENCE_MS} ms`));
          socket.destroy();
        };
        setTimeout(closeIfSilent, SILENCE_MS).unref();
        connect(socket).then(resolve, reject);
      });
    return connector;
  };
  return given;
}

const toBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);

class GrpcJsClient implements GrpcClient {
  readonly #grpc: Grpc;
  readonly #clients: Client[];
  /**
   * These connect at their first call. etcd sends 16 KiB of each stream in turn, so on a shared
   * connection a renewal would wait for every busy stream.
   */
  readonly #bulkClients: Client[];
  /** The bulk clients whose current handshake has taken too long. */
  readonly #hung = new Set<Client>();
  /**
   * The index of the current endpoint. It advances when that endpoint is unreachable or cannot
   * serve requests.
   */
  #at = 0;
  /** The clients that have been asked whether they can serve requests, and have yet to reply. */
  readonly #probed = new Set<Client>();
  /** Each of these ends a read in flight. */
  readonly #reads = new Set<() => void>();
  /** Creates another client for the endpoint. Undefined if there are several endpoints. */
  readonly #createAnother: (() => Client) | undefined;
  /** The clients that the last redial replaced. They stay open, so that their writes can finish. */
  #replaced: readonly Client[] = [];
  #nextRedialMs = -Infinity;

  constructor(grpc: Grpc, endpoints: readonly string[], create: (endpoint: string) => Client) {
    const [only] = endpoints.length === 1 ? endpoints : [];
    this.#grpc = grpc;
    this.#clients = endpoints.map(create);
    this.#bulkClients = endpoints.map(create);
    this.#createAnother = only === undefined ? undefined : () => create(only);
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
        this.#reads.delete(abandon);
        if (error === null) resolve(response ?? new Uint8Array());
        else reject(this.#handleError(client, error));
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
      if (isRead) this.#reads.add(abandon);
      this.#limitHandshake(sender, call, reject);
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
    this.#limitHandshake(sender, call, end);
    call.on("data", (bytes: Buffer) => handler.received(bytes));
    call.on("error", (error: ServiceError) => end(this.#handleError(client, error)));
    call.on("end", () => end(new GrpcStatus(UNAVAILABLE, "the stream was ended", false)));
    return {
      send: (bytes) => void call.write(bytes),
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

  #handleError(client: Client, error: ServiceError): GrpcStatus {
    // A learner refuses a request before it executes anything, so any request can be retried.
    const isLearner = LEARNER.test(error.details);
    const code = isLearner ? UNAVAILABLE : error.code;
    const unsent = isLearner || (code === UNAVAILABLE && UNSENT.test(error.details));
    const lost = stateOf(client) === this.#grpc.connectivityState.TRANSIENT_FAILURE;
    // A partitioned member still accepts connections but cannot serve requests.
    const cannotServe = isLearner || (code === UNAVAILABLE && CANNOT_SERVE.test(error.details));
    if (client === this.#client()) {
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
    if (this.#createAnother !== undefined) return this.#redial(this.#createAnother);
    const from = this.#at;
    for (let to = from + 1; to < from + this.#clients.length; to++) {
      const other = this.#clients[to % this.#clients.length] as Client;
      if (this.#probed.has(other) || this.#isClosed) continue;
      this.#probe(other, (canServe) => {
        if (!canServe || this.#at !== from) return;
        this.#at = to;
        this.#abandonReads();
      });
    }
  }

  /**
   * Moves to a new connection if its member can serve requests. A single endpoint may be a load
   * balancer, which then leads to another member.
   */
  #redial(create: () => Client): void {
    if (this.#probed.size > 0 || performance.now() < this.#nextRedialMs || this.#isClosed) return;
    this.#nextRedialMs = performance.now() + REDIAL_MS;
    const fresh = create();
    this.#probe(fresh, (canServe) => {
      if (!canServe || this.#isClosed) return fresh.close();
      for (const client of this.#replaced) client.close();
      this.#replaced = [
        ...this.#clients.splice(0, 1, fresh),
        ...this.#bulkClients.splice(0, 1, create()),
      ];
      this.#hung.clear();
      this.#abandonReads();
    });
  }

  /**
   * Sends a read without a key. A learner or a member without a leader refuses it for that reason.
   * Any other member only reports the missing key or login.
   */
  #probe(client: Client, done: (canServe: boolean) => void): void {
    const { CANCELLED, DEADLINE_EXCEEDED, INTERNAL } = this.#grpc.status;
    const failures = [UNAVAILABLE, CANCELLED, DEADLINE_EXCEEDED, INTERNAL];
    const onReply = (error: ServiceError | null): void => {
      this.#probed.delete(client);
      done(error === null || !(failures.includes(error.code) || LEARNER.test(error.details)));
    };
    const [metadata, options] = [this.#metadata(true), { deadline: Date.now() + HANDSHAKE_MS }];
    this.#probed.add(client);
    client.makeUnaryRequest(
      RANGE_PATH,
      toBuffer,
      toBuffer,
      Buffer.of(),
      metadata,
      options,
      onReply,
    );
  }

  /** A partitioned member holds its reads for seconds, and a renewal may wait for one of them. */
  #abandonReads(): void {
    for (const abandon of this.#reads) abandon();
  }

  get #isClosed(): boolean {
    return stateOf(this.#client()) === this.#grpc.connectivityState.SHUTDOWN;
  }
}

function stateOf(client: Client): grpcJs.connectivityState {
  return client.getChannel().getConnectivityState(false);
}

const RANGE_PATH = "/etcdserverpb.KV/Range";
const HANDSHAKE_MS = 3_000;
/** How long a new socket waits for its first byte. */
const SILENCE_MS = 5_000;
/** The shortest time between two redials. */
const REDIAL_MS = 1_000;
const UNAVAILABLE = 14;
const UNSENT =
  /^(No connection established|Name resolution failed|Channel has been shut down|Channel closed before)/;
const LEARNER = /^etcdserver: rpc not supported for learner/;
/** Matches the errors of a member that is partitioned or shutting down. */
const CANNOT_SERVE = /^etcdserver: (no leader|request timed out|server stopped)/;
