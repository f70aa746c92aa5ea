/**
 * A stream of `node:http2` whose memory counts against its connection's limits.
 *
 * Invariants:
 * - I1 Output to a closed stream is dropped. Node would throw, and a client can reset a stream at
 *   any time.
 * - I2 Node's stream is never paused. Node would buffer a window for each stream, with no limit for
 *   the connection. The handler keeps the input instead, and reports it with `hold`.
 * - I3 Closing releases all that the stream has counted.
 */
import type { OutgoingHttpHeaders, ServerHttp2Stream } from "node:http2";
import { HELD_BYTES_MAX, UNSENT_BYTES_MAX } from "./http2-limits.ts";

/** The memory that a buffered chunk takes beside its content. */
export const CHUNK_OVERHEAD_BYTES = 256;

/** The callbacks of a stream's handler. */
export interface StreamEvents {
  /** Called with a chunk of the request body, which the handler may keep. */
  received(part: Uint8Array): void;
  /** Called when the client has finished sending. */
  finished(): void;
  /** Called when the send queue has emptied after `write` returned false. */
  drained(): void;
  /** Called once when the stream closes, whether normally or not. */
  closed(): void;
}

/** What the streams of one connection share. */
export interface StreamOwner {
  readonly usage: { heldBytes: number; unsentBytes: number };
  readonly hasFailed: boolean;
  fail(reason: string): void;
}

export class Http2Stream {
  readonly #stream: ServerHttp2Stream;
  readonly #owner: StreamOwner;
  #heldBytes = 0;
  #unsentBytes = 0;

  constructor(stream: ServerHttp2Stream, owner: StreamOwner) {
    this.#stream = stream;
    this.#owner = owner;
  }

  get headersSent(): boolean {
    return this.#stream.headersSent;
  }

  get #isWritable(): boolean {
    return this.#stream.writable && !this.#isClosed;
  }

  get #isClosed(): boolean {
    return this.#stream.closed || this.#stream.destroyed || this.#owner.hasFailed;
  }

  listen(events: StreamEvents): void {
    const stream = this.#stream;
    // Copy the chunk, because it keeps all that was read with it alive.
    stream.on("data", (part: Buffer) => events.received(new Uint8Array(part)));
    // After a reset with NO_ERROR, Node would wait forever for the unsent data to leave.
    stream.on("end", () => (stream.closed ? stream.destroy() : events.finished()));
    stream.on("drain", () => events.drained());
    stream.on("close", () => {
      this.hold(0);
      this.#countUnsent(-this.#unsentBytes);
      events.closed();
    });
  }

  /** Sets how much input the handler holds. Returns false if the connection has no room for it. */
  hold(bytes: number): boolean {
    const more = bytes - this.#heldBytes;
    this.#heldBytes = bytes;
    this.#owner.usage.heldBytes += more;
    return more <= 0 || this.#owner.usage.heldBytes <= HELD_BYTES_MAX;
  }

  /** Starts a response that has a body. */
  respond(headers: OutgoingHttpHeaders): void {
    if (!this.#isClosed) this.#stream.respond(headers, { waitForTrailers: true });
  }

  /** Sends a whole response that has no body. */
  respondOnly(headers: OutgoingHttpHeaders): void {
    if (this.#isClosed) return;
    this.#stream.respond(headers, { endStream: true });
    this.#stopReceiving();
  }

  /** Returns false if the caller should wait for `drained`. */
  write(part: Uint8Array): boolean {
    if (!this.#isWritable) return !this.#isClosed;
    const bytes = part.length + CHUNK_OVERHEAD_BYTES;
    this.#countUnsent(bytes);
    const hasRoom = this.#stream.write(part, () => {
      if (!this.#stream.destroyed) this.#countUnsent(-bytes);
    });
    // A single response may have any size.
    if (this.#owner.usage.unsentBytes - this.#unsentBytes > UNSENT_BYTES_MAX)
      this.#owner.fail("too many unread responses");
    return hasRoom;
  }

  /** Ends the body. `trailers` may be empty. */
  end(trailers: OutgoingHttpHeaders): void {
    // Node has already ended a response that cannot have a body, such as one to HEAD.
    if (!this.#isWritable) return this.#stopReceiving();
    this.#stream.once("wantTrailers", () => {
      if (this.#isClosed) return;
      this.#stream.sendTrailers(trailers);
      this.#stopReceiving();
    });
    this.#stream.end();
  }

  /** Tells the client to open a new connection for further requests. Open streams continue. */
  goAway(): void {
    if (!this.#isClosed) this.#stream.session?.goaway();
  }

  reset(code: number): void {
    if (!this.#isClosed) this.#stream.close(code);
  }

  /** Resets the stream if the client is still sending after the response has ended. */
  #stopReceiving(): void {
    if (this.#stream.readableEnded) return;
    // Node submits the trailers in an immediate of its own, and the reset must follow them.
    setImmediate(() => {
      if (!this.#stream.readableEnded) this.reset(0);
    });
  }

  #countUnsent(bytes: number): void {
    this.#unsentBytes += bytes;
    this.#owner.usage.unsentBytes += bytes;
  }
}
