/**
 * One gRPC call on an HTTP/2 stream: headers, messages, deadline and final status.
 *
 * Invariants:
 * - I1 A call ends once, with one status.
 * - I2 Reading pauses while the client is not reading its responses. A burst of input is processed
 *   over several turns.
 * - I3 When a call ends, its deadline timer is cancelled and its handler is notified.
 *
 * The methods are in `../etcd`, and the connection limits in `../http/http2-connection.ts`.
 */
import type { Call, Incoming, Outgoing, UnaryMethod } from "./method.ts";
import { statusOf } from "./etcd-statuses.ts";
import { RESPONSE_HEADERS, OK_TRAILERS, statusOnly, statusTrailers } from "./response-headers.ts";
import { frame, frameHead, MessageReader, writeFrame } from "./framing.ts";
import { GRPC, RpcStatus } from "./status.ts";
import { CODE } from "../http2/errors.ts";
import type { Http2Stream, StreamEvents } from "../http2/stream.ts";
import { encodeChunks, findLongList } from "./chunks.ts";
import { ProtoWriter } from "../../wire/protobuf.ts";
import type { Route } from "./route.ts";

/** Maximum request size: 1.5 MiB of content plus 512 KiB of overhead, as in etcd. */
export const REQUEST_BYTES_MAX: number = 2 << 20;
/** The longest delay that Node's timers accept. */
export const DELAY_MAX_MS: number = 0x7fff_ffff;

/** Bytes buffered in one event-loop turn before `send` returns false. */
const BUFFERED_BYTES: number = 256 << 10;

/** Bytes of input to process before checking whether the connection has used up its time slice. */
const SLICE_BYTES: number = 2 << 10;

/** Resets the stream if the client is still sending after the response has ended. */
export function stopReceiving(stream: Http2Stream): void {
  if (stream.remoteEnded || stream.closed) return;
  // Delay the reset. The client's END_STREAM might already be waiting in the unprocessed input.
  setImmediate(() => {
    if (!stream.remoteEnded) stream.reset(CODE.noError);
  });
}

/** The encoded chunks of a large response, or undefined if the call was cancelled. */
export type LargeResponse = Promise<readonly Uint8Array[] | undefined>;

/** The connection operations that a call uses. */
export interface CallOwner {
  /**
   * Returns whether the connection has used up its time slice and must yield to other connections.
   */
  isTurnOver(): boolean;
  /**
   * Counts `ms` against the connection's share of CPU time. Use it for work that a request causes
   * indirectly, such as garbage collection.
   */
  charge(ms: number): void;
  /** Schedules `call.resume()` for a later time slice of the connection. */
  defer(call: GrpcCall): void;
  /** Encodes a large response. A connection encodes its large responses one at a time, in order. */
  encodeLarge(pieces: Iterable<Uint8Array>, isCancelled: () => boolean): LargeResponse;
  /**
   * Adds `bytes` to the total buffered for incomplete messages. Returns false if the total exceeds
   * the limit.
   */
  trackBuffered(bytes: number): boolean;
  /** Called when the call has ended and its stream has closed. */
  closed(call: GrpcCall): void;
}

export class GrpcCall implements Call, Outgoing<object>, StreamEvents {
  readonly #stream: Http2Stream;
  readonly #route: Route;
  readonly #owner: CallOwner;
  readonly #reader = new MessageReader(REQUEST_BYTES_MAX);
  #incoming: Incoming<object> | undefined;
  /**
   * Buffered bytes of an incomplete message, as last reported to the connection through
   * `trackBuffered`.
   */
  #reportedBytes = 0;
  #started = false;
  #sendBuffer: ProtoWriter | undefined;
  /** True while the send buffer is full. */
  #full = false;
  #running = false;
  /**
   * Unprocessed input. It waits for the connection's next time slice, or for the client to read its
   * responses.
   */
  #pendingInput: Uint8Array | undefined;
  #ended = false;
  #deadline: ReturnType<typeof setTimeout> | undefined;
  #aborting: AbortController | undefined;
  requestBytes = 0;
  /** The call's index in its connection's table of open calls. */
  slot = 0;

  constructor(stream: Http2Stream, route: Route, owner: CallOwner) {
    this.#stream = stream;
    this.#route = route;
    this.#owner = owner;
    route.counter?.begun();
  }

