/**
 * One gRPC call on an HTTP/2 stream: headers, messages, deadline and final status.
 *
 * Invariants:
 * - I1 A call ends once, with one status.
 * - I2 Input is processed in the connection's slices of time, and only while the client reads the responses.
 * - I3 When a call ends, its deadline timer is cancelled and its handler is notified.
 *
 * The methods are in `../etcd`, and the connection limits in `../http/http2-limits.ts`.
 */
import { REQUEST_ITEMS_MAX } from "../../base/codec.ts";
import type { Client } from "../../base/ports/network.ts";
import type { Call, Incoming, Outgoing, Sender, UnaryMethod } from "./method.ts";
import { statusOf } from "./etcd-statuses.ts";
import { frame, frameHead, MessageReader, writeFrame } from "./framing.ts";
import { encodeStatusMessage, GRPC, RpcStatus } from "./status.ts";
import { CHUNK_OVERHEAD_BYTES, type Http2Stream, type StreamEvents } from "../http/http2-stream.ts";
import { encodeChunks, findLongList } from "./chunks.ts";
import { ProtoWriter } from "../../wire/protobuf.ts";
import type { Route } from "./route.ts";

/** Maximum request size: 1.5 MiB of content plus 512 KiB of overhead, as in etcd. */
export const REQUEST_BYTES_MAX: number = 2 << 20;
/** The longest delay that Node's timers accept. */
export const DELAY_MAX_MS: number = 0x7fff_ffff;

/** Bytes buffered in one event-loop turn before `send` returns false. */
const BUFFERED_BYTES: number = 256 << 10;

const RESPONSE_HEADERS = { ":status": 200, "content-type": "application/grpc" };

/** The encoded chunks of a large response, or undefined if the call was cancelled. */
export type LargeResponse = Promise<readonly Uint8Array[] | undefined>;

/** The connection operations that a call uses. */
export interface CallOwner {
  /**
   * Counts `ms` against the connection's share of CPU time. Use it for work that a request causes
   * indirectly, such as garbage collection.
   */
  charge(ms: number): void;
  /** Schedules one `call.step()` in the connection's next slice of time. */
  schedule(call: GrpcCall): void;
  /** Encodes a large response. A connection encodes its large responses one at a time, in order. */
  encodeLarge(pieces: Iterable<Uint8Array>, isCancelled: () => boolean): LargeResponse;
  /** Called when the call has ended and its stream has closed. */
  closed(call: GrpcCall): void;
}

export class GrpcCall implements Call, Outgoing<object>, StreamEvents {
  readonly #stream: Http2Stream;
  readonly #route: Route;
  readonly #owner: CallOwner;
  readonly #reader: MessageReader;
  readonly client: Client;
  #incoming: Incoming<object> | undefined;
  /** Input that waits for its slice of time, or for the client to read its responses. */
  #input: (Uint8Array | "end")[] = [];
  #inputBytes = 0;
  #started = false;
  #sendBuffer: ProtoWriter | undefined;
  /** True while the send buffer is full. */
  #full = false;
  #ended = false;
  #deadline: ReturnType<typeof setTimeout> | undefined;
  #aborting: AbortController | undefined;
  requestBytes = 0;

