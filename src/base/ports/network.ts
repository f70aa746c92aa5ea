/**
 * The network port. A stream delivers bytes in order until it closes. A successful write does not
 * mean that the peer has processed the bytes.
 */

/** Callbacks for the events of a stream. */
export interface StreamHandler {
  /** Called when bytes arrive. The handler may keep the array. */
  received(bytes: Uint8Array): void;
  /** Called when the outgoing buffer has emptied after `write` returned false. */
  drained(): void;
  /** Called once when either side closes the stream. `reason` is undefined for a clean close. */
  closed(reason: Error | undefined): void;
}

/** An open two-way stream of bytes. */
export interface ByteStream {
  /** The peer's name in error messages. */
  readonly peer: string;
  /** Queues `bytes`. If it returns false, wait for `drained` before writing more. */
  write(bytes: Uint8Array): boolean;
  /** Stops delivering incoming bytes until `resume`. This applies backpressure to the peer. */
  pause(): void;
  resume(): void;
  /** Sets whether this stream keeps the process alive. */
  keepAlive(hold: boolean): void;
  /** Closes the stream immediately. Queued bytes may be lost. */
  destroy(): void;
  /**
   * Closes the stream after sending the queued bytes. If the peer does not close its side within a
   * short grace period, the stream is destroyed and unread bytes are lost.
   */
  end(): void;
}

/** The client of one of a server's connections. */
export interface Client {
  /** Its IPv4 address, or the /64 prefix of its IPv6 address. */
  readonly address: string;
  /** The common name in its certificate. */
  readonly peerName: string | undefined;
  /** True while the server needs credentials, and the connection has not shown valid ones. */
  readonly isStranger: boolean;
  /** Whose share of the server it uses: that of its user, or of its address if it is a stranger. */
  readonly owner: string;
  readonly isClosed: boolean;
  logIn(user: string): void;
}

/** A longer message is neither buffered nor decoded unless its credentials are valid. */
export const STRANGER_MESSAGE_BYTES_MAX: number = 16 << 10;

/** The address of a server. */
export type Address =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  | { readonly kind: "local"; readonly path: string };

/** Formats an address for messages. */
export function addressText(address: Address): string {
  return address.kind === "tcp" ? `${address.host}:${address.port}` : address.path;
}

/** Reports whether `host` is reachable only from this machine. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || /^127(\.\d{1,3}){3}$/.test(host);
}

/** Opens streams. `attach` is called before any byte can arrive. */
export interface Network {
  dial(
    address: Address,
    attach: (stream: ByteStream) => StreamHandler,
    signal?: AbortSignal,
  ): Promise<ByteStream>;
}