  /** Created lazily, because most calls never use it. */
  get signal(): AbortSignal {
    this.#aborting ??= new AbortController();
    if (this.#ended) this.#aborting.abort();
    return this.#aborting.signal;
  }

  start(): void {
    const { method, timeoutMs } = this.#route;
    if (method instanceof RpcStatus) return this.end(method);
    this.#setDeadline(timeoutMs);
    if (method.kind === "unary") return;
    try {
      this.#incoming = method.open(this);
    } catch (error) {
      this.end(statusOf(error));
    }
  }

  /**
   * Prepares for shutdown. Ends the call if it is streaming, and aborts its signal so that a
   * blocked handler stops waiting.
   */
  drain(reason: RpcStatus): void {
    if (this.#incoming !== undefined) this.end(reason);
    this.#aborting?.abort(reason);
  }

  charge(ms: number): void {
    this.#owner.charge(ms);
  }

  send(message: object): boolean {
    const { method } = this.#route;
    if (this.#ended || method instanceof RpcStatus) return true;
    if (!this.#stream.headSent) this.#stream.respond(RESPONSE_HEADERS, false);
    const buffer = (this.#sendBuffer ??= new ProtoWriter());
    if (buffer.length === 0) process.nextTick(() => this.#write());
    writeFrame(buffer, method.response, message);
    this.#full ||= this.#stream.wantsDrain || buffer.length >= BUFFERED_BYTES;
    if (this.#full) this.#stream.pause();
    return !this.#full;
  }

  /** Writes all buffered messages at once. */
  #write(): void {
    const buffer = this.#sendBuffer;
    if (buffer === undefined || buffer.length === 0 || this.#stream.closed) return;
    const room = this.#stream.write(buffer.take());
    if (room && this.#full) this.drained();
  }

  end(status?: RpcStatus): void {
    if (this.#ended) return;
    this.#write();
    this.#finish(status?.code ?? GRPC.ok);
    const stream = this.#stream;
    if (stream.headSent) stream.end(statusTrailers(status));
    else stream.respond(statusOnly(status), true);
    stopReceiving(stream);
  }

  /** Sends the complete response of a unary call. */
  #respond(response: object): void {
    if (this.#ended) return;
    const of = (this.#route.method as UnaryMethod).response;
    const long = findLongList(of, response);
    if (long === undefined) return this.#finishWith([frame(of, response)]);
    const pieces = encodeChunks(of, response, long);
    this.#owner
      .encodeLarge(pieces, () => this.#ended)
      .then(
        (parts) => parts === undefined || this.#finishWith([frameHead(parts), ...parts]),
        (error: unknown) => this.end(statusOf(error)),
      );
  }

  #finishWith(parts: readonly Uint8Array[]): void {
    if (this.#ended) return;
    this.#finish(GRPC.ok);
    const stream = this.#stream;
    stream.respond(RESPONSE_HEADERS, false);
    for (const part of parts) stream.write(part);
    stream.end(OK_TRAILERS);
    stopReceiving(stream);
  }

  #setDeadline(timeoutMs: number | undefined): void {
    if (timeoutMs === undefined) return;
    const onExpired = (): void => {
      this.end(new RpcStatus(GRPC.deadlineExceeded, "context deadline exceeded"));
    };
    this.#deadline = setTimeout(onExpired, Math.min(DELAY_MAX_MS, timeoutMs));
    this.#deadline.unref();
  }

  received(part: Uint8Array): void {
    if (this.#ended) return;
    try {
      this.#process(part);
      this.#reportBuffered(this.#reader.bufferedBytes);
    } catch (error) {
      this.end(statusOf(error));
    }
  }

  /** Processes input in slices, so that a burst does not delay other clients. */
  #process(part: Uint8Array): void {
    for (let at = 0; at < part.length && !this.#ended; at += SLICE_BYTES) {
      const mayYield = at > 0 && this.#incoming !== undefined;
      if (mayYield && (this.#full || this.#owner.isTurnOver())) {
        this.#pendingInput = part.subarray(at);
        this.#stream.pause();
        if (!this.#full) this.#owner.defer(this);
        return;
      }
      const slice = part.subarray(at, at + SLICE_BYTES);
      this.#reader.push(slice, (message) => this.#message(message));
    }
  }

  /**
   * Processes pending input, then resumes reading if possible. Runs within the connection's time
   * slice.
   */
  resume(): void {
    if (this.#ended || this.#full) return;
    const part = this.#pendingInput;
    this.#pendingInput = undefined;
    if (part !== undefined) this.received(part);
    if (this.#pendingInput === undefined && !this.#full) this.#stream.resume();
  }

  #reportBuffered(bytes: number): void {
    if (bytes === this.#reportedBytes || this.#ended) return;
    const more = bytes - this.#reportedBytes;
    this.#reportedBytes = bytes;
    if (this.#owner.trackBuffered(more)) return;
    throw new RpcStatus(GRPC.resourceExhausted, "grpc: too many unfinished messages");
  }

  #message(bytes: Uint8Array): void {
    const { method } = this.#route;
    if (this.#ended || method instanceof RpcStatus) return;
    if (this.#incoming !== undefined)
      return this.#incoming.received(method.request.decode(bytes, true));
    if (this.#started)
      throw new RpcStatus(GRPC.internal, "grpc: a unary call with more than one message");
    this.#started = true;
    this.requestBytes = bytes.length;
    this.#run(method as UnaryMethod, method.request.decode(bytes, true));
  }

  #run(method: UnaryMethod, request: object): void {
    this.#running = true;
    const result = method.run(request, this);
    if (!(result instanceof Promise)) return this.#respond(result);
    result.then(
      (response: object) => this.#respond(response),
      (error: unknown) => this.end(statusOf(error)),
    );
  }

  finished(): void {
    if (this.#ended) return;
    if (!this.#reader.atBoundary || (this.#incoming === undefined && !this.#running))
      return this.end(
        new RpcStatus(GRPC.internal, "grpc: the request ended before its message was complete"),
      );
    this.#incoming?.finished();
  }

  drained(): void {
    if (this.#ended || !this.#full) return;
    this.#full = false;
    this.#owner.defer(this);
    this.#incoming?.drained();
  }

  /** Called when the stream closes. Cancels the call if it has not ended yet. */
  closed(): void {
    if (!this.#ended) this.#finish(GRPC.cancelled);
    this.#owner.closed(this);
  }

  #finish(code: number): void {
    this.#ended = true;
    if (this.#reportedBytes > 0) this.#owner.trackBuffered(-this.#reportedBytes);
    this.#route.counter?.ended(code);
    clearTimeout(this.#deadline);
    this.#aborting?.abort();
    this.#incoming?.closed();
    // Read and discard further input, so that the stream can close.
    this.#stream.resume();
  }
}
