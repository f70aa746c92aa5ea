/**
 * One call to the JSON gateway: body, messages, deadline and final status.
 *
 * Invariants:
 * - I1 A call ends once.
 * - I2 Reading pauses while the client is not reading its responses.
 * - I3 When a call ends, its handler is notified.
 *
 * The methods and routes are in `../etcd`.
 */
import { STATUS_CODES } from "node:http";
import { REQUEST_BYTES_MAX } from "../../contract/validate.ts";
import { errorBody, errorLine, httpStatus, JSON_BYTES_MAX } from "../etcd/gateway-routes.ts";
import type { Client } from "../../base/ports/network.ts";
import type {
  Call,
  Incoming,
  Outgoing,
  Sender,
  StreamMethod,
  UnaryMethod,
} from "../grpc/method.ts";
import type { FairScheduler } from "../../store/service/fair-scheduler.ts";
import { jsonChunks, parseJson, toJson } from "../etcd/json.ts";
import { statusOf } from "../grpc/etcd-statuses.ts";
import { GRPC, RpcStatus, parseTimeoutMs } from "../grpc/status.ts";
import { JsonValues } from "../etcd/json-values.ts";
import { findLongList } from "../grpc/chunks.ts";
import { DELAY_MAX_MS, REQUEST_BYTES_MAX as MESSAGE_BYTES_MAX } from "../grpc/call.ts";
import type { HttpRequest, HttpResponse } from "./exchange.ts";

/** Timeout for receiving the body of a unary call. */
const BODY_MS = 30_000;
const JSON_TYPE = "application/json";

/** The router's handle on a call. */
export interface JsonCall {
  /**
   * Prepares for shutdown. Ends the call if it is streaming, and aborts its signal so that a
   * blocked handler stops waiting.
   */
  drain(reason: RpcStatus): void;
}

export function serveJson(
  request: HttpRequest,
  response: HttpResponse,
  method: UnaryMethod | StreamMethod,
  scheduler: FairScheduler,
  sender: Sender,
): JsonCall {
  if (method.kind === "unary") return new UnaryCall(request, response, method, scheduler, sender);
  return new StreamCall(request, response, method, sender);
}

/** Sends the response of a failed call. */
export function sendError(response: HttpResponse, status: RpcStatus): void {
  sendJson(response, httpStatus(status.code), errorBody(status));
}

function sendJson(response: HttpResponse, status: number, body: object): void {
  if (response.writableEnded || response.destroyed) return;
  const text = JSON.stringify(body);
  const length = Buffer.byteLength(text);
  response.writeHead(status, { "Content-Type": JSON_TYPE, "Content-Length": length });
  response.end(text);
}

/**
 * Calls `onExpired` when the request's `Grpc-Timeout` expires. Returns a function that cancels the
 * timer.
 */
function startDeadline(request: HttpRequest, onExpired: (status: RpcStatus) => void): () => void {
  const header = request.headers["grpc-timeout"];
  if (typeof header !== "string") return () => {};
  const delay = Math.min(DELAY_MAX_MS, parseTimeoutMs(header));
  const status = new RpcStatus(GRPC.deadlineExceeded, "context deadline exceeded");
  const timer = setTimeout(() => onExpired(status), delay);
  return () => clearTimeout(timer);
}

class UnaryCall implements JsonCall, Call {
  readonly #request: HttpRequest;
  readonly #response: HttpResponse;
  readonly #method: UnaryMethod;
  readonly #scheduler: FairScheduler;
  readonly #values: JsonValues;
  readonly client: Client;
  readonly #aborting = new AbortController();
  readonly #bodyTimer: ReturnType<typeof setTimeout>;
  #cancelDeadline: () => void = () => {};
  #started = false;
  requestBytes = 0;

  constructor(
    request: HttpRequest,
    response: HttpResponse,
    method: UnaryMethod,
    scheduler: FairScheduler,
    sender: Sender,
  ) {
    this.#values = new JsonValues(JSON_BYTES_MAX, sender.requireLogin);
    this.client = sender.client;
    this.#scheduler = scheduler;
    this.#request = request;
    this.#response = response;
    this.#method = method;
    this.#bodyTimer = setTimeout(() => request.destroy(), BODY_MS);
    response.once("close", () => this.#close());
    request.on("data", (chunk: Buffer) =>
      this.#attempt(() => this.#values.push(chunk, (text, bytes) => this.#run(text, bytes))),
    );
    request.once("end", () => this.#attempt(() => this.#finished()));
    this.#attempt(() => {
      this.#cancelDeadline = startDeadline(request, (status) => this.#fail(status));
    });
  }

  get signal(): AbortSignal {
    return this.#aborting.signal;
  }

  drain(reason: RpcStatus): void {
    this.#aborting.abort(reason);
  }

