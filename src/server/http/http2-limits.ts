/**
 * The limits of an HTTP/2 connection: those that `node:http2` enforces, and rates for the frames
 * that it handles without an event.
 *
 * Invariants:
 * - I1 Resets, pings and frames without effect are limited. Exceeding a limit ends the connection.
 * - I2 A reset counts whichever side sends it, because a client can provoke the server's.
 *
 * Sources: CVE-2023-44487 (rapid reset), CVE-2025-8671 (made you reset), CVE-2019-9512 to 9518
 * (floods); grpc-go's ping policy (two strikes), as etcd enforces it.
 */
import type { ServerOptions } from "node:http2";
import { LeakyBucket } from "../../base/leaky-bucket.ts";
import { FRAME, type FrameHead } from "./http2-frames.ts";

const STREAMS_MAX = 10_000;
/** The open streams of a connection that has not logged in. RFC 9113 recommends no fewer. */
export const STRANGER_STREAMS_MAX = 100;
/** A legitimate client may cancel all its calls at once. */
const RESET_BURST = STREAMS_MAX;
const RESETS_PER_SECOND = 1_000;
const NOOP_BURST = 1_000;
const NOOPS_PER_SECOND = 100;
/** Minimum ping interval for a client with open streams, and for one without. */
const PING_MIN_MS = 5_000;
const PING_IDLE_MIN_MS = 7_200_000;
const PING_STRIKES_MAX = 2;

/** Maximum size of a request's headers. */
export const HEADER_BYTES_MAX: number = 16 << 10;
export const CONNECTION_WINDOW: number = 4 << 20;
/** Maximum input that the streams of a connection may hold. */
export const HELD_BYTES_MAX: number = 64 << 20;
/** New streams are refused while more than this much response data is unsent. */
export const UNSENT_BYTES_FULL: number = 64 << 20;
/** Above this, the connection ends. */
export const UNSENT_BYTES_MAX: number = 256 << 20;

/** The options of `http2.createServer`. */
export const SESSION_OPTIONS: ServerOptions & Record<`streamReset${"Burst" | "Rate"}`, number> = {
  settings: {
    maxConcurrentStreams: STREAMS_MAX,
    initialWindowSize: 1 << 20,
    maxHeaderListSize: HEADER_BYTES_MAX,
  },
  maxHeaderListPairs: 128,
  maxSettings: 32,
  maxDeflateDynamicTableSize: 4 << 10,
  maxSessionInvalidFrames: 1_000,
  maxSessionRejectedStreams: 100,
  // The limits on held and unsent bytes replace this one. Node keeps counting the unsent data of a
  // cancelled stream, so any lower value would in time refuse every call of a healthy connection.
  maxSessionMemory: 0xffff_ffff,
  // These stay above the limits of `FloodGuard`, which tells the client the reason.
  streamResetBurst: 2 * RESET_BURST,
  streamResetRate: 2 * RESETS_PER_SECOND,
};

/** What a guard needs from its connection. */
export interface Guarded {
  hasStreams(): boolean;
  /** Counts a reset across the client's connections. Returns false above that limit. */
  countReset(nowMs: number): boolean;
  /** Ends the connection with ENHANCE_YOUR_CALM. */
  fail(reason: string): void;
}

export class FloodGuard {
  readonly #connection: Guarded;
  readonly #resets = new LeakyBucket(RESET_BURST, RESETS_PER_SECOND);
  readonly #noops = new LeakyBucket(NOOP_BURST, NOOPS_PER_SECOND);
  #lastPingMs = -Infinity;
  #strikes = 0;

  constructor(connection: Guarded) {
    this.#connection = connection;
  }

  received(frame: FrameHead): void {
    if (frame.type === FRAME.rstStream) this.#countReset();
    else if (isNoop(frame) && !this.#noops.spend(performance.now()))
      this.#connection.fail("too many no-op frames");
  }

  sent({ type, errorCode }: FrameHead): void {
    if (type === FRAME.rstStream && errorCode !== 0) this.#countReset();
    if (type !== FRAME.data && type !== FRAME.headers) return;
    // While data is flowing, clients use frequent pings to measure latency.
    this.#strikes = 0;
    this.#lastPingMs = -Infinity;
  }

  pinged(): void {
    const nowMs = performance.now();
    const leastMs = this.#connection.hasStreams() ? PING_MIN_MS : PING_IDLE_MIN_MS;
    if (nowMs - this.#lastPingMs < leastMs) this.#strikes++;
    this.#lastPingMs = nowMs;
    if (this.#strikes > PING_STRIKES_MAX) this.#connection.fail("too_many_pings");
  }

  #countReset(): void {
    const nowMs = performance.now();
    if (this.#resets.spend(nowMs) && this.#connection.countReset(nowMs)) return;
    this.#connection.fail("too many stream resets");
  }
}

/** Reports whether a frame brings no request closer to its end. */
function isNoop({ type, isEmptyData }: FrameHead): boolean {
  const isUnknown = type > FRAME.continuation;
  return isEmptyData || isUnknown || type === FRAME.settings || type === FRAME.priority;
}
