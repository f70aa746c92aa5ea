/**
 * The gRPC client of the etcd backend. It uses `@grpc/grpc-js`, an optional peer dependency that is
 * loaded only when connecting to etcd.
 *
 * A call counts as certainly unsent only if the error message from grpc-js says that there was no
 * connection, or if its channel has been connecting ever since the call began.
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
  const create = (endpoint: string): Client =>
    new grpc.Client(endpoint, credentials(grpc, tls), channelOptions(endpoint, endpoints.length));
  return new GrpcJsClient(grpc, endpoints.map(create), endpoints.map(create));
}

/** Each channel accepts replies of any size and has its own connection. */
const CHANNEL = {
  "grpc.max_receive_message_length": -1,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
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
  readonly #clients: readonly Client[];
  /**
   * These connect at their first call. etcd sends 16 KiB of each stream in turn, so on a shared
   * connection a renewal would wait for every busy stream.
   */
  readonly #bulkClients: readonly Client[];
  /** The bulk clients whose current handshake has taken too long. */
  readonly #hung = new Set<Client>();
  /**
   * The index of the current endpoint. It advances when that endpoint is unreachable or cannot
   * serve requests.
   */
  #at = 0;
  /** The clients that have been asked whether they know a leader, and have yet to reply. */
  readonly #probed = new Set<Client>();
  /** Each of these ends a read in flight. */
  readonly #reads = new Set<() => void>();

  constructor(grpc: Grpc, clients: readonly Client[], bulkClients: readonly Client[]) {
    this.#grpc = grpc;
    this.#clients = clients;
    this.#bulkClients = bulkClients;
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
    for (const client of [...this.#clients, ...this.#bulkClients]) client.close();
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
    if (needsLeader && this.#clients.length > 1) metadata.set("hasleader", "true");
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
   * grpc-js waits for a handshake without a limit. This ends the call instead. Its retry goes to the
   * next member, or to the main client if `sender` is a bulk client.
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
    const unsent = error.code === UNAVAILABLE && UNSENT.test(error.details);
    const lost = stateOf(client) === this.#grpc.connectivityState.TRANSIENT_FAILURE;
    // A partitioned member still accepts connections but cannot serve requests.
    const cannotServe = error.code === UNAVAILABLE && CANNOT_SERVE.test(error.details);
    if (client === this.#client()) {
      if (lost) this.#at++;
      else if (cannotServe) this.#findServingMember();
    }
    return new GrpcStatus(error.code, error.details, unsent);
  }

  /**
   * Moves to the first other member that replies and knows a leader. During an election, the current
   * member may be healthy while the next one is the leader that has failed.
   */
  #findServingMember(): void {
    const { CANCELLED, DEADLINE_EXCEEDED, INTERNAL } = this.#grpc.status;
    // Other errors, such as a missing permission, come after the member's check for a leader.
    const failures = [UNAVAILABLE, CANCELLED, DEADLINE_EXCEEDED, INTERNAL];
    const from = this.#at;
    for (let to = from + 1; to < from + this.#clients.length; to++) {
      const other = this.#clients[to % this.#clients.length] as Client;
      if (this.#probed.has(other) || stateOf(other) === this.#grpc.connectivityState.SHUTDOWN)
        continue;
      this.#probed.add(other);
      const onReply = (error: ServiceError | null): void => {
        this.#probed.delete(other);
        if (this.#at !== from || (error !== null && failures.includes(error.code))) return;
        this.#at = to;
        // A partitioned member holds its reads for seconds, and a renewal may wait for one of them.
        for (const abandon of this.#reads) abandon();
      };
      const [metadata, options] = [this.#metadata(true), { deadline: Date.now() + HANDSHAKE_MS }];
      other.makeUnaryRequest(
        STATUS_PATH,
        toBuffer,
        toBuffer,
        Buffer.of(),
        metadata,
        options,
        onReply,
      );
    }
  }
}

function stateOf(client: Client): grpcJs.connectivityState {
  return client.getChannel().getConnectivityState(false);
}

const STATUS_PATH = "/etcdserverpb.Maintenance/Status";
const HANDSHAKE_MS = 3_000;
const UNAVAILABLE = 14;
const UNSENT = /^(No connection established|Name resolution failed|Channel has been shut down)/;
/** Matches the errors of a member that is partitioned or shutting down. */
const CANNOT_SERVE = /^etcdserver: (no leader|request timed out|server stopped)/;
