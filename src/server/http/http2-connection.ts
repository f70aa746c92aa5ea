/**
 * Serves HTTP/2 on an accepted socket. Runs gRPC calls, passes other requests to the HTTP handler,
 * and enforces the connection's limits.
 *
 * Invariants:
 * - I1 Streams, headers, resets and pings are limited. Exceeding a limit closes the connection.
 * - I2 `drain` refuses new calls, ends streaming calls, and resolves when the remaining calls have
 *   completed.
 *
 * Sources: gRPC over HTTP/2; grpc-go's ping policy (two strikes), as etcd enforces it.
 */
import type { Socket } from "node:net";
import { Slots } from "../../base/slots.ts";
import type { Methods } from "../grpc/method.ts";
import type { FairScheduler } from "../../store/service/fair-scheduler.ts";
import { DEFERRED_COST_MS, SerialQueue } from "../../store/service/fair-scheduler.ts";
import type { ResetLimiter } from "../http2/reset-limiter.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import { httpStatus } from "../grpc/response-headers.ts";
import { CODE } from "../http2/errors.ts";
import type { RequestHead } from "../http2/request-head.ts";
import { fieldOf } from "../http2/request-head.ts";
import type { Http2Stream, StreamEvents } from "../http2/stream.ts";
import type { ServeHttp } from "./exchange.ts";
import { serveStream } from "./exchange.ts";
import type { RpcMetrics } from "../grpc/metrics.ts";
import type { CallOwner, LargeResponse } from "../grpc/call.ts";
import { GrpcCall, stopReceiving } from "../grpc/call.ts";
import { Http2Socket } from "./http2-socket.ts";
import type { Route } from "../grpc/route.ts";
import { httpRefusal, routeOf, isGrpc } from "../grpc/route.ts";

/**
 * Minimum ping interval for a client with open calls. Without open calls, the minimum is two hours.
 */
const PING_MIN_MS = 5_000;
const PING_IDLE_MIN_MS = 7_200_000;
const PING_STRIKES_MAX = 2;
/** Maximum bytes buffered for incomplete messages, across all calls. */
const BUFFERED_BYTES_MAX: number = 64 << 20;
/**
 * An upper bound on the size of a ping acknowledgement plus a window update. If the server wrote
 * more than this between two pings, it must also have sent data.
 */
const ACKNOWLEDGING_BYTES = 40;

/** Dependencies shared by all connections of a server. */
export interface GrpcParts {
  readonly methodsFor: (token: string | undefined) => Methods;
  readonly metrics: RpcMetrics;
  readonly scheduler: FairScheduler;
  readonly resetLimiter: ResetLimiter;
  /** Serves requests that do not have a gRPC content type. */
  readonly serveHttp: ServeHttp;
}

export class GrpcConnection implements CallOwner {
  readonly #scheduler: FairScheduler;
  readonly #largeResponses = new SerialQueue();
  /** Calls whose input will be processed in a later time slice of this connection. */
  readonly #deferred = new Set<GrpcCall>();
  readonly #methodsFor: (token: string | undefined) => Methods;
  /**
   * The method table for the auth token of the last call. It is cached because most clients use a
   * single token.
   */
  #methods: { readonly token: string | undefined; readonly of: Methods } | undefined;
  #route: { readonly head: RequestHead; readonly of: Route } | undefined;
  readonly #metrics: RpcMetrics;
  readonly #serveHttp: ServeHttp;
  readonly #calls = new Slots<GrpcCall>();
  #onIdle: () => void = () => {};
  #lastPing = -Infinity;
  #strikes = 0;
  readonly #socket: Socket;
  readonly #http2: Http2Socket;
  #sentAtPing = 0;
  #bufferedBytes = 0;

