/**
 * One stream to a server, as messages of the native protocol. The messages that are sent in one turn
 * of the event loop share few writes.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Address, ByteStream, StreamHandler } from "../../base/ports/network.ts";
import { FrameReader, FrameWriter } from "../../wire/native/framing.ts";
import {
  clientCodec,
  REPLY_FRAME_BYTES_MAX,
  REQUEST_FRAME_BYTES_MAX,
  serverCodec,
  type ClientMessage,
  type ServerMessage,
} from "../../wire/native/messages.ts";

export interface ConnectionListener {
  /** Called when bytes arrive, before the messages that they complete. */
  received?(): void;
  message(message: ServerMessage): void;
  /** Called before the connection is dropped for data that is not of the protocol. */
  malformed?(error: unknown): void;
  closed(reason: Error | undefined): void;
}

export class Connection implements StreamHandler {
  readonly stream: ByteStream;
  readonly address: Address;
  /** The handshake listens first, and then the link. */
  listener: ConnectionListener | undefined;
  /** The bytes that were written since the stream last had room. */
  backlogBytes = 0;
  readonly #clock: Clock;
  readonly #reader = new FrameReader<ServerMessage>(serverCodec, REPLY_FRAME_BYTES_MAX);
  readonly #writer = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
  #willFlush = false;

  constructor(stream: ByteStream, address: Address, clock: Clock) {
    this.stream = stream;
    this.address = address;
    this.#clock = clock;
  }

  /** Returns false if the message is too large for a frame. Throws if it cannot be encoded. */
  send(message: ClientMessage): boolean {
    if (!this.#writer.add(message)) return false;
    if (this.#writer.full) this.#flush();
    else this.#flushSoon();
    return true;
  }

  /** Sends what is left, and closes the connection. The listener hears nothing more. */
  end(): void {
    this.#flush();
    this.listener = undefined;
    this.stream.end();
  }

  /** Closes the connection at once. The listener hears nothing more. */
  discard(): void {
    this.listener = undefined;
    this.stream.destroy();
  }

  received(bytes: Uint8Array): void {
    this.listener?.received?.();
    try {
      this.#reader.push(bytes);
      this.#reader.take((message) => {
        this.listener?.message(message);
        return true;
      });
    } catch (error) {
      this.listener?.malformed?.(error);
      this.stream.destroy();
    }
  }

  drained(): void {
    this.backlogBytes = 0;
  }

  closed(reason: Error | undefined): void {
    const { listener } = this;
    this.listener = undefined;
    listener?.closed(reason);
  }

  #flushSoon(): void {
    if (this.#willFlush) return;
    this.#willFlush = true;
    this.#clock.soon(() => {
      this.#willFlush = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#writer.length === 0 || this.listener === undefined) return;
    const gathered = this.#writer.take();
    const hasRoom = this.stream.write(gathered);
    this.backlogBytes = hasRoom ? 0 : this.backlogBytes + gathered.length;
  }
}
