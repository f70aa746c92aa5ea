/**
 * Server-streaming methods: one request, many responses.
 *
 * Invariants:
 * - I1 `send` resolves when the buffer has space, so a slow client slows down the sender.
 * - I2 When the call ends, `signal` aborts and any pending `send` resolves.
 */
import { statusOf } from "./etcd-statuses.ts";
import { GRPC, RpcStatus } from "./status.ts";
import type { Init } from "../../wire/protobuf.ts";
import {
  stream,
  type Incoming,
  type MethodShape,
  type Outgoing,
  type StreamMethod,
} from "./method.ts";

export type Serve<Q extends object, S extends object> = (
  request: Q,
  send: (message: Init<S>) => Promise<void>,
  signal: AbortSignal,
) => Promise<void>;

export function serverStream<Q extends object, S extends object>(
  shape: MethodShape<Q, S>,
  serve: Serve<Q, S>,
): readonly [string, StreamMethod] {
  return stream(shape, (outgoing) => new ServerStreamCall(outgoing, serve), "one");
}

class ServerStreamCall<Q extends object, S extends object> implements Incoming<Q> {
  readonly #outgoing: Outgoing<S>;
  readonly #serve: Serve<Q, S>;
  readonly #aborting = new AbortController();
  #hasRequest = false;
  #onDrained: () => void = () => {};

  constructor(outgoing: Outgoing<S>, serve: Serve<Q, S>) {
    this.#outgoing = outgoing;
    this.#serve = serve;
  }

  received(request: Q): void {
    if (this.#hasRequest)
      throw new RpcStatus(GRPC.internal, "grpc: more than one message where one is expected");
    this.#hasRequest = true;
    const send = async (message: Init<S>): Promise<void> => {
      if (this.#aborting.signal.aborted || this.#outgoing.send(message)) return;
      await new Promise<void>((resolve) => (this.#onDrained = resolve));
    };
    this.#serve(request, send, this.#aborting.signal).then(
      () => this.#outgoing.end(),
      (error: unknown) => this.#outgoing.end(statusOf(error)),
    );
  }

  finished(): void {
    if (!this.#hasRequest)
      this.#outgoing.end(new RpcStatus(GRPC.internal, "grpc: the request is missing"));
  }

  drained(): void {
    this.#onDrained();
  }

  closed(): void {
    this.#aborting.abort();
    this.#onDrained();
  }
}
