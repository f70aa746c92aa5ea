/**
 * Manages the lifecycle of a connection's streams.
 *
 * Invariants:
 * - I1 Stream ids increase. A client has at most `STREAMS_MAX` open streams.
 * - I2 A stream error resets only that stream, in any state, and counts towards the reset limit.
 * - I3 Every header block is decoded, even for a refused stream, because later blocks depend on its
 *   table updates.
 *
 * Source: RFC 9113, §5.1, §8.1.
 */
import { assert } from "../../base/assert.ts";
import type { ConnectionEvents } from "./connection.ts";
import { CODE, ConnectionError, ensure } from "./errors.ts";
import type { Guard } from "./flood-limits.ts";
import { HeadReader } from "./head-reader.ts";
import type { Output } from "./output.ts";
import { Receiver } from "./receiver.ts";
import { ReceiveWindow } from "./receive-window.ts";
import type { RequestHead } from "./request-head.ts";
import { Sender } from "./sender.ts";
import { INITIAL_SETTINGS, readSettings, STREAM_WINDOW, STREAMS_MAX } from "./settings.ts";
import type { StreamHost } from "./stream.ts";
import { Http2Stream } from "./stream.ts";
import type { Closing } from "./stream-table.ts";
import { StreamTable } from "./stream-table.ts";

export class Streams implements StreamHost {
  readonly #events: ConnectionEvents;
  readonly #guard: Guard;
  readonly #fail: (error: ConnectionError) => void;
  readonly #table = new StreamTable();
  readonly #heads = new HeadReader();
  readonly #sender = new Sender({ ended: (stream) => this.#onLocalEnd(stream) });
  readonly #receiver = new Receiver(this.#sender.output);
  #peer = INITIAL_SETTINGS;
  /**
   * The highest stream id that the client has used, and the highest that the server has accepted.
   */
  #lastId = 0;
  #lastAcceptedId = 0;
  /** Set once GOAWAY has been sent. New streams are then ignored. */
  goingAway = false;

  constructor(events: ConnectionEvents, guard: Guard, fail: (error: ConnectionError) => void) {
    this.#events = events;
    this.#guard = guard;
    this.#fail = fail;
  }

  get output(): Output {
    return this.#sender.output;
  }
  /** Number of open streams. */
  get open(): number {
    return this.#table.size;
  }

  take(): Uint8Array | undefined {
    return this.#sender.take();
  }

