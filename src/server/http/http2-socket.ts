/**
 * Stands between a socket and its session of `node:http2`. Given the socket itself, a session reads
 * megabytes in one event-loop turn, and nothing can pause it.
 *
 * Invariants:
 * - I1 The session gets its input in slices, when the owner calls `feed`. The socket is not read
 *   while input is waiting.
 * - I2 GOAWAY with an error closes the socket, which Node does not always do. The peer has a short
 *   time to read the reason.
 * - I3 A request's headers and its data are never in one slice. Node 22.24 aborts the process if both
 *   follow a frame that ends the session.
 */
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { closeGracefully } from "../../host/graceful-close.ts";
import { FRAME, FrameScanner, PREFACE_BYTES } from "./http2-frames.ts";
import type { FloodGuard } from "./http2-limits.ts";
import { repairUrlAuthority } from "./url-authority.ts";

const SLICE_BYTES: number = 2 << 10;
/** Idle time before the first TCP keepalive probe. */
const KEEPALIVE_MS = 30_000;

export class Http2Socket extends Duplex {
  readonly #socket: Socket;
  readonly #onInput: () => void;
  readonly #received: FrameScanner;
  readonly #sent: FrameScanner;
  #input: Buffer;
  #wantsInput = false;
  #hasRequest = false;

  /**
   * Takes over `socket`. `first` holds the bytes already read from it. `onInput` is called when
   * `feed` has work to do.
   */
  constructor(socket: Socket, first: Buffer, guard: FloodGuard, onInput: () => void) {
    super({ readableHighWaterMark: SLICE_BYTES });
    this.#socket = socket;
    this.#input = first;
    this.#onInput = onInput;
    this.#received = new FrameScanner(PREFACE_BYTES, (frame) => {
      this.#hasRequest ||= frame.type === FRAME.headers;
      guard.received(frame);
    });
    this.#sent = new FrameScanner(0, (frame) => {
      guard.sent(frame);
      if (frame.type === FRAME.goAway && frame.errorCode !== 0) setImmediate(() => this.destroy());
    });
    socket.setNoDelay(true);
    // Detect peers that disappear without closing the connection.
    socket.setKeepAlive(true, KEEPALIVE_MS);
    socket.on("data", (chunk: Buffer) => this.#buffer(chunk));
    socket.once("end", () => this.destroy());
    socket.once("close", () => this.destroy());
    this.once("finish", () => this.destroy());
  }

  /** Passes one slice of input to the session. Returns false if that is not possible yet. */
  feed(): boolean {
    if (this.destroyed || !this.#wantsInput || this.#input.length === 0) return false;
    const isOpening = !this.#hasRequest;
    const length = this.#received.scan(this.#input.subarray(0, SLICE_BYTES));
    const slice = this.#input.subarray(0, length);
    if (isOpening) repairUrlAuthority(slice);
    this.#input = this.#input.subarray(length);
    if (this.#input.length === 0) this.#socket.resume();
    this.#wantsInput = this.push(slice);
    return true;
  }

  #buffer(chunk: Buffer): void {
    if (this.destroyed) return;
    this.#input = this.#input.length === 0 ? chunk : Buffer.concat([this.#input, chunk]);
    this.#onInput();
    if (this.#input.length > 0) this.#socket.pause();
  }

  override _read(): void {
    this.#wantsInput = true;
    // The stream would only buffer a slice that is pushed during this call.
    if (this.#input.length > 0) process.nextTick(this.#onInput);
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk));
    for (let at = 0; at < bytes.length;) at += this.#sent.scan(bytes.subarray(at));
    // A failed write closes the socket, and that ends the session.
    this.#socket.write(bytes, () => done());
  }

  override _destroy(_error: Error | null, done: (error: null) => void): void {
    if (!this.#socket.destroyed) closeGracefully(this.#socket.resume());
    done(null);
  }
}
