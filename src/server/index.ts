/**
 * The server. One port serves the native protocol, the HTTP protocol, the status pages and, with
 * `etcdApi`, the etcd v3 API (gRPC and JSON), either all in plaintext or all over TLS.
 *
 * Invariants:
 * - I1 A connection's first bytes select its protocol (`net/detect-protocol.ts`).
 * - I2 A non-loopback address requires TLS. It also requires either client certificates or user
 *   authentication. If it relies on user authentication, that cannot be disabled. `insecureBind`
 *   lifts these requirements.
 * - I3 `close` stops accepting requests, completes those in flight, then closes the replica with a
 *   snapshot.
 * - I4 Connections may buffer a quarter of the heap's size, and watches may take an eighth.
 */
import type { Server, Socket } from "node:net";
import type { Failure } from "../base/errors.ts";
import { OPEN_END } from "../contract/requests.ts";
import { SYSTEM, type AuthCommand } from "../contract/auth.ts";
import { openDriver } from "../store/driver/driver.ts";
import type { Driver } from "../store/driver/api.ts";
import { hostClock } from "../host/clock.ts";
import { hostSha256 } from "../host/digest.ts";
import { hostHeapBytes } from "../host/heap.ts";
import { registry, type Registry } from "../host/meter.ts";
import { streamOf } from "../host/network.ts";
import { hostPasswords } from "../host/passwords.ts";
import type { Tokens } from "../base/ports/tokens.ts";
import { isLoopback } from "../base/ports/network.ts";
import { parseBasePath } from "../protocol/base-path.ts";
import { requireOrigins } from "../protocol/browsers.ts";
import { Acceptor, DRAIN_MS } from "../store/service/acceptor.ts";
import { asUser } from "../store/service/auth/as-user.ts";
import { Authenticator, type Credentials } from "../store/service/auth/authenticator.ts";
import { sharedTokens } from "../store/service/auth/shared-tokens.ts";
import { isJoining, requireAuth, requireUsers } from "../store/service/auth/require-auth.ts";
import type { Cluster } from "../store/service/cluster/cluster.ts";
import { EtcdContext, type EtcdSettings } from "./etcd/context.ts";
import { etcdMethods } from "./etcd/services.ts";
import { withForwarding } from "../store/service/cluster/forwarding.ts";
import { LeaderGuard } from "./grpc/leader-guard.ts";
import type { Methods, MethodsFor } from "./grpc/method.ts";
import { FairScheduler } from "../store/service/fair-scheduler.ts";
import { limitWatches } from "../store/service/watch-limit.ts";
import { coalesce, limitWaiting } from "./coalesce.ts";
import { ResetLimiter } from "./http/reset-limiter.ts";
import {
  bindAll,
  parseListen,
  authRequiredError,
  addressNeedingAuth,
  type Address,
  type Bound,
} from "./net/addresses.ts";
import { TOKEN_TTL_S, tokensFor } from "./auth-tokens.ts";
import { Member, type MemberContext } from "./cluster/member.ts";
import { type ClientConnection, Clients } from "./net/clients.ts";
import { detectProtocol } from "./net/detect-protocol.ts";
import { Http2Connection } from "./http/http2-connection.ts";
import { refuseHttp2 } from "./http/http2-refusal.ts";
import type { ProtocolParts } from "./http/protocol.ts";
import { HttpRouter } from "./http/router.ts";
import { type Caller, isReady, type PageSource } from "./http/status-pages.ts";
import { leaderChangeCounter, ServerMetrics, type Connections } from "./metrics.ts";
import { onDemand } from "./on-demand.ts";
import { OperatorLog } from "./operator-log.ts";
import {
  driverOptions,
  ETCD_VERSION,
  type ServerOptions,
  type VersionedOptions,
} from "./options.ts";
import { RpcMetrics } from "./grpc/metrics.ts";
import { SocketLimit } from "./net/socket-limit.ts";
import { tlsGate, type TlsGate } from "./net/tls.ts";

export interface RunningServer {
  /** The URL to pass to `connect()`. */
  readonly url: string;
  /** The bound addresses as URLs for HTTP and etcd clients: `http://HOST:PORT`. */
  readonly clientUrls: readonly string[];
  /** @internal */
  readonly driver: Driver;
  /**
   * Calls `listener` if the server stops by itself. Possible causes are a failed disk flush, a bug,
   * or rejection by the other members.
   */
  onStopped(listener: (failure: Failure) => void): void;
  /** Returns whether `/readyz` passes: the server is a voter, reaches a majority and is not stopping. */
  isReady(): Promise<boolean>;
  /** Finishes the requests in flight, then closes the server. Idempotent. */
  close(): Promise<void>;
}

