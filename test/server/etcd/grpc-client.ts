/**
 * Test clients for the gRPC API. `GrpcClient` uses `@grpc/grpc-js` with our codecs. `RawClient`
 * uses plain HTTP/2, so it can send invalid requests.
 */
import { once } from "node:events";
import {
  connect,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type IncomingHttpHeaders,
} from "node:http2";
import {
  Client,
  credentials,
  Metadata,
  type ClientDuplexStream,
  type ServiceError,
} from "@grpc/grpc-js";
import type { Init, Message } from "../../../src/wire/protobuf.ts";

interface Shape<Q extends object, S extends object> {
  readonly path: string;
  readonly request: Message<Q>;
  readonly response: Message<S>;
}

/** The gRPC status of a failed call. */
export interface ErrorStatus {
  readonly code: number;
  readonly details: string;
}

const buffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes);

/** An open bidirectional gRPC stream. */
export class GrpcStream<Q extends object, S extends object> {
  readonly #shape: Shape<Q, S>;
  readonly #call: ClientDuplexStream<Uint8Array, Buffer>;
  readonly #messages: S[] = [];
  #error: ErrorStatus | undefined;
  #ended = false;
  #wake: () => void = () => {};

  constructor(client: Client, shape: Shape<Q, S>, metadata: Metadata) {
    this.#shape = shape;
    const bytes = (each: Buffer): Buffer => each;
    this.#call = client.makeBidiStreamRequest(shape.path, buffer, bytes, metadata);
    this.#call.on("data", (bytes: Buffer) => {
      this.#messages.push(shape.response.decode(bytes));
      this.#wake();
    });
    this.#call.on("error", (error: ServiceError) => {
      this.#error = { code: error.code, details: error.details };
      this.#wake();
    });
    this.#call.on("end", () => {
      this.#ended = true;
      this.#wake();
    });
  }
  send(message: Init<Q>): void {
    this.#call.write(this.#shape.request.encode(message));
  }
  finish(): void {
    this.#call.end();
  }
  cancel(): void {
    this.#call.cancel();
  }
  /** Returns the next message. Throws if the stream ends first. */
  async next(): Promise<S> {
    for (;;) {
      const message = this.#messages.shift();
      if (message !== undefined) return message;
      if (this.#error !== undefined || this.#ended)
        throw new Error(`the stream has ended: ${JSON.stringify(this.#error)}`);
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }
  /** Waits for the stream to end. Returns its error status, or undefined on success. */
  async end(): Promise<ErrorStatus | undefined> {
    while (this.#error === undefined && !this.#ended)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    return this.#error;
  }
}

export class GrpcClient {
  readonly #client: Client;
  /** The metadata sent with every call. It carries the auth token. */
  readonly #metadata = new Metadata();
  /** `endpoint` has the form `host:port`. */
  constructor(endpoint: string) {
    this.#client = new Client(endpoint, credentials.createInsecure(), {
      "grpc.max_send_message_length": -1,
      "grpc.max_receive_message_length": -1,
      "grpc.use_local_subchannel_pool": 1,
    });
  }
  /** Sets or clears the token for later calls. `name` is the header that carries it. */
  setToken(token: string | undefined, name = "token"): void {
    for (const each of ["token", "authorization"]) this.#metadata.remove(each);
    if (token !== undefined) this.#metadata.set(name, token);
  }
  /** Makes later calls fail on a member that knows no leader. */
  requireLeader(): void {
    this.#metadata.set("hasleader", "true");
  }
  call<Q extends object, S extends object>(
    shape: Shape<Q, S>,
    request: Init<Q>,
    deadlineMs = 10_000,
  ): Promise<S> {
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        shape.path,
        buffer,
        (bytes: Buffer) => bytes,
        shape.request.encode(request),
        this.#metadata,
        { deadline: Date.now() + deadlineMs },
        (error, bytes) => {
          if (error !== null) reject(error);
          else resolve(shape.response.decode(bytes as Buffer));
        },
      );
    });
  }
  /** Makes a call that must fail, and returns its error status. */
  async expectError<Q extends object, S extends object>(
    shape: Shape<Q, S>,
    request: Init<Q>,
    deadlineMs?: number,
  ): Promise<ErrorStatus> {
    try {
      const reply = await this.call(shape, request, deadlineMs);
      throw new Error(
        `expected an error, got ${JSON.stringify(reply, (_, each: unknown) => (typeof each === "bigint" ? String(each) : each))}`,
      );
    } catch (error) {
      const { code, details } = error as Partial<ServiceError>;
      if (code === undefined || details === undefined) throw error;
      return { code, details };
    }
  }
  openStream<Q extends object, S extends object>(shape: Shape<Q, S>): GrpcStream<Q, S> {
    return new GrpcStream(this.#client, shape, this.#metadata);
  }
  close(): void {
    this.#client.close();
  }
}

/** The reply to a raw HTTP/2 request. */
export interface RawReply {
  readonly headers: IncomingHttpHeaders;
  readonly trailers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** Sends HTTP/2 requests with arbitrary headers and bodies. */
export class RawClient {
  readonly session: ClientHttp2Session;
  constructor(endpoint: string) {
    this.session = connect(`http://${endpoint}`);
    this.session.on("error", () => {});
  }
  open(path: string, headers: Record<string, string> = {}): ClientHttp2Stream {
    return this.session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
      ...headers,
    });
  }
  async request(
    path: string,
    headers: Record<string, string>,
    body: Uint8Array,
  ): Promise<RawReply> {
    const stream = this.open(path, headers);
    const parts: Buffer[] = [];
    let got: IncomingHttpHeaders = {};
    let trailers: IncomingHttpHeaders = {};
    stream.on("response", (each) => (got = each));
    stream.on("trailers", (each) => (trailers = each));
    stream.on("data", (part: Buffer) => parts.push(part));
    stream.end(body);
    await once(stream, "close");
    return { headers: got, trailers, body: Buffer.concat(parts) };
  }
  close(): void {
    this.session.destroy();
  }
}
