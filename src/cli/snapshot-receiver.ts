/**
 * Downloads a snapshot from a running server. Uses a dedicated connection, so that the transfer
 * delays no other request.
 *
 * Invariants:
 * - I1 The download resolves only after the server has confirmed the end and all parts are written.
 * - I2 Reading pauses while `PENDING_MAX` parts are waiting to be written.
 * - I3 Every error is definite, because the download changes nothing.
 */
import { toArray } from "../base/bytes.ts";
import { Malformed } from "../base/codec.ts";
import { fail, QuorateError } from "../base/errors.ts";
import type { ByteStream, StreamHandler } from "../base/ports/network.ts";
import type { UserCredentials } from "../sdk/address.ts";
import { parseServerUrl, redactUrl } from "../sdk/address.ts";
import type { ConnectOptions } from "../sdk/connect.ts";
import { networkOf } from "../sdk/platform.ts";
import { FrameReader, FrameWriter } from "../wire/native/framing.ts";
import type { ClientMessage, ServerMessage } from "../wire/native/messages.ts";
import {
  clientCodec,
  MAGIC,
  REPLY_FRAME_BYTES_MAX,
  REQUEST_FRAME_BYTES_MAX,
  serverCodec,
} from "../wire/native/messages.ts";

const PENDING_MAX = 16;

export interface ReceiveOptions {
  /** Cancels the download with ABORTED. */
  readonly signal: AbortSignal;
  /** The maximum time without data from the server. */
  readonly timeoutMs: number;
  /** Defaults to the credentials in the URL. */
  readonly credentials?: UserCredentials | undefined;
  readonly tls?: ConnectOptions["tls"];
}

type Write = (bytes: Uint8Array) => Promise<void>;

/**
 * Passes the parts of the snapshot to `write` in order. Throws INVALID, UNAVAILABLE, TIMEOUT,
 * ABORTED or PROTOCOL.
 */
export async function receiveSnapshot(
  url: string,
  write: Write,
  options: ReceiveOptions,
): Promise<void> {
  const shown = redactUrl(url);
  if (!/^quorates?:\/\//.test(url)) {
    const remedy = "Give --url quorate://HOST:PORT, or --data-dir DIR for a stopped server.";
    throw fail("INVALID", {
      object: `url ${shown}`,
      what: "is not the address of a server",
      remedy,
    });
  }
  const { receiver, stream } = await dialAny(url, write, options);
  const onAbort = (): void => receiver.fail(abortedError(shown));
  options.signal.addEventListener("abort", onAbort, { once: true });
  if (options.signal.aborted) onAbort();
  try {
    await receiver.done;
  } finally {
    options.signal.removeEventListener("abort", onAbort);
    stream.destroy();
  }
}

/** Requests the snapshot from the first server that accepts a connection. */
async function dialAny(
  url: string,
  write: Write,
  { signal, timeoutMs, tls, credentials }: ReceiveOptions,
): Promise<{ readonly receiver: Receiver; readonly stream: ByteStream }> {
  const network = await networkOf(url, { tls });
  const { addresses, credentials: urlCredentials } = parseServerUrl(url);
  let lastError: unknown;
  for (const address of addresses) {
    const receiver = new Receiver(redactUrl(url), write, timeoutMs);
    const dialSignal = AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]);
    try {
      const stream = await network.dial(address, (each) => receiver.attach(each), dialSignal);
      receiver.request(credentials ?? urlCredentials);
      return { receiver, stream };
    } catch (error) {
      if (signal.aborted) throw abortedError(redactUrl(url));
      lastError = error;
    }
  }
  throw lastError;
}

class Receiver implements StreamHandler {
  readonly done: Promise<void>;
  readonly #url: string;
  readonly #write: Write;
  readonly #timeoutMs: number;
  readonly #reader = new FrameReader<ServerMessage>(serverCodec, REPLY_FRAME_BYTES_MAX);
  #stream: ByteStream | undefined;
  #resolve: () => void = () => {};
  #reject: (error: unknown) => void = () => {};
  #writing: Promise<void> = Promise.resolve();
  #pending = 0;
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(url: string, write: Write, timeoutMs: number) {
    this.#url = url;
    this.#write = write;
    this.#timeoutMs = timeoutMs;
    this.done = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.done.catch(() => {});
  }

  attach(stream: ByteStream): this {
    this.#stream = stream;
    return this;
  }

  request(credentials: UserCredentials | undefined): void {
    const writer = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
    writer.add({ kind: "hello", program: "quorate-cli", version: "1" });
    if (credentials !== undefined) writer.add({ kind: "authenticate", ...credentials });
    writer.add({ kind: "snapshotOpen", id: 1 });
    this.#stream?.write(toArray(MAGIC));
    this.#stream?.write(writer.take());
    this.#resetIdleTimer();
  }

  fail(error: unknown): void {
    clearTimeout(this.#idleTimer);
    this.#reject(error);
  }

  received(bytes: Uint8Array): void {
    this.#resetIdleTimer();
    try {
      this.#reader.push(bytes);
      this.#reader.take((message) => this.#handle(message));
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      const what = `does not speak the protocol of Quorate (${error.message})`;
      const remedy = "Check that a Quorate server of this version listens there.";
      this.fail(fail("PROTOCOL", { object: this.#url, what, remedy, outcome: "definite" }, error));
    }
  }

  drained(): void {}

  closed(reason: Error | undefined): void {
    const what = "closed the connection before the snapshot was complete";
    const remedy = "Check the server's log and try again.";
    this.fail(
      fail("UNAVAILABLE", { object: this.#url, what, remedy, outcome: "definite" }, reason),
    );
  }

  #handle(message: ServerMessage): boolean {
    switch (message.kind) {
      case "snapshotPart":
        this.#enqueueWrite(toArray(message.bytes));
        break;
      case "snapshotEnded":
        if (message.failure !== undefined) this.fail(new QuorateError(message.failure));
        else void this.#writing.then(this.#resolve);
        clearTimeout(this.#idleTimer);
        break;
      case "goAway":
        // A server that is shutting down still finishes the transfer.
        if (message.failure.code !== "SHUTDOWN") this.fail(new QuorateError(message.failure));
        break;
      default:
    }
    return true;
  }

  #enqueueWrite(bytes: Uint8Array): void {
    if (++this.#pending === PENDING_MAX) this.#stream?.pause();
    this.#writing = this.#writing
      .then(() => this.#write(bytes))
      .then(
        () => {
          if (this.#pending-- === PENDING_MAX) this.#stream?.resume();
        },
        (error: unknown) => this.fail(error),
      );
  }

  /**
   * Restarts the idle timer. It does not time out while local writes are pending, because that
   * delay is not the server's fault.
   */
  #resetIdleTimer(): void {
    clearTimeout(this.#idleTimer);
    this.#idleTimer = setTimeout(() => {
      if (this.#pending > 0) return this.#resetIdleTimer();
      const what = `sent nothing for ${this.#timeoutMs} ms`;
      const remedy = "Check the server with quorate status, or raise --timeout-ms.";
      this.fail(fail("TIMEOUT", { object: this.#url, what, remedy, outcome: "definite" }));
    }, this.#timeoutMs);
  }
}

function abortedError(url: string): QuorateError {
  const what = "was interrupted while its snapshot was being saved";
  return fail("ABORTED", {
    object: url,
    what,
    remedy: "No file was written.",
    outcome: "definite",
  });
}