const WATCH_PROGRESS_MS = 600_000;
/** How long a client may take to read its last bytes at shutdown. */
const LAST_WRITE_MS = 1_000;
const EARLY_CONNECTIONS_MAX = 1_024;
const JOIN_POLL_MS = 50;
const TOKENS_WITHOUT_USERS =
  "the token file protects the data, but anybody who reaches this port can add the first user or a member. Enable users";

export type { ServerEvent } from "./operator-log.ts";
export type { ServerOptions } from "./options.ts";
export type { Failure } from "../base/errors.ts";
export type { InitialMember } from "./cluster/membership.ts";
export type { TlsConnectOptions } from "../host/tls-network.ts";

export async function startServer(options: ServerOptions = {}): Promise<RunningServer> {
  const addresses = [options.listen ?? "127.0.0.1:2379"].flat().map(parseListen);
  requireOrigins(options.allowOrigins ?? []);
  parseBasePath(options.basePath);
  const scheduler = new FairScheduler(hostClock);
  const tls = tlsGate(options, scheduler, options.warn ?? ((): void => {}));
  const isOpen = tls !== undefined && (options as VersionedOptions).allowsAnonymousTls === true;
  const isTrusted = isOpen || options.insecureBind === true || tls?.mutual === true;
  const exposed = addressNeedingAuth(addresses, tls, isTrusted);
  const meter = registry();
  const tokens = await tokensFor(options.authToken ?? "simple", options.authTokenTtlS);
  const { tokenFile, warn = (): void => {} } = options;
  const byToken =
    tokenFile === undefined
      ? undefined
      : (await import("./token-file.ts")).authorizeByFile(tokenFile, warn);
  const bound = await bindAll(addresses);
  const listeners = bound.map(({ listener }) => listener);
  // Queue the connections that arrive while the data is loading. Without a listener, they would be
  // lost.
  const early = new SocketLimit(EARLY_CONNECTIONS_MAX);
  const keep = (socket: Socket): void => early.add(socket);
  for (const listener of listeners) listener.on("connection", keep);
  const log = options.log === undefined ? undefined : new OperatorLog(options.log);
  let member: Member | undefined;
  let driver: Driver;
  try {
    const context = memberContext(options, bound, meter, scheduler);
    member = await Member.prepare(options, { ...context, needsUsers: exposed !== undefined });
    driver = await openDriver(driverOptions(options, meter, member.clusterOptions, log));
    if (!isTrusted) driver = await enforceAuth(driver, exposed);
  } catch (error) {
    for (const listener of listeners) listener.close();
    for (const socket of early) socket.destroy();
    await member?.close();
    throw error;
  }
  if (byToken !== undefined && !driver.users.state.enabled) warn(TOKENS_WITHOUT_USERS);
  // Only `simple` (random) auth tokens must be replicated to other members. Every member can verify
  // a JWT by itself.
  const needsReplication = tokens.renewed && member.links !== undefined;
  const provider = needsReplication
    ? replicateTokens(driver, tokens, options, () => running)
    : tokens;
  const authenticator = new Authenticator(driver, hostPasswords, provider);
  const running: Running = new Running(bound, {
    tls,
    isExposed: exposed !== undefined,
    driver,
    member,
    meter,
    authenticator,
    byToken,
    scheduler,
    options,
    log,
  });
  for (const listener of listeners) listener.off("connection", keep);
  for (const socket of early) if (!socket.destroyed) listeners[0]?.emit("connection", socket);
  await driver.announce(running.url);
  return running;
}

/** Wraps this member's token provider, `own`, so that its auth tokens are valid on all members. */
function replicateTokens(
  driver: Driver,
  own: Tokens,
  { authTokenTtlS = TOKEN_TTL_S }: ServerOptions,
  running: () => Running,
): Tokens {
  const submitCommand = (command: AuthCommand, done: () => void): void =>
    running().submitCommand(command, done);
  const ttlMs = authTokenTtlS * 1_000;
  return sharedTokens({ own, driver, submitCommand, clock: hostClock, sha256: hostSha256, ttlMs });
}

