/**
 * A short-lived native client: one connection for one exchange, with no session and no reconnect.
 *
 * Invariants:
 * - I1 Nothing but the magic bytes is sent before the server's `hello`. So after an error up to that
 *   point, it is safe to try the next address.
 * - I2 An error of the connection is definite until a request that changes something was sent.
 * - I3 Reading pauses while the caller is behind.
 */
import { must } from "../../base/assert.ts";
import { toArray } from "../../base/bytes.ts";
import { Malformed } from "../../base/codec.ts";
import { type ErrorCode, fail, type Failure, QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Address, ByteStream, Network, StreamHandler } from "../../base/ports/network.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { FrameReader, FrameWriter } from "../../wire/native/framing.ts";
import {
  CLIENT_VERSION,
  clientCodec,
  type ClientMessage,
  MAGIC,
  REPLY_FRAME_BYTES_MAX,
  REQUEST_FRAME_BYTES_MAX,
  serverCodec,
  type ServerMessage,
} from "../../wire/native/messages.ts";

export interface ExchangeOptions {
  readonly addresses: readonly Address[];
  readonly network: Network;
  readonly clock: Clock;
  readonly label: string;
  readonly program: string;
  readonly credentials?: { readonly user: string; readonly password: string } | undefined;
  /** Applies to each address. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Waits for the next message of one of these kinds, and skips all others. */
type Next = <K extends ServerMessage["kind"]>(
  ...kinds: readonly K[]
) => Promise<Extract<ServerMessage, { readonly kind: K }>>;

interface Exchange<R> {
  readonly request?: ClientMessage;
  /** The remedy for an unknown outcome. Required if the request changes something. */
  readonly remedyIfUnknown?: string | undefined;
  /** If true, the timeout limits each silence of the server, and not the whole exchange. */
  readonly isStream?: boolean;
  /** Reads the reply. `cluster` is the cluster id, in decimal. */
  read(next: Next, cluster: string): Promise<R>;
  /** Reports whether to try the next address after this error of `read`. */
  canRepeat(error: unknown): boolean;
}

/**
 * Runs the exchange with the first server that responds. Rejects with the error of `read` or of the
 * server, or with UNAVAILABLE, TIMEOUT, ABORTED or PROTOCOL.
 */
export async function runExchange<R>(options: ExchangeOptions, exchange: Exchange<R>): Promise<R> {
  let last: unknown;
  for (const address of options.addresses) {
    const connection = new Connection(options, exchange);
    try {
      return await connection.run(address);
    } catch (error) {
      last = error;
      if (options.signal?.aborted === true) break;
      if (connection.hasSent && !exchange.canRepeat(error)) break;
    }
  }
  throw must(last, "a URL has an address");
}

class Connection<R> implements StreamHandler {
  readonly #options: ExchangeOptions;
  readonly #exchange: Exchange<R>;
  readonly #deadlineMs: number;
  readonly #reader = new FrameReader<ServerMessage>(serverCodec, REPLY_FRAME_BYTES_MAX);
  #stream: ByteStream | undefined;
  #hasSent = false;
  #goAway: Failure | undefined;
  /** Set once no more bytes can arrive. */
  #end: { readonly reason: unknown } | undefined;
  #wake: (() => void) | undefined;

  constructor(options: ExchangeOptions, exchange: Exchange<R>) {
    this.#options = options;
    this.#exchange = exchange;
    this.#deadlineMs = options.clock.monotonicMs() + options.timeoutMs;
  }

  get hasSent(): boolean {
    return this.#hasSent;
  }

  async run(address: Address): Promise<R> {
    const finished = new AbortController();
    const stopListening = onAbort(this.#options.signal, () => this.#wake?.());
    this.#dial(address, finished.signal).catch((error: unknown) => this.closed(error));
    try {
      const first = await this.#next("hello", "goAway");
      if (first.kind === "goAway") throw new QuorateError(first.failure);
      this.#send();
      return await this.#exchange.read(this.#next, first.cluster);
    } finally {
      stopListening();
      finished.abort();
      this.#stream?.destroy();
    }
  }

  received(bytes: Uint8Array): void {
    if (this.#reader.ready) this.#stream?.pause();
    this.#reader.push(bytes);
    this.#wake?.();
  }
  drained(): void {}
  closed(reason: unknown): void {
    this.#end = { reason };
    this.#wake?.();
  }

  async #dial(address: Address, finished: AbortSignal): Promise<void> {
    this.#stream = await this.#options.network.dial(address, () => this, finished);
    if (finished.aborted) this.#stream.destroy();
    else this.#stream.write(toArray(MAGIC));
  }

  #send(): void {
    const { program, credentials } = this.#options;
    const { request } = this.#exchange;
    const writer = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
    writer.add({ kind: "hello", program, version: CLIENT_VERSION });
    if (credentials !== undefined) writer.add({ kind: "authenticate", ...credentials });
    if (request !== undefined) writer.add(request);
    this.#hasSent = true;
    this.#stream?.write(writer.take());
  }

  readonly #next: Next = async (...kinds) => {
    const { signal } = this.#options;
    for (;;) {
      if (signal?.aborted === true) throw this.#error("ABORTED", "was interrupted", signal.reason);
      const message = this.#take();
      if (message === undefined) await this.#waitForBytes();
      else if (kinds.some((kind) => kind === message.kind)) return message as never;
      // A server that is shutting down still replies to the requests that it has already received.
      else if (message.kind === "goAway") this.#goAway = message.failure;
    }
  };

  #take(): ServerMessage | undefined {
    let taken: ServerMessage | undefined;
    try {
      this.#reader.take((message) => {
        taken = message;
        return false;
      });
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      throw this.#error("PROTOCOL", `replied in another protocol (${error.message})`, error);
    }
    return taken;
  }

  #waitForBytes(): Promise<void> {
    if (this.#end !== undefined) throw this.#endError(this.#end.reason);
    const { clock, timeoutMs } = this.#options;
    const [leftMs, what] =
      this.#exchange.isStream === true
        ? [timeoutMs, `sent nothing for ${timeoutMs} ms`]
        : [this.#deadlineMs - clock.monotonicMs(), `got no reply within ${timeoutMs} ms`];
    return new Promise((resolve, reject) => {
      const cancel = clock.after(Math.max(0, leftMs), () => reject(this.#error("TIMEOUT", what)));
      this.#wake = () => {
        cancel();
        resolve();
      };
      this.#stream?.resume();
    });
  }

  #endError(reason: unknown): QuorateError {
    // The error of a failed dial names the address and the cause.
    if (this.#stream === undefined && QuorateError.is(reason)) return reason;
    const { code = "UNAVAILABLE", what = "closed the connection before its reply was complete" } =
      this.#goAway ?? {};
    return this.#error(code, what, reason);
  }

  #error(code: ErrorCode, what: string, cause?: unknown): QuorateError {
    const ifUnknown = this.#hasSent ? this.#exchange.remedyIfUnknown : undefined;
    const outcome = ifUnknown === undefined ? "definite" : "indefinite";
    const remedy = ifUnknown ?? "Nothing was changed. Check the server with quorate status.";
    return fail(code, { object: this.#options.label, what, remedy, outcome }, cause);
  }
}