  /**
   * Takes over `socket`. `first` holds the bytes already read from it. `methodsFor` takes an auth
   * token and returns methods that run as that token's user.
   */
  constructor(
    socket: Socket,
    first: Uint8Array,
    { methodsFor, metrics, scheduler, resetLimiter, serveHttp }: GrpcParts,
  ) {
    const address = socket.remoteAddress ?? "";
    this.#scheduler = scheduler;
    this.#methodsFor = methodsFor;
    this.#metrics = metrics;
    this.#serveHttp = serveHttp;
    this.#socket = socket;
    this.#http2 = new Http2Socket(socket, scheduler, {
      opened: (stream, head) => this.#open(stream, head),
      pinged: () => this.#ping(),
      resume: () => this.#resume(),
      countReset: (nowMs) => {
        this.charge(DEFERRED_COST_MS.reset);
        return resetLimiter.countReset(address, nowMs);
      },
    });
    this.#http2.received(first);
  }

  async drain(): Promise<void> {
    if (this.#socket.destroyed) return;
    const closed = new Promise<void>((resolve) => this.#socket.once("close", () => resolve()));
    this.#http2.drain();
    const idle = new Promise<void>((resolve) => (this.#onIdle = resolve));
    for (const call of this.#calls.all()) call.drain(etcdError("stopped"));
    if (this.#calls.size === 0) this.#onIdle();
    await Promise.race([idle, closed]);
    this.#http2.flush();
  }

  trackBuffered(bytes: number): boolean {
    this.#bufferedBytes += bytes;
    return this.#bufferedBytes <= BUFFERED_BYTES_MAX;
  }

  isTurnOver(): boolean {
    return this.#http2.turn.isOver("large");
  }

  charge(ms: number): void {
    this.#http2.turn.charge(ms);
  }

  defer(call: GrpcCall): void {
    this.#deferred.add(call);
    this.#http2.turn.wait();
  }

  encodeLarge(pieces: Iterable<Uint8Array>, isCancelled: () => boolean): LargeResponse {
    return this.#largeResponses.run(() => this.#scheduler.run(pieces, isCancelled));
  }

  /** Resumes the deferred calls in FIFO order, before more input is read. */
  #resume(): void {
    for (const call of this.#deferred) {
      this.#deferred.delete(call);
      call.resume();
      if (this.isTurnOver()) return;
    }
  }

  closed(call: GrpcCall): void {
    this.#deferred.delete(call);
    this.#calls.take(call.slot);
    if (this.#calls.size === 0) this.#onIdle();
  }

  #open(stream: Http2Stream, head: RequestHead): StreamEvents {
    if (this.#route === undefined || this.#route.head !== head) {
      if (!isGrpc(head))
        return serveStream(stream, head, (bytes) => this.trackBuffered(bytes), this.#serveHttp);
      const refused = httpRefusal(head);
      if (refused !== undefined) return refuse(stream, refused);
      this.#route = { head, of: routeOf(head, this.#methodsOf(head), this.#metrics) };
    }
    const call = new GrpcCall(stream, this.#route.of, this);
    call.slot = this.#calls.add(call);
    call.start();
    return call;
  }

  #methodsOf(head: RequestHead): Methods {
    const token = fieldOf(head, "token") ?? fieldOf(head, "authorization");
    if (this.#methods === undefined || this.#methods.token !== token)
      this.#methods = { token, of: this.#methodsFor(token) };
    return this.#methods.of;
  }

  /**
   * Enforces the ping policy. Frequent pings are allowed only while data is flowing, because
   * clients then use pings to measure latency.
   */
  #ping(): void {
    const now = performance.now();
    const least = this.#calls.size > 0 ? PING_MIN_MS : PING_IDLE_MIN_MS;
    // Count bytes rather than messages, because a client may send a ping after every frame of a
    // large message.
    const sent = this.#socket.bytesWritten - this.#sentAtPing;
    if (sent > ACKNOWLEDGING_BYTES) this.#strikes = 0;
    else if (now - this.#lastPing < least) this.#strikes++;
    this.#sentAtPing = this.#socket.bytesWritten;
    this.#lastPing = now;
    if (this.#strikes > PING_STRIKES_MAX) this.#http2.fail(CODE.enhanceYourCalm, "too_many_pings");
  }
}

/** Rejects an invalid gRPC request with an HTTP status. */
function refuse(stream: Http2Stream, status: number): StreamEvents {
  const ignored = (): void => {};
  stream.respond(httpStatus(status), true);
  stopReceiving(stream);
  return { received: ignored, finished: ignored, drained: ignored, closed: ignored };
}
