/**
 * The Redis connection port.
 *
 * A connection has one socket, which other connections of the process may use too. It never
 * reconnects, queues or resends, because a command that is sent twice may run twice. It adds no
 * prefix to keys.
 */

/** A string is sent as UTF-8. */
export type RedisArgument = string | number | Uint8Array;

/** A reply in RESP2. Simple and bulk strings are bytes. */
export type RedisReply = null | number | Uint8Array | readonly RedisReply[];

/**
 * - `unsent`: the command was not written, so it has not run.
 * - `lost`: it was written, and the connection ended before the reply. It may have run.
 * - `refused`: the server replied with an error. A script may have written before it failed.
 */
export type RedisFate = "unsent" | "lost" | "refused";

/** The only error of this port. Its message contains neither arguments nor passwords. */
export class RedisError extends Error {
  readonly fate: RedisFate;
  /** The first word of the server's error, such as `NOSCRIPT` or `WRONGPASS`. Otherwise empty. */
  readonly code: string;

  constructor(fate: RedisFate, message: string) {
    super(message);
    this.name = "RedisError";
    this.fate = fate;
    this.code = fate === "refused" ? (/^[A-Z]+\b/.exec(message)?.[0] ?? "") : "";
  }
}

/** One connection. It keeps the process alive only while a command is in flight. */
export interface RedisConnection {
  /**
   * Sends a command without waiting for earlier replies. The commands of one turn of the event loop
   * leave in one write. There is no timeout: close a connection that does not answer.
   *
   * With `reuseMs`, the reply may be that of an equal command which the socket has sent within that
   * time. Many stores then cost one question about their server.
   */
  send(command: string, args: readonly RedisArgument[], reuseMs?: number): Promise<RedisReply>;
  /** Returns the bytes that the socket has received so far. */
  bytesRead?(): number;
  /**
   * Closes the connection at once. The commands in flight are `lost`, and may still run. After an
   * error, give it as `cause`, so that the next connection does not get a faulty socket.
   */
  close(cause?: unknown): void;
}

/** A connection for commands. It must not subscribe. */
export interface PrimaryConnection extends RedisConnection {
  /** Connects to the same node for PING, and for SSUBSCRIBE and SUNSUBSCRIBE of one channel each. */
  readonly openSubscriber: (events: RedisEvents) => Promise<RedisConnection>;
}

export interface RedisEvents {
  /** A message of PUBLISH or SPUBLISH. */
  message(channel: Uint8Array, payload: Uint8Array): void;
  /** Called once when an open connection ends, unless `close` has ended it. */
  broken(): void;
}

/**
 * Opens a connection to the node that is now the primary of the store, and logs in. It gives up
 * after 10 s. It rejects with a `RedisError`, which is `refused` if the server has refused the
 * login. It may also reject with a `QuorateError` that says why the server must not be used.
 * `signal` ends an attempt that does not go through Sentinel.
 */
export type RedisConnect = (
  events: RedisEvents,
  signal?: AbortSignal,
) => Promise<PrimaryConnection>;
