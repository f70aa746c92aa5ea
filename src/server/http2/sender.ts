/**
 * Schedules a connection's output. Control frames are written immediately. Data is subject to flow
 * control and backpressure.
 *
 * Invariants:
 * - I1 Sent data never exceeds the stream's or the connection's window.
 * - I2 Streams send round-robin, one frame at a time.
 * - I3 Data stays queued on its stream until the output has space. The output is therefore bounded
 *   by `BUFFERED_BYTES` plus control frames.
 *
 * Source: RFC 9113, §5.2.
 */
import { assert } from "../../base/assert.ts";
import { CODE, ensure } from "./errors.ts";
import { PAYLOAD_BYTES_MAX } from "./frames.ts";
import { Output } from "./output.ts";
import { WINDOW_INITIAL, WINDOW_MAX } from "./settings.ts";
import type { Http2Stream } from "./stream.ts";
import { NONE } from "./stream.ts";

/** No more DATA frames are encoded while the output holds this much. */
const BUFFERED_BYTES: number = 128 << 10;
/** The queue size at which a stream's `write` returns false. */
const STREAM_BYTES: number = 64 << 10;

/** Notified when a stream's last frame has been written. */
export interface SenderHost {
  ended(stream: Http2Stream): void;
}

export class Sender {
  readonly output: Output = new Output();
  readonly #host: SenderHost;
  #window = WINDOW_INITIAL;
  /** The queue of streams that have data to send and an open window. */
  readonly #ready = new Set<Http2Stream>();
  /** Total data queued on all streams. */
  queuedBytes = 0;

  constructor(host: SenderHost) {
    this.#host = host;
  }

  head(stream: Http2Stream, block: Uint8Array, endStream: boolean): void {
    stream.headSent = true;
    this.output.block(stream.id, block, endStream);
    if (endStream) this.#ended(stream);
  }

  /** Sends or queues `part`. Returns false if the stream's queue is full. */
  content(stream: Http2Stream, part: Uint8Array): boolean {
    if (part.length === 0) return true;
    if (this.#fits(stream, part.length)) {
      assert(stream.queuedBytes === 0, "new data does not overtake queued data");
      this.#frame(stream, part.length);
      this.output.part(part, 0, part.length);
      return true;
    }
    if (stream.parts === NONE) stream.parts = [];
    stream.parts.push(part);
    stream.queuedBytes += part.length;
    this.queuedBytes += part.length;
    this.#queue(stream);
    stream.wantsDrain ||= stream.queuedBytes >= STREAM_BYTES;
    return !stream.wantsDrain;
  }

  trailers(stream: Http2Stream, block: Uint8Array): void {
    stream.trailers = block;
    if (stream.queuedBytes === 0) this.#finish(stream, block);
  }

  /** Discards the stream's unsent data and trailers. */
  drop(stream: Http2Stream): void {
    this.#ready.delete(stream);
    this.queuedBytes -= stream.queuedBytes;
    stream.queuedBytes = 0;
    stream.parts = NONE;
    stream.trailers = undefined;
  }

  /** Increases the connection's send window. Throws `ConnectionError` on overflow. */
  open(by: number): void {
    const window = this.#window + by;
    ensure(window <= WINDOW_MAX, CODE.flowControlError, "the connection's window exceeds 2^31 - 1");
    this.#window = window;
  }

  /** Adjusts the stream's send window. Returns false on overflow. */
  openStream(stream: Http2Stream, by: number): boolean {
    stream.sendWindow += by;
    if (stream.sendWindow > WINDOW_MAX) return false;
    if (stream.queuedBytes > 0) this.#queue(stream);
    return true;
  }

  /** Returns the next bytes to write, or undefined if there are none. */
  take(): Uint8Array | undefined {
    // A stream that is queued again moves to the end, so the streams take turns.
    for (const stream of this.#ready) {
      if (this.#window <= 0 || this.output.length >= BUFFERED_BYTES) break;
      this.#ready.delete(stream);
      if (!stream.closed) this.#advance(stream);
    }
    return this.output.take();
  }

  /**
   * Returns whether `bytes` can be sent immediately as one frame, without overtaking another
   * stream.
   */
  #fits(stream: Http2Stream, bytes: number): boolean {
    return (
      this.#ready.size === 0 &&
      bytes <= PAYLOAD_BYTES_MAX &&
      bytes <= this.#window &&
      bytes <= stream.sendWindow &&
      this.output.length < BUFFERED_BYTES
    );
  }

  /** Sends one frame from the stream's queue. */
  #advance(stream: Http2Stream): void {
    const allowed = Math.min(this.#window, stream.sendWindow, PAYLOAD_BYTES_MAX);
    const bytes = Math.min(stream.queuedBytes, allowed);
    if (bytes <= 0) return;
    this.#frame(stream, bytes);
    this.#move(stream, bytes);
    if (stream.queuedBytes > 0) return this.#queue(stream);
    stream.parts = NONE;
    if (stream.trailers !== undefined) return this.#finish(stream, stream.trailers);
    if (!stream.wantsDrain) return;
    stream.wantsDrain = false;
    stream.events?.drained();
  }

  #frame(stream: Http2Stream, bytes: number): void {
    this.#window -= bytes;
    stream.sendWindow -= bytes;
    assert(this.#window >= 0, "sent data fits the connection's window");
    assert(stream.sendWindow >= 0, "sent data fits the stream's window");
    this.output.data(stream.id, bytes);
  }

  /** Moves `bytes` from the stream's queue to the output. */
  #move(stream: Http2Stream, bytes: number): void {
    stream.queuedBytes -= bytes;
    this.queuedBytes -= bytes;
    let done = 0;
    for (let left = bytes; left > 0;) {
      const part = stream.parts[done] as Uint8Array;
      const end = Math.min(part.length, stream.partAt + left);
      this.output.part(part, stream.partAt, end);
      left -= end - stream.partAt;
      stream.partAt = end === part.length ? 0 : end;
      if (end === part.length) done++;
    }
    if (done > 0) stream.parts.splice(0, done);
  }

  #finish(stream: Http2Stream, block: Uint8Array): void {
    if (block.length === 0) this.output.end(stream.id);
    else this.output.block(stream.id, block, true);
    this.#ended(stream);
  }

  #ended(stream: Http2Stream): void {
    assert(!stream.localEnded, "a stream is ended once");
    stream.localEnded = true;
    this.#host.ended(stream);
  }

  #queue(stream: Http2Stream): void {
    if (stream.sendWindow > 0) this.#ready.add(stream);
  }
}