/**
 * Wraps `driver` so that authentication cannot be disabled while this or another member is exposed.
 * If this one is, and authentication is disabled, closes the driver and throws CONFIG.
 */
async function enforceAuth(driver: Driver, exposed: Address | undefined): Promise<Driver> {
  if (exposed !== undefined && !driver.users.state.enabled) {
    await driver.close();
    throw authRequiredError(exposed);
  }
  const isExposed = (url: string): boolean => {
    const host = /^(?:https|quorates):\/\/\[?(.+?)\]?:\d+$/.exec(url)?.[1];
    return host !== undefined && !isLoopback(host);
  };
  const isNeeded = (): boolean =>
    exposed !== undefined ||
    driver
      .members()
      .some(({ id, clientUrls }) => id !== driver.memberState().id && clientUrls.some(isExposed));
  return requireAuth(driver, isNeeded);
}

function memberContext(
  options: VersionedOptions,
  bound: readonly Bound[],
  meter: Registry,
  scheduler: FairScheduler,
): Omit<MemberContext, "needsUsers"> {
  const scheme = options.certFile === undefined ? "http" : "https";
  return {
    name: options.memberName ?? "default",
    dataDir: options.dataDir,
    clientUrls: options.advertise ?? bound.map(({ authority }) => `${scheme}://${authority}`),
    insecureBind: options.insecureBind === true,
    meter,
    scheduler,
    warn: options.warn ?? ((): void => {}),
  };
}

/** The components of a running server. */
interface Parts {
  readonly tls: TlsGate | undefined;
  /** True if only users protect an address that other machines can reach. */
  readonly isExposed: boolean;
  readonly driver: Driver;
  readonly member: Member;
  readonly meter: Registry;
  readonly authenticator: Authenticator;
  readonly byToken: ProtocolParts["byToken"];
  readonly scheduler: FairScheduler;
  readonly options: ServerOptions;
  readonly log: OperatorLog | undefined;
}

class Running implements RunningServer {
  readonly url: string;
  readonly clientUrls: readonly string[];
  readonly driver: Driver;
  readonly #listeners: readonly Server[];
  readonly #tls: TlsGate | undefined;
  readonly #acceptor: Acceptor;
  /** Serves local processes that have access to the data directory. */
  readonly #local: Acceptor;
  readonly #grpcConnections = new Map<Http2Connection, Socket>();
  /** Byte totals of the gRPC connections that have closed. */
  #grpcReceived = 0;
  #grpcSent = 0;
  readonly #scheduler: FairScheduler;
  readonly #resetLimiter = new ResetLimiter();
  readonly #authenticator: Authenticator;
  readonly #member: Member;
  readonly #cluster: Cluster;
  /** A driver that forwards requests to the leader when necessary. */
  readonly #forwarding: Driver;
  readonly #leaderGuard: LeaderGuard | undefined;
  readonly #hasEtcdApi: boolean;
  readonly #settings: EtcdSettings;
  readonly #clients: Clients;
  readonly #metrics: ServerMetrics;
  readonly #loadObjectMetrics: () => Promise<(caller: Caller) => Promise<string>>;
  readonly #rpcs: RpcMetrics;
  readonly #pages: PageSource;
  readonly #http: HttpRouter;
  readonly #log: OperatorLog | undefined;
  #draining = false;
  #closing: Promise<void> | undefined;