  #attempt(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.#fail(statusOf(error));
    }
  }

  /** Handles the end of the body. An empty body counts as an empty message. */
  #finished(): void {
    this.#values.end((text, bytes) => this.#run(text, bytes));
    if (!this.#started) this.#run("null", 0);
  }

  /** Runs the method with the first JSON value. Later values are ignored. */
  #run(text: string, bytes: number): void {
    if (this.#started || this.#response.writableEnded) return;
    this.#started = true;
    clearTimeout(this.#bodyTimer);
    const message = parseJson(this.#method.request, text);
    this.requestBytes = this.#measure(message, bytes);
    const result = this.#method.run(message, this);
    if (!(result instanceof Promise)) return this.#respond(result);
    result.then(
      (response: object) => this.#attempt(() => this.#respond(response)),
      (error: unknown) => this.#fail(statusOf(error)),
    );
  }

  /**
   * Returns the request size to check against the limits. The limits apply to the protobuf
   * encoding, which is never longer than the JSON. So the protobuf size is computed only if the
   * JSON size exceeds the limit.
   */
  #measure(message: object, bytes: number): number {
    if (bytes <= REQUEST_BYTES_MAX) return bytes;
    const { length } = this.#method.request.encode(message);
    if (length <= MESSAGE_BYTES_MAX) return length;
    const limits = `(${length} vs. ${MESSAGE_BYTES_MAX})`;
    throw new RpcStatus(GRPC.resourceExhausted, `grpc: received message larger than max ${limits}`);
  }

  #respond(message: object): void {
    const of = this.#method.response;
    const long = findLongList(of, message);
    if (long === undefined) return sendJson(this.#response, 200, toJson(of, message));
    const isCancelled = (): boolean => this.#response.destroyed;
    this.#scheduler.run(jsonChunks(of, message, long), isCancelled).then(
      (parts) => parts === undefined || this.#sendParts(parts),
      (error: unknown) => this.#fail(statusOf(error)),
    );
  }

  #sendParts(parts: readonly string[]): void {
    const response = this.#response;
    if (response.writableEnded || response.destroyed) return;
    response.writeHead(200, { "Content-Type": JSON_TYPE });
    for (const part of parts) response.write(part);
    response.end();
  }

  #fail(status: RpcStatus): void {
    sendError(this.#response, status);
  }

  #close(): void {
    clearTimeout(this.#bodyTimer);
    this.#cancelDeadline();
    this.#aborting.abort();
    // Read and discard the rest of the body, so that the connection can be reused.
    this.#request.resume();
  }
}

class StreamCall implements JsonCall, Outgoing<object> {
  readonly #request: HttpRequest;
  readonly #response: HttpResponse;
  readonly #method: StreamMethod;
  readonly #values: JsonValues;
  #incoming: Incoming<object> | undefined;
  #cancelDeadline: () => void = () => {};
  #ended = false;

  constructor(request: HttpRequest, response: HttpResponse, method: StreamMethod, sender: Sender) {
    this.#values = new JsonValues(JSON_BYTES_MAX, sender.requireLogin);
    this.#request = request;
    this.#response = response;
    this.#method = method;
    response.once("close", () => this.#finish());
    response.on("drain", () => this.#drained());
    request.on("data", (chunk: Buffer) =>
      this.#attempt(() => this.#values.push(chunk, (text) => this.#received(text))),
    );
    request.once("end", () =>
      this.#attempt(() => {
        this.#values.end((text) => this.#received(text));
        if (!this.#ended) this.#incoming?.finished();
      }),
    );
    this.#attempt(() => {
      this.#cancelDeadline = startDeadline(request, (status) => this.end(status));
      this.#incoming = method.open(this);
    });
  }

  drain(reason: RpcStatus): void {
    this.end(reason);
  }

  send(message: object): boolean {
    if (this.#ended) return true;
    this.#head(200);
    const room = this.#write({ result: toJson(this.#method.response, message) });
    if (!room) this.#request.pause();
    return room;
  }

  end(status?: RpcStatus): void {
    if (this.#ended) return;
    this.#finish();
    const failed = status !== undefined && status.code !== GRPC.ok;
    this.#head(failed ? httpStatus(status.code) : 200);
    if (failed) this.#write(errorLine(status, STATUS_CODES[httpStatus(status.code)] ?? ""));
    this.#response.end();
  }

  #head(status: number): void {
    if (!this.#response.headersSent)
      this.#response.writeHead(status, { "Content-Type": JSON_TYPE });
  }

  #write(line: object): boolean {
    return this.#response.write(`${JSON.stringify(line)}\n`);
  }

  #attempt(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.end(statusOf(error));
    }
  }

  #received(text: string): void {
    if (!this.#ended) this.#incoming?.received(parseJson(this.#method.request, text));
  }

  #drained(): void {
    if (this.#ended) return;
    this.#request.resume();
    this.#incoming?.drained();
  }

  #finish(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#cancelDeadline();
    this.#incoming?.closed();
    this.#request.resume();
  }
}
