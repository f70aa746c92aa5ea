/** The gRPC client port, with unary calls and bidirectional streams of bytes. */

/** The gRPC status of a failed call. */
export class GrpcStatus extends Error {
  override readonly name = "GrpcStatus";
  /** gRPC status code. */
  readonly code: number;
  /** True if the request certainly did not reach a member that can execute it. */
  readonly unsent: boolean;
  constructor(code: number, message: string, unsent: boolean) {
    super(message);
    this.code = code;
    this.unsent = unsent;
  }
}

export interface GrpcStreamHandler {
  received(bytes: Uint8Array): void;
  /** Called once when the stream ends. */
  ended(status: GrpcStatus): void;
}

/** An open stream. While the stream is paused, flow control stops the server from sending. */
export interface GrpcStream {
  send(bytes: Uint8Array): void;
  /** Closes the sending side of the stream. */
  end(): void;
  pause(): void;
  resume(): void;
  /** Cancels the stream. `ended` may still be called. */
  cancel(): void;
}

export interface GrpcCallKind {
  /** A read is safe to repeat, so it fails early if its member has no leader. */
  readonly isRead?: boolean;
}

/** A client for one service. Each call goes to one of the service's endpoints. */
export interface GrpcClient {
  /** Sends one request and resolves with the reply. Rejects with `GrpcStatus` if the call fails. `signal` cancels the call at the server. */
  unary(
    path: string,
    request: Uint8Array,
    signal?: AbortSignal,
    kind?: GrpcCallKind,
  ): Promise<Uint8Array>;
  duplex(path: string, handler: GrpcStreamHandler): GrpcStream;
  /** Resolves when the client is connected. Rejects with `GrpcStatus` on timeout. */
  ready(timeoutMs: number): Promise<void>;
  close(): void;
}
