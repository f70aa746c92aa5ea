/**
 * Maintains one outgoing peer connection: dials, performs the handshake, sends keepalives, and
 * reconnects with backoff. The owner handles the payload.
 *
 * Invariants:
 * - I1 The owner can use the connection only after the peer has identified itself as the expected
 *   member.
 * - I2 A silent connection is closed after a timeout.
 */
import { toArray } from "../../../base/bytes.ts";
import { Malformed } from "../../../base/codec.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import type { PeerAddress } from "../../driver/peers.ts";
import type { Cancel, Clock } from "../../../base/ports/clock.ts";
import type { Entropy } from "../../../base/ports/entropy.ts";
import type { ByteStream, StreamHandler } from "../../../base/ports/network.ts";
import { FrameReader, FrameWriter } from "../../../wire/native/framing.ts";
import {
  handshakeReplyCodec,
  HANDSHAKE_BYTES_MAX,
  openingCodec,
  PEER_MAGIC,
  KEEPALIVE_FRAME,
  type Lane,
  type HandshakeReply,
  type PeerOpening,
  type Refusal,
} from "./peer-handshake.ts";
import { helloOf, checkIdentity, type Self } from "./handshake.ts";

const BACKOFF = { minMs: 20, maxMs: 1_000 };
/** Timeout for connecting and completing the handshake. */
export const HANDSHAKE_MS = 5_000;
/**
 * The keepalive interval, and the number of silent intervals after which a connection is closed.
 */
export const KEEPALIVE_MS = 1_000;
export const SILENT_TICKS_MAX = 5;

/** Opens a stream to a member's url. */
export type DialPeer = (
  url: string,
  attach: (stream: ByteStream) => StreamHandler,
  signal: AbortSignal,
) => Promise<ByteStream>;

export interface PeerPorts {
  readonly dial: DialPeer;
  readonly clock: Clock;
  readonly entropy: Entropy;
}

export interface DialEvents {
  /** Called when the handshake succeeds, with the identity of the peer's data directory. */
  opened(identity: string): void;
  received(bytes: Uint8Array): void;
  drained(): void;
  /** Called when an established connection is lost. */
  lost(): void;
  /** Called when either side rejects the handshake. */
  refused(refusal: Refusal, by: "us" | "them"): void;
}

export class PeerDial {
  readonly #ports: PeerPorts;
  readonly #self: Self;
  readonly #lane: Lane;
  readonly #events: DialEvents;
  #address: PeerAddress;
  #stream: ByteStream | undefined;
  #dialling: AbortController | undefined;
  readonly #backoff: Backoff;
  #attempts = 0;
  /** Whether anything was written since the last keepalive tick. */
  #wrote = false;
  #silentTicks = 0;
  #isClosed = false;
  #cancelRetry: Cancel = () => {};
  #cancelTick: Cancel = () => {};

  constructor(ports: PeerPorts, self: Self, address: PeerAddress, lane: Lane, events: DialEvents) {
    this.#ports = ports;
    this.#backoff = new Backoff(ports, BACKOFF);
    this.#self = self;
    this.#address = address;
    this.#lane = lane;
    this.#events = events;
    this.#dial();
  }

  get isOpen(): boolean {
    return this.#stream !== undefined;
  }

  /** Writes to the open connection. Returns false if the caller should wait for `drained`. */
  write(bytes: Uint8Array): boolean {
    this.#wrote = true;
    return this.#stream?.write(bytes) ?? true;
  }

  /** Updates the peer's URLs and expected identity for future connections. */
  readdress(address: PeerAddress): void {
    this.#address = address;
  }

