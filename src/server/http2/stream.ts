/**
 * One HTTP/2 stream: its state, and the API for its handler.
 *
 * Invariants:
 * - I1 A stream closes when both sides have ended it or either side resets it. Its handler is
 *   notified exactly once.
 * - I2 A paused stream delivers no input, and buffers at most its receive window.
 * - I3 Output is sent in order: headers, data, trailers.
 */
import { assert } from "../../base/assert.ts";
import type { ByteWriter } from "../../base/codec.ts";
import type { ReceiveWindow } from "./receive-window.ts";

/** The callbacks of a stream's handler. */
export interface StreamEvents {
  /** Called with a chunk of the request body. The bytes remain valid after the call. */
  received(part: Uint8Array): void;
  /** Called when the client has finished sending. */
  finished(): void;
  /** Called when the send queue has emptied after `write` returned false. */
  drained(): void;
  /** Called when the stream closes, whether normally or not. */
  closed(): void;
}

/** The connection operations that a stream uses. */
export interface StreamHost {
  sendHead(stream: Http2Stream, block: Uint8Array, endStream: boolean): void;
  /** Returns false if the caller should wait for `drained`. */
  send(stream: Http2Stream, part: Uint8Array): boolean;
  sendTrailers(stream: Http2Stream, block: Uint8Array): void;
  reset(stream: Http2Stream, code: number): void;
  /** Delivers the input that was buffered while the stream was paused. */
  release(stream: Http2Stream): void;
}

export class Http2Stream {
  readonly id: number;
  readonly #host: StreamHost;
  events: StreamEvents | undefined;
  /** The next stream in the same bucket of the stream table. */
  next: Http2Stream | undefined;

  closed = false;
  /** Whether END_STREAM has been received (`remoteEnded`) or sent (`localEnded`). */
  remoteEnded = false;
  localEnded = false;

  readonly receiveWindow: ReceiveWindow;
  /** Body bytes still expected, if the request has a content-length. */
  contentLeft: number | undefined;
  paused = false;
  /** Data received while the stream was paused. */
  held: ByteWriter | undefined;
  /** Whether END_STREAM arrived during a pause and has not been delivered yet. */
  endHeld = false;

  sendWindow: number;
  headSent = false;
  /** Unsent data, starting at offset `partAt` of the first part. */
  parts: Uint8Array[] = NONE;
  partAt = 0;
  queuedBytes = 0;
  trailers: Uint8Array | undefined;
  wantsDrain = false;

  constructor(id: number, host: StreamHost, sendWindow: number, receiveWindow: ReceiveWindow) {
    this.id = id;
    this.#host = host;
    this.sendWindow = sendWindow;
    this.receiveWindow = receiveWindow;
  }

  /** Sends the response headers. */
  respond(block: Uint8Array, endStream: boolean): void {
    if (this.closed) return;
    assert(!this.headSent, "response headers are sent once");
    this.#host.sendHead(this, block, endStream);
  }

  /**
   * Sends body data. The caller must not modify `part` afterwards. Returns false if the caller
   * should wait for `drained`.
   */
  write(part: Uint8Array): boolean {
    if (this.closed) return true;
    assert(
      this.headSent && this.trailers === undefined,
      "data is sent after the headers and before the trailers",
    );
    return this.#host.send(this, part);
  }

  /** Ends the response with trailers, which may be empty. */
  end(trailers: Uint8Array): void {
    if (this.closed) return;
    assert(this.headSent && this.trailers === undefined, "a response ends once, after its headers");
    this.#host.sendTrailers(this, trailers);
  }

  /** Resets the stream and discards unsent data. */
  reset(code: number): void {
    if (!this.closed) this.#host.reset(this, code);
  }

  /** Counts received body bytes. Returns false if they contradict the content-length header. */
  countContent(bytes: number, atEnd: boolean): boolean {
    if (this.contentLeft === undefined) return true;
    this.contentLeft -= bytes;
    return this.contentLeft >= 0 && !(atEnd && this.contentLeft > 0);
  }

  /** Stops delivering input until `resume` is called. */
  pause(): void {
    this.paused = true;
  }

  resume(): void {
    if (!this.paused) return;
    this.paused = false;
    if (!this.closed) this.#host.release(this);
  }
}

/** An immutable empty list, shared by all streams that have no queued data. */
export const NONE: Uint8Array[] = Object.freeze([]) as unknown as Uint8Array[];
