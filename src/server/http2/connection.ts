/**
 * The server side of an HTTP/2 connection, as a state machine without I/O. The caller supplies
 * input and the current time, takes the output, and receives stream events.
 *
 * Invariants:
 * - I1 Input never causes an exception. Input results in a response, a stream error, or GOAWAY with
 *   the code that RFC 9113 requires.
 * - I2 Memory per connection is bounded: streams, header blocks, unread input, and unsent data and
 *   frames.
 * - I3 When the connection ends, the handlers of all open streams are notified.
 *
 * Source: RFC 9113, §3 to §6. Not supported: push, priorities (deprecated by the RFC),
 * informational responses.
 */
import { CODE, ConnectionError, ensure } from "./errors.ts";
import type { FrameSink } from "./frames.ts";
import { FLAG, FRAME, FrameReader, u31 } from "./frames.ts";
import { Guard } from "./flood-limits.ts";
import { HeaderBlocks } from "./header-blocks.ts";
import type { RequestHead } from "./request-head.ts";
import { CONNECTION_WINDOW, OUR_SETTINGS, WINDOW_INITIAL } from "./settings.ts";
import type { Http2Stream, StreamEvents } from "./stream.ts";
import { Streams } from "./streams.ts";

/** Callbacks from a connection to its owner. */
export interface ConnectionEvents {
  /** Called when a request starts. Returns the handler for its stream. */
  opened(stream: Http2Stream, head: RequestHead): StreamEvents;
  /** Called when the peer sends a PING. The connection acknowledges it automatically. */
  pinged(): void;
  /** Called when the connection may have output to send. The owner fetches it with `take`. */
  pending(): void;
  /** Called between frames. If it returns true, processing stops until the owner calls `resume`. */
  shouldYield?(): boolean;
  /**
   * Called when a stream is reset or refused. Returns false if the client exceeded a limit shared
   * across connections.
   */
  countReset?(nowMs: number): boolean;
}

const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/** The amount of pending output at which the owner should stop reading. */
const CONGESTED_BYTES: number = 512 << 10;

export class Http2Connection implements FrameSink {
  readonly #events: ConnectionEvents;
  readonly #reader = new FrameReader();
  readonly #blocks = new HeaderBlocks();
  readonly #guard: Guard;
  readonly #streams: Streams;
  #prefaceRead = 0;
  /** Whether the peer's first SETTINGS frame has arrived. */
  #hasSettings = false;
  /** Input that has not been processed yet. */
  #unread: Uint8Array | undefined;
  #peerGoingAway = false;
  #ended = false;

  constructor(events: ConnectionEvents) {
    this.#events = events;
    this.#guard = new Guard(() => events.countReset?.(this.#guard.nowMs) === false);
    this.#streams = new Streams(events, this.#guard, (error) => this.#fail(error));
    const { output } = this.#streams;
    output.settings(OUR_SETTINGS);
    output.windowUpdate(0, CONNECTION_WINDOW - WINDOW_INITIAL);
  }

  /**
   * Whether the connection has ended. It then ignores input, but `take` may still return final
   * output.
   */
  get ended(): boolean {
    return this.#ended;
  }
  /** Whether the frame reader must stop. Implements `FrameSink`. */
  get full(): boolean {
    return this.#ended || (this.#events.shouldYield?.() ?? false);
  }
  /**
   * Whether unprocessed input remains. If so, the owner should stop reading until it has called
   * `resume`.
   */
  get hasPendingInput(): boolean {
    return this.#unread !== undefined;
  }
  /** Whether the socket can close: the connection has ended, or no streams remain after GOAWAY. */
  get done(): boolean {
    return (
      this.#ended || ((this.#peerGoingAway || this.#streams.goingAway) && this.#streams.open === 0)
    );
  }
  /** Whether the peer's first SETTINGS frame has arrived. */
  get hasSettings(): boolean {
    return this.#hasSettings;
  }
  /** Whether so much output is pending that the owner should stop reading. */
  get congested(): boolean {
    return this.#streams.output.length >= CONGESTED_BYTES;
  }

