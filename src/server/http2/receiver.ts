/**
 * Applies flow control to incoming data, and buffers data for paused streams.
 *
 * Invariants:
 * - I1 A stream's window reopens as its handler receives data, so pausing a stream stops its
 *   sender.
 * - I2 The connection's window reopens as data arrives. A paused stream therefore blocks no other
 *   stream until `HELD_BYTES_MAX` bytes are buffered.
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/codec.ts";
import { CODE, ensure } from "./errors.ts";
import type { Output } from "./output.ts";
import { ReceiveWindow } from "./receive-window.ts";
import { CONNECTION_WINDOW } from "./settings.ts";
import type { Http2Stream } from "./stream.ts";

/**
 * Once paused streams have buffered this many bytes in total, the server stops sending
 * WINDOW_UPDATE for the connection.
 */
const HELD_BYTES_MAX: number = 16 << 20;

export class Receiver {
  readonly #output: Output;
  readonly #window = new ReceiveWindow(CONNECTION_WINDOW);
  #heldBytes = 0;
  /**
   * The number of received bytes that have not been returned to the connection's window. They
   * accumulate while paused streams have buffered too much.
   */
  #uncreditedBytes = 0;

  constructor(output: Output) {
    this.#output = output;
  }

  /**
   * Counts a DATA frame, including its padding, against the connection's window. Throws
   * `ConnectionError` if the frame exceeds the window.
   */
  arrived(bytes: number): void {
    const allowed = this.#window.take(bytes);
    ensure(allowed, CODE.flowControlError, "DATA exceeds the connection's window");
    this.#uncreditedBytes += bytes;
    this.#creditWindow();
  }

  /** Delivers `part` to the stream's handler, or buffers it if the stream is paused. */
  content(stream: Http2Stream, part: Uint8Array, paddingBytes: number): void {
    this.#consumed(stream, paddingBytes);
    if (part.length === 0) return;
    if (stream.paused) {
      stream.held ??= new ByteWriter(part.length);
      stream.held.array(part);
      this.#heldBytes += part.length;
      return;
    }
    stream.events?.received(part);
    this.#consumed(stream, part.length);
  }

  /** Reports the end of the request to the handler, after any buffered data. */
  finished(stream: Http2Stream): void {
    if (stream.paused) stream.endHeld = true;
    else stream.events?.finished();
  }

  /** Delivers the data that was buffered while the stream was paused. */
  release(stream: Http2Stream): void {
    const { held } = stream;
    if (held !== undefined) {
      const part = held.take();
      this.drop(stream);
      stream.events?.received(part);
      this.#consumed(stream, part.length);
    }
    if (stream.paused || !stream.endHeld || stream.closed) return;
    stream.endHeld = false;
    stream.events?.finished();
  }

  /** Discards the stream's buffered data. */
  drop(stream: Http2Stream): void {
    if (stream.held === undefined) return;
    this.#heldBytes -= stream.held.length;
    assert(this.#heldBytes >= 0, "the buffered byte count is not negative");
    stream.held = undefined;
    this.#creditWindow();
  }

  #consumed(stream: Http2Stream, bytes: number): void {
    if (bytes === 0 || stream.remoteEnded || stream.closed) return;
    const by = stream.receiveWindow.consume(bytes);
    if (by > 0) this.#output.windowUpdate(stream.id, by);
  }

  #creditWindow(): void {
    if (this.#heldBytes >= HELD_BYTES_MAX || this.#uncreditedBytes === 0) return;
    const by = this.#window.consume(this.#uncreditedBytes);
    this.#uncreditedBytes = 0;
    if (by > 0) this.#output.windowUpdate(0, by);
  }
}