  constructor(bound: readonly Bound[], parts: Parts) {
    const { tls, driver, member, meter, authenticator, scheduler, options } = parts;
    this.#scheduler = scheduler;
    this.#tls = tls;
    this.#authenticator = authenticator;
    this.#member = member;
    const { cluster, forwarder } = member.begin(driver);
    this.#cluster = cluster;
    this.#log = parts.log;
    this.#log?.follow(driver, cluster);
    const forClients = requireUsers(limitWatches(driver, hostHeapBytes() / 8), {
      isExposed: parts.isExposed,
      hasTokenFile: parts.byToken !== undefined,
    });
    this.#forwarding = withForwarding(forClients, forwarder);
    const [scheme, own] = tls === undefined ? ["http", "quorate"] : ["https", "quorates"];
    this.url = `${own}://${bound[0]?.authority ?? ""}`;
    this.clientUrls = bound.map(({ authority }) => `${scheme}://${authority}`);
    this.driver = driver;
    this.#listeners = bound.map(({ listener }) => listener);
    this.#hasEtcdApi = options.etcdApi === true;
    if (cluster.isClustered)
      this.#leaderGuard = new LeaderGuard(driver, hostClock, options.electionMs);
    this.#settings = {
      version: options.reportVersion ?? ETCD_VERSION,
      watchProgressMs: options.watchProgressMs ?? WATCH_PROGRESS_MS,
    };
    const shared = { clock: hostClock, meter, cluster, scheduler };
    this.#acceptor = new Acceptor(
      { ...shared, driver: forClients, forwarding: this.#forwarding, authenticator },
      this.url,
    );
    const asSystem = (by: Driver): Driver => asUser(by, () => SYSTEM);
    const system = { driver: asSystem(driver), forwarding: asSystem(this.#forwarding) };
    this.#local = new Acceptor({ ...shared, ...system }, this.url);
    // Processes that open the same data directory connect over a local socket.
    driver.accept(this.#local.accept);
    const context = this.#contextOf(system.forwarding);
    this.#metrics = new ServerMetrics(meter);
    const warn = options.warn ?? ((): void => {});
    const needsLogin = (): boolean => parts.isExposed || driver.users.state.enabled;
    this.#clients = new Clients(hostHeapBytes() / 4, needsLogin, warn);
    this.#loadObjectMetrics = onDemand("the metrics of objects", warn, async () =>
      (await import("./object-metrics.ts")).objectMetrics(forClients, authenticator),
    );
    const countLeaderChange = leaderChangeCounter(meter);
    countLeaderChange(driver.memberState());
    driver.onMemberState(countLeaderChange);
    this.#rpcs = new RpcMetrics(this.#methodsFor({}), meter.prometheus);
    this.#pages = {
      etcdVersion: this.#settings.version,
      status: () => driver.status(),
      metrics: (caller) => this.#renderMetrics(caller),
      isLearner: () => cluster.isLearner,
      awaitsSnapshot: () => driver.memberState().awaitsSnapshot,
      ready: () => !this.#draining,
      read: limitWaiting(async () => void (await context.submit({ kind: "range", key: OPEN_END }))),
    };
    const gateway = this.#hasEtcdApi ? this.#etcdApi() : undefined;
    this.#http = new HttpRouter(gateway, this.#pages, scheduler, {
      driver: this.#forwarding,
      authenticator,
      leaderGuard: this.#leaderGuard,
      byToken: parts.byToken,
      members: () => cluster.members(),
      allowOrigins: options.allowOrigins ?? [],
      basePath: parseBasePath(options.basePath),
      isLoopback: bound.every(({ authority }) => isLoopback(parseListen(authority).host)),
      warn,
      log: options.log,
    });
    if (tls !== undefined) tls.onSecure = (socket): void => this.#accept(socket);
    for (const listener of this.#listeners)
      listener.on("connection", (socket) => {
        scheduler.accepted();
        if (tls === undefined) this.#accept(socket);
        else tls.admit(socket);
      });
  }

  /** Runs an auth command on the leader. */
  submitCommand(order: AuthCommand, done: () => void): void {
    this.#forwarding.submit({ kind: "auth", order }, undefined, done, SYSTEM);
  }

  onStopped(listener: (failure: Failure) => void): void {
    this.driver.onStopped(listener);
    this.#member.onRefused(listener);
  }

  isReady(): Promise<boolean> {
    return isReady(this.#pages);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.#member.handOver();
    this.#log?.close();
    this.#draining = true;
    const closed = Promise.all(
      this.#listeners.map(
        (listener) => new Promise<void>((resolve) => listener.close(() => resolve())),
      ),
    );
    const drained = Promise.all([
      this.#acceptor.drain(),
      this.#local.drain(),
      ...[...this.#grpcConnections.keys()].map((connection) => connection.drain()),
      this.#http.drain(),
    ]);
    const bound = setTimeout(() => this.#destroyAll(), DRAIN_MS);
    await drained;
    clearTimeout(bound);
    // In a cluster, disconnect clients now so that they can move to another member.
    if (this.#cluster.isClustered) this.#acceptor.end();
    try {
      await this.driver.close();
    } finally {
      await this.#member.close();
      this.#acceptor.end();
      this.#local.end();
      this.#destroyAll();
      await closed;
      this.#metrics.stop();
    }
  }

  #destroyAll(): void {
    this.#tls?.close();
    for (const { socket } of this.#clients.all) {
      socket.destroySoon();
      // A client that has stopped reading would keep its socket open forever.
      setTimeout(() => socket.destroy(), LAST_WRITE_MS).unref();
    }
  }

  #accept(socket: Socket): void {
    const client = this.#clients.admit(socket);
    detectProtocol(socket, (protocol, first) => {
      if (protocol === "native") return this.#native(client, first);
      if (protocol === "peer") return void socket.destroy();
      if (protocol === "http1") return this.#http.http1.accept(client, first);
      return this.#hasEtcdApi ? this.#http2(client, first) : refuseHttp2(socket, first);
    });
  }

  /**
   * Serves an HTTP/2 connection. Waits first if the client's address has recently reset too many
   * streams.
   */
  #http2(client: ClientConnection, first: Buffer): void {
    const { socket } = client;
    const penaltyMs = this.#resetLimiter.penaltyMs(
      socket.remoteAddress ?? "",
      hostClock.monotonicMs(),
    );
    if (penaltyMs === 0) return this.#grpc(client, first);
    socket.pause();
    const over = setTimeout(() => {
      socket.resume();
      this.#grpc(client, first);
    }, penaltyMs);
    socket.once("close", () => clearTimeout(over));
  }

  #grpc(client: ClientConnection, first: Buffer): void {
    const { socket } = client;
    if (this.#draining) return void socket.destroy();
    const connection = new Http2Connection(client, first, {
      methodsFor: this.#etcdApi(client.peerName),
      leaderGuard: this.#leaderGuard,
      authenticator: this.#authenticator,
      metrics: this.#rpcs,
      scheduler: this.#scheduler,
      resetLimiter: this.#resetLimiter,
      serveHttp: (request, response) => this.#http.serve(request, response, client),
    });
    this.#grpcConnections.set(connection, socket);
    socket.once("close", () => {
      this.#grpcReceived += socket.bytesRead;
      this.#grpcSent += socket.bytesWritten;
      this.#grpcConnections.delete(connection);
    });
  }

  /** `peerName` is the name in the client's certificate. */
  #etcdApi(peerName?: string): MethodsFor {
    return (token) => this.#methodsFor({ token, peerName });
  }

  /** Returns the etcd methods, bound to the user that `credentials` identify. */
  #methodsFor(credentials: Credentials): Methods {
    const driver = asUser(this.#forwarding, () => this.#authenticator.identify(credentials));
    return etcdMethods(this.#contextOf(driver), () => !this.#draining);
  }

  #contextOf(driver: Driver): EtcdContext {
    return new EtcdContext({
      driver,
      clock: hostClock,
      settings: this.#settings,
      sha256: hostSha256,
      authenticator: this.#authenticator,
      cluster: this.#cluster,
    });
  }

  #native(client: ClientConnection, first: Buffer): void {
    const { socket } = client;
    if (socket.destroyed) return;
    // Without a hello, the client tries the next member, and keeps its watches.
    if (isJoining(this.driver)) {
      socket.pause();
      return void setTimeout(
        () => (socket.resume(), this.#native(client, first)),
        JOIN_POLL_MS,
      ).unref();
    }
    let handler: ReturnType<Acceptor["accept"]> | undefined;
    streamOf(socket, `${socket.remoteAddress ?? "?"}:${socket.remotePort ?? 0}`, (stream) => {
      // One event-loop turn can release the replies of all connections.
      const write = (bytes: Uint8Array): boolean => {
        this.#clients.addTraffic(bytes.length);
        return stream.write(bytes);
      };
      handler = this.#acceptor.accept({ ...stream, write }, client);
      client.heldBytes = handler.heldBytes;
      return handler;
    });
    handler?.received(first);
  }

  readonly #renderOwnMetrics = coalesce(() =>
    this.#metrics.render(this.driver.status(), this.#connectionStats()),
  );

  async #renderMetrics(caller: Caller): Promise<string> {
    const renderObjects = await this.#loadObjectMetrics();
    return (await Promise.all([this.#renderOwnMetrics(), renderObjects(caller)])).join("");
  }

  #connectionStats(): Connections {
    const open = [...this.#grpcConnections.values()];
    return {
      native: this.#acceptor.count + this.#local.count,
      grpc: this.#grpcConnections.size,
      grpcReceived: open.reduce((sum, socket) => sum + socket.bytesRead, this.#grpcReceived),
      grpcSent: open.reduce((sum, socket) => sum + socket.bytesWritten, this.#grpcSent),
    };
  }
}
