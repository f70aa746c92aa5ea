/**
 * One incoming peer connection: its handshake, then its messages.
 *
 * Invariants:
 * - I1 The handshake is limited to one short frame and has a timeout.
 * - I2 Malformed input closes the connection.
 * - I3 All messages are attributed to the member that completed the handshake.
 * - I4 A silent connection is closed after a timeout.
 */
import { fromArray } from "../../../base/bytes.ts";
import { Malformed } from "../../../base/codec.ts";
import type { Cancel, Clock } from "../../../base/ports/clock.ts";
import type { ByteStream, StreamHandler } from "../../../base/ports/network.ts";
import { FrameReader, FrameWriter } from "../../../wire/native/framing.ts";
import {
  handshakeReplyCodec,
  HANDSHAKE_BYTES_MAX,
  openingCodec,
  PEER_MAGIC,
  KEEPALIVE_FRAME,
  type HandshakeReply,
  type PeerHello,
  type PeerOpening,
} from "./peer-handshake.ts";
import { KEEPALIVE_MS, HANDSHAKE_MS, SILENT_TICKS_MAX } from "./peer-dial.ts";

/** Handles the input after the handshake. Throws `Malformed` for invalid input. */
export interface LaneHandler {
  received(bytes: Uint8Array): void;
  drained(): void;
  closed(): void;
}

export interface IncomingEvents {
  /** Returns the reply to the peer's first handshake frame. */
  opening(opening: PeerOpening): HandshakeReply;
  /** Called when the peer is accepted. Returns the handler for its input. */
  welcomed(hello: PeerHello, stream: ByteStream): LaneHandler;
  /** Called when the connection closes. `hello` is undefined if the peer was never accepted. */
  closed(hello: PeerHello | undefined): void;
}

export class IncomingLane implements StreamHandler {
  readonly #stream: ByteStream;
  readonly #clock: Clock;
  readonly #events: IncomingEvents;
  readonly #opening = new FrameReader<PeerOpening>(openingCodec, HANDSHAKE_BYTES_MAX);
  #handler: LaneHandler | undefined;
  #hello: PeerHello | undefined;
  #magicRead = 0;
  #silentTicks = 0;
  #isOver = false;
  #cancelTick: Cancel;

  constructor(stream: ByteStream, clock: Clock, events: IncomingEvents) {
    this.#stream = stream;
    this.#clock = clock;
    this.#events = events;
    this.#cancelTick = clock.after(HANDSHAKE_MS, () => this.destroy(), { idle: true });
  }

  destroy(): void {
    this.#isOver = true;
    this.#cancelTick();
    this.#stream.destroy();
  }

  received(bytes: Uint8Array): void {
    if (this.#isOver) return;
    this.#silentTicks = 0;
    try {
      if (this.#handler === undefined) this.#open(bytes);
      else this.#handler.received(bytes);
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      this.destroy();
    }
  }

  drained(): void {
    this.#handler?.drained();
  }

  closed(): void {
    this.#isOver = true;
    this.#cancelTick();
    this.#handler?.closed();
    this.#events.closed(this.#hello);
  }

  #open(bytes: Uint8Array): void {
    this.#opening.push(this.#readMagic(bytes));
    let opened = 0;
    this.#opening.take((opening) => {
      // The dialler must wait for the reply before it sends more.
      if (++opened > 1) throw new Malformed("bytes after the opening");
      this.#reply(opening);
      return true;
    });
  }

  #readMagic(bytes: Uint8Array): Uint8Array {
    const part = fromArray(bytes, 0, Math.min(bytes.length, PEER_MAGIC.length - this.#magicRead));
    if (PEER_MAGIC.slice(this.#magicRead, this.#magicRead + part.length) !== part)
      throw new Malformed("another protocol");
    this.#magicRead += part.length;
    return bytes.subarray(part.length);
  }

  #reply(opening: PeerOpening): void {
    const reply = this.#events.opening(opening);
    const writer = new FrameWriter<HandshakeReply>(handshakeReplyCodec, HANDSHAKE_BYTES_MAX);
    writer.add(reply);
    this.#stream.write(writer.take());
    this.#cancelTick();
    if (opening.kind !== "hello" || reply.kind !== "welcome") {
      this.#isOver = true;
      return this.#stream.end();
    }
    this.#hello = opening;
    this.#scheduleTick();
    this.#handler = this.#events.welcomed(opening, this.#stream);
  }

  #scheduleTick(): void {
    const tick = (): void => {
      if (++this.#silentTicks > SILENT_TICKS_MAX) return this.#stream.destroy();
      this.#stream.write(KEEPALIVE_FRAME);
      this.#scheduleTick();
    };
    this.#cancelTick = this.#clock.after(KEEPALIVE_MS, tick, { idle: true });
  }
}