  /**
   * Processes input. `nowMs` is a monotonic time. The caller must not modify `chunk` afterwards.
   */
  received(chunk: Uint8Array, nowMs: number): void {
    if (this.#ended) return;
    this.#read(this.#unread === undefined ? chunk : concat(this.#unread, chunk), nowMs);
  }

  /** Continues processing input after `shouldYield` interrupted it. */
  resume(nowMs: number): void {
    const unread = this.#unread;
    if (unread !== undefined) this.#read(unread, nowMs);
  }

  #read(chunk: Uint8Array, nowMs: number): void {
    this.#guard.nowMs = nowMs;
    this.#unread = undefined;
    try {
      const from = this.#preface(chunk);
      const at = this.#reader.push(chunk, from, this);
      if (at < chunk.length && !this.#ended) this.#unread = chunk.subarray(at);
      this.#guard.checkUnread(this.#streams.output.length);
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      this.#fail(error);
    }
    this.#events.pending();
  }

  /** Returns the next bytes to write, or undefined if there are none. */
  take(): Uint8Array | undefined {
    return this.#streams.take();
  }

  /** Stops accepting new streams. Open streams continue. */
  drain(): void {
    if (this.#ended || this.#streams.goingAway) return;
    this.#streams.goAway(CODE.noError, "");
    this.#events.pending();
  }

  /** Closes all streams and sends GOAWAY with the reason. */
  fail(code: number, text: string): void {
    this.#fail(new ConnectionError(code, text));
    this.#events.pending();
  }

  /** Closes all streams after the peer has disconnected. */
  lost(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#unread = undefined;
    this.#streams.closeAll();
  }

  #fail(error: ConnectionError): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#unread = undefined;
    this.#streams.closeAll();
    this.#streams.goAway(error.code, error.message);
  }

  /** Checks the connection preface. Returns the offset in `chunk` at which frames begin. */
  #preface(chunk: Uint8Array): number {
    let at = 0;
    for (; this.#prefaceRead < PREFACE.length && at < chunk.length; at++) {
      const expected = PREFACE.charCodeAt(this.#prefaceRead++);
      ensure(chunk[at] === expected, CODE.protocolError, "invalid connection preface");
    }
    return at;
  }

  frame(
    type: number,
    flags: number,
    stream: number,
    array: Uint8Array,
    start: number,
    end: number,
  ): void {
    const begun = this.#hasSettings || (type === FRAME.settings && (flags & FLAG.ack) === 0);
    ensure(begun, CODE.protocolError, "the first frame must be SETTINGS");
    const inBlock = type === FRAME.continuation && stream === this.#blocks.stream;
    ensure(!this.#blocks.open || inBlock, CODE.protocolError, "a header block is interrupted");
    switch (type) {
      case FRAME.data:
        return this.#data(flags, stream, array, start, end);
      case FRAME.headers:
        return this.#headers(flags, stream, array, start, end);
      case FRAME.continuation:
        return this.#continuation(flags, array.subarray(start, end));
      case FRAME.priority:
        return this.#priority(stream, end - start);
      case FRAME.rstStream:
        return this.#rstStream(stream, end - start);
      case FRAME.windowUpdate:
        return this.#windowUpdate(stream, array, start, end);
      default:
        return this.#connectionFrame(type, flags, stream, array, start, end);
    }
  }

  /** Handles connection-level frames and unknown frame types. */
  #connectionFrame(
    type: number,
    flags: number,
    stream: number,
    array: Uint8Array,
    start: number,
    end: number,
  ): void {
    ensure(type !== FRAME.pushPromise, CODE.protocolError, "a client must not send PUSH_PROMISE");
    const known = type === FRAME.settings || type === FRAME.ping || type === FRAME.goAway;
    if (!known) return this.#guard.countNoop();
    ensure(stream === 0, CODE.protocolError, "a connection-level frame must use stream 0");
    if (type === FRAME.settings) return this.#settings(flags, array, start, end);
    if (type === FRAME.ping) return this.#ping(flags, array, start, end);
    ensure(end - start >= 8, CODE.frameSizeError, "GOAWAY must have at least 8 bytes");
    this.#peerGoingAway = true;
  }

  #settings(flags: number, array: Uint8Array, start: number, end: number): void {
    if ((flags & FLAG.ack) !== 0)
      return ensure(start === end, CODE.frameSizeError, "a SETTINGS acknowledgement must be empty");
    if (this.#hasSettings) this.#guard.countNoop();
    this.#hasSettings = true;
    this.#streams.applySettings(array, start, end);
  }

  #ping(flags: number, array: Uint8Array, start: number, end: number): void {
    ensure(end - start === 8, CODE.frameSizeError, "PING must have 8 bytes");
    if ((flags & FLAG.ack) !== 0) return;
    this.#streams.output.pingAck(array, start, end);
    this.#events.pinged();
  }