  goAway(code: number, text: string): void {
    this.goingAway = true;
    this.output.goAway(this.#lastAcceptedId, code, text);
  }

  /** Applies and acknowledges the peer's SETTINGS. */
  applySettings(array: Uint8Array, start: number, end: number): void {
    const settings = readSettings(this.#peer, array, start, end);
    const by = settings.initialWindow - this.#peer.initialWindow;
    if (settings.leastTableBytes < this.#peer.tableBytes) this.output.needsTableSizeUpdate = true;
    this.#peer = settings;
    if (by !== 0)
      for (const stream of this.#table.all()) {
        const allowed = this.#sender.openStream(stream, by);
        ensure(allowed, CODE.flowControlError, "SETTINGS raised a window above 2^31 - 1");
      }
    this.output.settingsAck();
  }

  /** Handles a complete header block. */
  headers(id: number, endStream: boolean, array: Uint8Array, start: number, end: number): void {
    const stream = this.#table.get(id);
    if (stream !== undefined) return this.#trailers(stream, endStream, array, start, end);
    if (id <= this.#lastId) return this.#lateHeaders(id, array, start, end);
    this.#lastId = id;
    const head = this.#heads.head(array, start, end);
    // Ignore streams opened after GOAWAY. The client retries them on another connection.
    if (this.goingAway) {
      this.#guard.countReset();
      return this.#table.remember(id, "reset");
    }
    if (head === "too long") return this.#refuse(id, CODE.enhanceYourCalm);
    if (head === "malformed") return this.#refuse(id, CODE.protocolError);
    if (endStream && (head.contentLength ?? 0) > 0) return this.#refuse(id, CODE.protocolError);
    const full = this.#table.size >= STREAMS_MAX || this.#guard.full(this.#sender.queuedBytes);
    if (full) return this.#refuse(id, CODE.refusedStream);
    this.#open(id, head, endStream);
  }

  /** Handles a DATA frame. `bytes` is its size for flow control, including padding. */
  data(id: number, endStream: boolean, part: Uint8Array, bytes: number): void {
    this.#receiver.arrived(bytes);
    const stream = this.#table.get(id);
    if (stream === undefined) return this.#lateData(id);
    if (stream.remoteEnded) return this.#streamError(stream, CODE.streamClosed);
    if (!stream.receiveWindow.take(bytes)) return this.#streamError(stream, CODE.flowControlError);
    if (!stream.countContent(part.length, endStream))
      return this.#streamError(stream, CODE.protocolError);
    stream.remoteEnded = endStream;
    this.#receiver.content(stream, part, bytes - part.length);
    if (endStream) this.#onRemoteEnd(stream);
  }

  windowUpdate(id: number, by: number): void {
    if (id === 0) {
      ensure(by > 0, CODE.protocolError, "WINDOW_UPDATE with an increment of 0");
      return this.#sender.open(by);
    }
    const stream = this.#table.get(id);
    if (stream === undefined) return this.#ensureNotIdle(id, "WINDOW_UPDATE");
    if (by === 0) return this.#streamError(stream, CODE.protocolError);
    if (!this.#sender.openStream(stream, by)) this.#streamError(stream, CODE.flowControlError);
  }

  resetByPeer(id: number): void {
    this.#ensureNotIdle(id, "RST_STREAM");
    const stream = this.#table.get(id);
    if (stream !== undefined) this.#close(stream, "ended");
  }

  /** Resets a stream after an invalid frame. Throws `ConnectionError` if the stream is not open. */
  streamError(id: number, code: number): void {
    const stream = this.#table.get(id);
    if (stream === undefined)
      throw new ConnectionError(code, "invalid frame on a stream that is not open");
    this.#streamError(stream, code);
  }

  closeAll(): void {
    for (const stream of this.#table.all()) this.#close(stream, "ended");
    assert(this.#table.size === 0, "no stream outlives its connection");
  }

  sendHead(stream: Http2Stream, block: Uint8Array, endStream: boolean): void {
    this.#sender.head(stream, block, endStream);
    this.#events.pending();
  }

  send(stream: Http2Stream, part: Uint8Array): boolean {
    const room = this.#sender.content(stream, part);
    if (this.#guard.overfull(this.#sender.queuedBytes - stream.queuedBytes))
      this.#fail(new ConnectionError(CODE.enhanceYourCalm, "too many unread responses"));
    this.#events.pending();
    return room;
  }

  sendTrailers(stream: Http2Stream, block: Uint8Array): void {
    this.#sender.trailers(stream, block);
    this.#events.pending();
  }

  reset(stream: Http2Stream, code: number): void {
    this.output.reset(stream.id, code);
    this.#close(stream, stream.remoteEnded ? "ended" : "reset");
    this.#events.pending();
  }

  release(stream: Http2Stream): void {
    this.#receiver.release(stream);
    this.#events.pending();
  }

  #open(id: number, head: RequestHead, endStream: boolean): void {
    const window = new ReceiveWindow(STREAM_WINDOW);
    const stream = new Http2Stream(id, this, this.#peer.initialWindow, window);
    stream.contentLeft = head.contentLength;
    this.#lastAcceptedId = id;
    this.#table.add(stream);
    const events = this.#events.opened(stream, head);
    stream.events = events;
    if (stream.closed) return events.closed();
    if (!endStream) return;
    stream.remoteEnded = true;
    this.#onRemoteEnd(stream);
  }

  #trailers(
    stream: Http2Stream,
    endStream: boolean,
    array: Uint8Array,
    start: number,
    end: number,
  ): void {
    const isValid = this.#heads.trailers(array, start, end);
    if (stream.remoteEnded) return this.#streamError(stream, CODE.streamClosed);
    if (!isValid || !endStream || !stream.countContent(0, true))
      return this.#streamError(stream, CODE.protocolError);
    stream.remoteEnded = true;
    this.#onRemoteEnd(stream);
  }

  /**
   * Handles a HEADERS frame for a closed stream, or for a stream id that the client skipped
   * earlier.
   */
  #lateHeaders(id: number, array: Uint8Array, start: number, end: number): void {
    const closing = this.#table.closing(id);
    ensure(closing !== "ended", CODE.streamClosed, "HEADERS on a closed stream");
    ensure(closing !== undefined, CODE.protocolError, "stream ids must increase");
    this.#guard.countReset();
    this.#heads.trailers(array, start, end);
  }

  #lateData(id: number): void {
    this.#ensureNotIdle(id, "DATA");
    const closing = this.#table.closing(id);
    ensure(closing !== "ended", CODE.streamClosed, "DATA on a closed stream");
    if (closing === "reset") return;
    this.#refuse(id, CODE.streamClosed);
  }

  #ensureNotIdle(id: number, what: string): void {
    const idle = id > this.#lastId || id % 2 === 0;
    ensure(!idle, CODE.protocolError, `${what} on a stream that was never opened`);
  }

  /** Sends RST_STREAM for a stream that is not open. */
  #refuse(id: number, code: number): void {
    this.#table.remember(id, "reset");
    this.output.reset(id, code);
    this.#guard.countReset();
  }

  #streamError(stream: Http2Stream, code: number): void {
    this.output.reset(stream.id, code);
    this.#close(stream, "reset");
    this.#guard.countReset();
  }

  /** Handles END_STREAM from the client. */
  #onRemoteEnd(stream: Http2Stream): void {
    if (stream.closed) return;
    if (stream.localEnded) return this.#close(stream, "ended");
    this.#receiver.finished(stream);
  }

  /** Called after the last frame of the response has been written. */
  #onLocalEnd(stream: Http2Stream): void {
    if (stream.remoteEnded) this.#close(stream, "ended");
  }

  #close(stream: Http2Stream, how: Closing): void {
    assert(!stream.closed, "a stream closes once");
    stream.closed = true;
    this.#table.remove(stream, how);
    this.#sender.drop(stream);
    this.#receiver.drop(stream);
    stream.events?.closed();
  }
}
