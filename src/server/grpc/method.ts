/**
 * Defines gRPC methods by their codecs and handlers, independently of the transport.
 *
 * Invariants:
 * - I1 If a handler throws or rejects, the call ends with `statusOf(error)`.
 * - I2 A stream's `closed` is called exactly once, and nothing is sent afterwards.
 */
import type { Client } from "../../base/ports/network.ts";
import type { Init, Message } from "../../wire/protobuf.ts";
import type { RpcStatus } from "./status.ts";

/** One unary call. */
export interface Call {
  /** Aborts when the client disconnects, the deadline passes, or the server drains. */
  readonly signal: AbortSignal;
  /** Size of the encoded request. */
  readonly requestBytes: number;
  readonly client?: Client | undefined;
}

/** The sender of a call. */
export interface Sender {
  readonly client: Client;
  /** Throws UNAUTHENTICATED unless the call's credentials are valid. */
  readonly requireLogin: () => void;
}

/** The server's half of a stream. */
export interface Outgoing<S extends object> {
  /** Returns false if the buffer is full. The caller should then wait for `drained` if it can. */
  send(message: Init<S>): boolean;
  /** Ends the call. The default status is OK. */
  end(status?: RpcStatus): void;
  /**
   * Counts `ms` against the connection's share of CPU time. Use it for work that a request causes
   * indirectly, such as garbage collection. Undefined if the transport does not track CPU time.
   */
  charge?(ms: number): void;
}

/** The handler for the client's half of a stream. */
export interface Incoming<Q extends object> {
  received(message: Q): void;
  /** Called when the client has finished sending. */
  finished(): void;
  /** Called when the send buffer has drained. */
  drained(): void;
  /** Called when the call has ended. */
  closed(): void;
}

export interface UnaryMethod {
  readonly kind: "unary";
  readonly request: Message<object>;
  readonly response: Message<object>;
  run(request: object, call: Call): Promise<object> | object;
}
export interface StreamMethod {
  readonly kind: "stream";
  /** How many messages the client sends. */
  readonly takes: "one" | "many";
  readonly request: Message<object>;
  readonly response: Message<object>;
  open(outgoing: Outgoing<object>): Incoming<object>;
}
/** Methods by path: `/package.Service/Method`. */
export type Methods = ReadonlyMap<string, UnaryMethod | StreamMethod>;
/** Takes an auth token and returns methods that run as that token's user. */
export type MethodsFor = (token: string | undefined) => Methods;

/** A method's path and message types. */
export interface MethodShape<Q extends object, S extends object> {
  readonly path: string;
  readonly request: Message<Q>;
  readonly response: Message<S>;
}

export function unary<Q extends object, S extends object>(
  shape: MethodShape<Q, S>,
  run: (request: Q, call: Call) => Promise<Init<S>> | Init<S>,
): readonly [string, UnaryMethod] {
  return [shape.path, { kind: "unary", ...shape, run } as unknown as UnaryMethod];
}

export function stream<Q extends object, S extends object>(
  shape: MethodShape<Q, S>,
  open: (outgoing: Outgoing<S>) => Incoming<Q>,
  takes: StreamMethod["takes"] = "many",
): readonly [string, StreamMethod] {
  return [shape.path, { kind: "stream", takes, ...shape, open } as unknown as StreamMethod];
}