  /** Skips the backoff and dials now. Call when the peer is known to be up. */
  dialNow(): void {
    if (this.#isClosed || this.isOpen || this.#dialling !== undefined) return;
    this.#cancelRetry();
    this.#attempts = 0;
    this.#backoff.reset();
    this.#dial();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRetry();
    this.#cancelTick();
    this.#dialling?.abort();
    this.#stream?.destroy();
    this.#stream = undefined;
  }

  #dial(): void {
    const { dial, clock } = this.#ports;
    const urls = this.#address.peerUrls;
    const url = urls[this.#attempts % Math.max(1, urls.length)];
    if (url === undefined) return this.#retry();
    const giveUp = new AbortController();
    this.#dialling = giveUp;
    let ended = false;
    const end = (): void => {
      if (ended) return;
      ended = true;
      cancelTimeout();
      giveUp.abort();
      if (this.#dialling === giveUp) this.#dialling = undefined;
      this.#retry();
    };
    const cancelTimeout = clock.after(HANDSHAKE_MS, end, { idle: true });
    const opened = (): void => {
      cancelTimeout();
      if (this.#dialling === giveUp) this.#dialling = undefined;
    };
    const attach = (stream: ByteStream): StreamHandler => {
      giveUp.signal.addEventListener("abort", () => {
        if (this.#stream !== stream) stream.destroy();
      });
      return this.#handler(stream, opened, end);
    };
    dial(url, attach, giveUp.signal).then((stream) => this.#sendHello(stream), end);
  }

  #sendHello(stream: ByteStream): void {
    const opening = new FrameWriter<PeerOpening>(openingCodec, HANDSHAKE_BYTES_MAX);
    opening.add(helloOf(this.#self, this.#address, this.#lane));
    stream.write(toArray(PEER_MAGIC));
    stream.write(opening.take());
  }

  #handler(stream: ByteStream, opened: () => void, ended: () => void): StreamHandler {
    const reader = new FrameReader<HandshakeReply>(handshakeReplyCodec, HANDSHAKE_BYTES_MAX);
    const onReply = (reply: HandshakeReply): boolean => {
      const refusal = this.#refusalIn(reply);
      const by = reply.kind === "refused" ? "them" : "us";
      if (refusal !== undefined) this.#events.refused(refusal, by);
      if (refusal !== undefined || reply.kind !== "welcome" || this.#isClosed) stream.destroy();
      else {
        opened();
        this.#open(stream, reply.identity);
      }
      // Stop reading after the handshake reply. The rest of this chunk cannot hold a payload,
      // because no request has been sent yet.
      return false;
    };
    return {
      received: (bytes) => {
        this.#silentTicks = 0;
        try {
          if (this.#stream === stream) return this.#events.received(bytes);
          reader.push(bytes);
          reader.take(onReply);
        } catch (error) {
          if (!(error instanceof Malformed)) throw error;
          stream.destroy();
        }
      },
      drained: () => {
        if (this.#stream === stream) this.#events.drained();
      },
      closed: () => {
        if (this.#stream === stream) this.#lost();
        else ended();
      },
    };
  }

  #refusalIn(reply: HandshakeReply): Refusal | undefined {
    if (reply.kind === "refused") return reply;
    if (reply.kind !== "welcome") return undefined;
    return checkIdentity(this.#address.id, this.#address.identity, reply);
  }

  #open(stream: ByteStream, identity: string): void {
    this.#stream = stream;
    this.#attempts = 0;
    this.#backoff.reset();
    this.#silentTicks = 0;
    this.#scheduleTick();
    this.#events.opened(identity);
  }

  #lost(): void {
    this.#stream = undefined;
    this.#cancelTick();
    if (this.#isClosed) return;
    this.#retry();
    this.#events.lost();
  }

  /**
   * Schedules the next keepalive tick. Silence is counted in ticks, so a pause of this process does
   * not cause a timeout.
   */
  #scheduleTick(): void {
    const tick = (): void => {
      if (++this.#silentTicks > SILENT_TICKS_MAX) return this.#stream?.destroy();
      if (!this.#wrote) this.#stream?.write(KEEPALIVE_FRAME);
      this.#wrote = false;
      this.#scheduleTick();
    };
    this.#cancelTick = this.#ports.clock.after(KEEPALIVE_MS, tick, { idle: true });
  }

  #retry(): void {
    if (this.#isClosed) return;
    const { clock } = this.#ports;
    this.#attempts++;
    this.#cancelRetry();
    const delayMs = this.#backoff.nextMs();
    this.#cancelRetry = clock.after(delayMs, () => this.#dial(), { idle: true });
  }
}