  #headers(flags: number, stream: number, array: Uint8Array, from: number, to: number): void {
    ensure(stream % 2 === 1, CODE.protocolError, "HEADERS must use an odd stream id");
    let [start, end] = [from, to];
    if ((flags & FLAG.padded) !== 0) end -= paddingBytes(array, start++, end);
    if ((flags & FLAG.priority) !== 0) start += 5;
    ensure(start <= end, CODE.protocolError, "HEADERS with more padding than payload");
    const endStream = (flags & FLAG.endStream) !== 0;
    if ((flags & FLAG.endHeaders) !== 0)
      return this.#streams.headers(stream, endStream, array, start, end);
    this.#blocks.begin(stream, endStream, array.subarray(start, end));
  }

  #continuation(flags: number, part: Uint8Array): void {
    ensure(this.#blocks.open, CODE.protocolError, "CONTINUATION without HEADERS");
    this.#blocks.add(part);
    if ((flags & FLAG.endHeaders) === 0) return;
    const { stream, endStream } = this.#blocks;
    const block = this.#blocks.take();
    this.#streams.headers(stream, endStream, block, 0, block.length);
  }

  #data(flags: number, stream: number, array: Uint8Array, from: number, to: number): void {
    ensure(stream !== 0, CODE.protocolError, "DATA on stream 0");
    let [start, end] = [from, to];
    if ((flags & FLAG.padded) !== 0) end -= paddingBytes(array, start++, end);
    ensure(start <= end, CODE.protocolError, "DATA with more padding than payload");
    const endStream = (flags & FLAG.endStream) !== 0;
    if (start === end && !endStream) this.#guard.countNoop();
    this.#streams.data(stream, endStream, array.subarray(start, end), to - from);
  }

  #priority(stream: number, bytes: number): void {
    ensure(stream !== 0, CODE.protocolError, "PRIORITY on stream 0");
    this.#guard.countNoop();
    if (bytes !== 5) this.#streams.streamError(stream, CODE.frameSizeError);
  }

  #rstStream(stream: number, bytes: number): void {
    ensure(bytes === 4, CODE.frameSizeError, "RST_STREAM must have 4 bytes");
    ensure(stream !== 0, CODE.protocolError, "RST_STREAM on stream 0");
    this.#guard.countReset();
    this.#streams.resetByPeer(stream);
  }

  #windowUpdate(stream: number, array: Uint8Array, start: number, end: number): void {
    ensure(end - start === 4, CODE.frameSizeError, "WINDOW_UPDATE must have 4 bytes");
    this.#streams.windowUpdate(stream, u31(array, start));
  }
}

function concat(first: Uint8Array, second: Uint8Array): Uint8Array {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}

/** Returns the length of the frame's trailing padding. */
function paddingBytes(array: Uint8Array, start: number, end: number): number {
  ensure(start < end, CODE.frameSizeError, "a padded frame has no pad length");
  return array[start] as number;
}
