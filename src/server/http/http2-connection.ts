/**
 * Serves HTTP/2 on an accepted socket, with `node:http2`. Runs gRPC calls, and passes other requests
 * to the HTTP handler.
 *
 * Invariants:
 * - I1 Input and calls are processed in the fair scheduler's slices. Calls go before further input.
 * - I2 An error of a stream or a session ends only that stream or session.
 * - I3 `drain` refuses new calls, ends streaming calls, and resolves when the remaining calls have
 *   completed.
 */
import {
  constants,
  createServer,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from "node:http2";
import { must } from "../../base/assert.ts";
import {
  DEFERRED_COST_MS,
  type FairScheduler,
  SerialQueue,
  type Task,
} from "../../store/service/fair-scheduler.ts";
import type { Authenticator } from "../../store/service/auth/authenticator.ts";
import { type CallOwner, GrpcCall, type LargeResponse } from "../grpc/call.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import type { LeaderGuard } from "../grpc/leader-guard.ts";
import type { Methods, MethodsFor, Sender } from "../grpc/method.ts";
import type { RpcMetrics } from "../grpc/metrics.ts";
import { httpRefusal, isGrpc, routeOf } from "../grpc/route.ts";
import { type ClientConnection, OPEN_REQUEST_BYTES } from "../net/clients.ts";
import { type PendingInput, type ServeHttp, serveStream } from "./exchange.ts";
import {
  CONNECTION_WINDOW,
  FloodGuard,
  type Guarded,
  HEADER_BYTES_MAX,
  SESSION_OPTIONS,
  STRANGER_STREAMS_MAX,
  UNSENT_BYTES_FULL,
} from "./http2-limits.ts";
import { Http2Socket } from "./http2-socket.ts";
import { Http2Stream, type StreamOwner } from "./http2-stream.ts";
import { senderOf } from "./identify.ts";
import type { ResetLimiter } from "./reset-limiter.ts";
import { SLICE_BYTES } from "./sliced-socket.ts";

/** A peer that has not sent SETTINGS within this time is disconnected. */
const SETTINGS_TIMEOUT_MS = 10_000;
/** How long GOAWAY may wait behind output that the peer does not read. */
const GOAWAY_TIMEOUT_MS = 1_000;
/** An estimate of the memory of an idle session. */
const SESSION_BYTES: number = 48 << 10;

/** What a connection needs from its server. */
export interface Http2Parts {
  readonly methodsFor: MethodsFor;
  /** Undefined on a standalone server. */
  readonly leaderGuard: LeaderGuard | undefined;
  readonly authenticator: Authenticator;
  readonly metrics: RpcMetrics;
  readonly scheduler: FairScheduler;
  readonly resetLimiter: ResetLimiter;
  /** Serves requests that do not have a gRPC content type. */
  readonly serveHttp: ServeHttp;
}

export class Http2Connection implements CallOwner, StreamOwner, Guarded {
  readonly usage: StreamOwner["usage"] = { heldBytes: 0, unsentBytes: 0 };
  readonly #parts: Http2Parts;
  readonly #client: ClientConnection;
  readonly #socket: Http2Socket;
  readonly #session: ServerHttp2Session;
  readonly #task: Task;
  readonly #largeResponses = new SerialQueue();
  readonly #calls = new Set<GrpcCall>();
  /** Calls that have input to process, in the order of its arrival. */
  readonly #ready = new Set<PendingInput>();
  /** The methods for the auth token of the last call. Most clients use a single token. */
  #methods: { readonly token: string | undefined; readonly of: Methods } | undefined;
  #openStreams = 0;
  #isWorking = false;
  #isDraining = false;
  #hasFailed = false;
  #onIdle: () => void = () => {};

  /** Takes over the client's socket. `first` holds the bytes already read from it. */
  constructor(client: ClientConnection, first: Buffer, parts: Http2Parts) {
    const { socket } = client;
    const guard = new FloodGuard(this);
    this.#parts = parts;
    this.#client = client;
    client.heldBytes = () =>
      SESSION_BYTES +
      this.#socket.heldBytes +
      this.#openStreams * OPEN_REQUEST_BYTES +
      this.usage.heldBytes +
      this.usage.unsentBytes;
    this.#task = parts.scheduler.task(() => this.#work(), client);
    this.#socket = new Http2Socket(socket, first, guard, () => this.#work());
    this.#session = openSession(this.#socket);
    this.#session.on("stream", (stream, headers) => this.#accept(stream, headers));
    this.#session.on("ping", () => guard.pinged());
    const timer = setTimeout(() => socket.destroy(), SETTINGS_TIMEOUT_MS).unref();
    this.#session.once("remoteSettings", () => clearTimeout(timer));
    this.#socket.once("close", () => {
      clearTimeout(timer);
      this.#session.destroy();
      this.#task.leave();
    });
  }

  async drain(): Promise<void> {
    this.#isDraining = true;
    if (!this.#session.destroyed) this.#session.goaway();
    for (const call of this.#calls) call.drain(etcdError("stopped"));
    if (this.hasStreams()) await new Promise<void>((resolve) => (this.#onIdle = resolve));
    // Node writes its pending frames in the next event-loop turn.
    await new Promise(setImmediate);
  }

  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  fail(reason: string): void {
    if (this.#hasFailed || this.#session.destroyed) return;
    this.#hasFailed = true;
    this.#session.goaway(constants.NGHTTP2_ENHANCE_YOUR_CALM, 0, Buffer.from(reason));
    setTimeout(() => this.#socket.destroy(), GOAWAY_TIMEOUT_MS).unref();
  }

  hasStreams(): boolean {
    return this.#openStreams > 0;
  }

  countReset(nowMs: number): boolean {
    this.charge(DEFERRED_COST_MS.reset);
    return this.#parts.resetLimiter.countReset(this.#client.socket.remoteAddress ?? "", nowMs);
  }

  charge(ms: number): void {
    this.#task.charge(ms);
  }

  schedule(call: PendingInput): void {
    this.#ready.add(call);
    if (!this.#isWorking) this.#task.wait();
  }

  encodeLarge(pieces: Iterable<Uint8Array>, isCancelled: () => boolean): LargeResponse {
    return this.#largeResponses.run(() => this.#parts.scheduler.run(pieces, isCancelled));
  }

  closed(call: GrpcCall): void {
    this.#ready.delete(call);
    this.#calls.delete(call);
    this.#parts.leaderGuard?.delete(call);
  }

  /** Works until nothing is left or the connection's slice of time is over. */
  #work(): void {
    if (this.#isWorking || !this.#task.begin()) return;
    this.#isWorking = true;
    try {
      while (this.#step()) if (this.#task.isOver("large")) break;
    } finally {
      this.#isWorking = false;
      this.#task.end();
    }
  }

  /** Returns false if there was nothing to do. */
  #step(): boolean {
    if (this.#hasFailed) return false;
    const [call] = this.#ready;
    if (call === undefined) return this.#socket.feed(SLICE_BYTES);
    this.#ready.delete(call);
    call.step();
    return true;
  }

  #accept(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    // The event `close` follows each error.
    stream.on("error", () => {});
    if (stream.closed || stream.destroyed) return;
    const token = headers["token"]?.toString() ?? headers.authorization;
    const sender = senderOf(this.#parts.authenticator, this.#client, token);
    const isFull =
      this.usage.unsentBytes > UNSENT_BYTES_FULL ||
      (this.#client.isStranger && this.#openStreams >= STRANGER_STREAMS_MAX);
    if (this.#hasFailed || this.#isDraining || isFull)
      return stream.close(constants.NGHTTP2_REFUSED_STREAM);
    // Node applies this limit only after the client has acknowledged the server's settings.
    if (sizeOf(headers) > HEADER_BYTES_MAX)
      return stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    this.#openStreams++;
    stream.on("close", () => {
      if (--this.#openStreams === 0) this.#onIdle();
    });
    this.#serve(new Http2Stream(stream, this), headers, token, sender);
  }

  #serve(
    stream: Http2Stream,
    headers: IncomingHttpHeaders,
    token: string | undefined,
    sender: Sender,
  ): void {
    if (!isGrpc(headers))
      return serveStream(stream, headers, this.#parts.serveHttp, (input) => this.schedule(input));
    const status = httpRefusal(headers);
    if (status !== undefined) return stream.respondOnly({ ":status": status });
    const { methodsFor, metrics } = this.#parts;
    if (this.#methods === undefined || this.#methods.token !== token)
      this.#methods = { token, of: methodsFor(token) };
    const route = routeOf(headers, this.#methods.of, metrics);
    const guard = headers["hasleader"] === "true" ? this.#parts.leaderGuard : undefined;
    const refusal = guard?.refusal;
    const call = new GrpcCall(
      stream,
      refusal ? { ...route, method: refusal } : route,
      this,
      sender,
    );
    if (guard !== undefined && "open" in route.method) guard.add(call);
    this.#calls.add(call);
    call.start();
  }
}

function openSession(socket: Http2Socket): ServerHttp2Session {
  let opened: ServerHttp2Session | undefined;
  createServer(SESSION_OPTIONS)
    .once("session", (session) => (opened = session))
    .emit("connection", socket);
  const session = must(opened, "a connection opens its session at once");
  // Node closes the socket after each error.
  session.on("error", () => {});
  // Node calls `close` when the client sends GOAWAY. A closed session refuses each new stream while
  // it is still parsing, and that has corrupted the heap of Node. So no session enters that state.
  session.close = () => {};
  session.setLocalWindowSize(CONNECTION_WINDOW);
  return session;
}

function sizeOf(headers: IncomingHttpHeaders): number {
  let bytes = 0;
  for (const [name, value] of Object.entries(headers)) bytes += name.length + String(value).length;
  return bytes;
}