  constructor(stream: Http2Stream, route: Route, owner: CallOwner, sender: Sender) {
    this.#reader = new MessageReader(REQUEST_BYTES_MAX, sender.requireLogin);
    this.client = sender.client;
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
    this.#stream.listen(this);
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
    if (!this.#stream.headersSent) this.#stream.respond(RESPONSE_HEADERS);
    const buffer = (this.#sendBuffer ??= new ProtoWriter());
    if (buffer.length === 0) process.nextTick(() => this.#write());
    writeFrame(buffer, method.response, message);
    this.#full ||= buffer.length >= BUFFERED_BYTES;
    return !this.#full;
  }

  /** Writes all buffered messages at once. */
  #write(): void {
    const buffer = this.#sendBuffer;
    if (buffer === undefined || buffer.length === 0) return;
    if (this.#stream.write(buffer.take())) this.drained();
    else this.#full = true;
  }

  end(status?: RpcStatus): void {
    if (this.#ended) return;
    this.#finish(status?.code ?? GRPC.ok);
    this.#write();
    const stream = this.#stream;
    if (stream.headersSent) stream.end(trailersOf(status));
    else stream.respondOnly({ ...RESPONSE_HEADERS, ...trailersOf(status) });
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
    stream.respond(RESPONSE_HEADERS);
    for (const part of parts) stream.write(part);
    stream.end(trailersOf(undefined));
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
    this.#input.push(part);
    this.#inputBytes += part.length + CHUNK_OVERHEAD_BYTES;
    this.#inputChanged();
  }

  finished(): void {
    if (this.#ended) return;
    this.#input.push("end");
    this.#inputChanged();
  }

  /** Processes one chunk of input. */
  step(): void {
    const part = this.#ended || this.#full ? undefined : this.#input.shift();
    if (part === undefined) return;
    try {
      if (part === "end") return this.#endOfInput();
      this.#inputBytes -= part.length + CHUNK_OVERHEAD_BYTES;
      this.#reader.push(part, (message) => this.#message(message));
      this.#inputChanged();
    } catch (error) {
      this.end(statusOf(error));
    }
  }

  /** Counts the held input against the connection's limit, and schedules the next step. */
  #inputChanged(): void {
    if (this.#ended) return;
    if (!this.#stream.hold(this.#inputBytes + this.#reader.bufferedBytes))
      return this.end(new RpcStatus(GRPC.resourceExhausted, "grpc: too many unfinished messages"));
    if (!this.#full && this.#input.length > 0) this.#owner.schedule(this);
  }

  #message(bytes: Uint8Array): void {
    const { method } = this.#route;
    if (this.#ended || method instanceof RpcStatus) return;
    if (this.#incoming !== undefined)
      return this.#incoming.received(method.request.decode(bytes, true, REQUEST_ITEMS_MAX));
    if (this.#started)
      throw new RpcStatus(GRPC.internal, "grpc: a unary call with more than one message");
    this.#started = true;
    this.requestBytes = bytes.length;
    this.#run(method as UnaryMethod, method.request.decode(bytes, true, REQUEST_ITEMS_MAX));
  }

  #run(method: UnaryMethod, request: object): void {
    const result = method.run(request, this);
    if (!(result instanceof Promise)) return this.#respond(result);
    result.then(
      (response: object) => this.#respond(response),
      (error: unknown) => this.end(statusOf(error)),
    );
  }

  #endOfInput(): void {
    if (!this.#reader.atBoundary || (this.#incoming === undefined && !this.#started))
      return this.end(
        new RpcStatus(GRPC.internal, "grpc: the request ended before its message was complete"),
      );
    this.#incoming?.finished();
  }

  drained(): void {
    if (this.#ended || !this.#full) return;
    this.#full = false;
    this.#incoming?.drained();
    this.#inputChanged();
  }

  /** Called when the stream closes. Cancels the call if it has not ended yet. */
  closed(): void {
    if (!this.#ended) this.#finish(GRPC.cancelled);
    this.#owner.closed(this);
  }

  #finish(code: number): void {
    this.#ended = true;
    // The stream stays open until the client has read the response.
    this.#input = [];
    this.#reader.discard();
    this.#stream.hold(0);
    this.#route.counter?.ended(code);
    clearTimeout(this.#deadline);
    this.#aborting?.abort();
    this.#incoming?.closed();
  }
}

function trailersOf(status: RpcStatus | undefined): Record<string, string | number> {
  return {
    "grpc-status": status?.code ?? GRPC.ok,
    "grpc-message": encodeStatusMessage(status?.message ?? ""),
  };
}
