/**
 * The socket of a session of `node:http2`. It shows each frame to the flood guard.
 *
 * Invariants:
 * - I1 GOAWAY with an error closes the socket, which Node does not always do. The peer has a short
 *   time to read the reason.
 * - I2 A request's headers and its data are never in one slice. Node 22.24 aborts the process if both
 *   follow a frame that ends the session.
 */
import type { Socket } from "node:net";
import { FRAME, FrameScanner, PREFACE_BYTES } from "./http2-frames.ts";
import type { FloodGuard } from "./http2-limits.ts";
import { SlicedSocket } from "./sliced-socket.ts";
import { repairUrlAuthority } from "./url-authority.ts";

export class Http2Socket extends SlicedSocket {
  readonly #received: FrameScanner;
  readonly #sent: FrameScanner;
  #hasRequest = false;

  constructor(socket: Socket, first: Buffer, guard: FloodGuard, onInput: () => void) {
    super(socket, first, onInput);
    this.#received = new FrameScanner(PREFACE_BYTES, (frame) => {
      this.#hasRequest ||= frame.type === FRAME.headers;
      guard.received(frame);
    });
    this.#sent = new FrameScanner(0, (frame) => {
      guard.sent(frame);
      if (frame.type === FRAME.goAway && frame.errorCode !== 0) setImmediate(() => this.destroy());
    });
  }

  protected override cut(input: Buffer): Buffer {
    const isOpening = !this.#hasRequest;
    const slice = input.subarray(0, this.#received.scan(input));
    if (isOpening) repairUrlAuthority(slice);
    return slice;
  }

  protected override sending(bytes: Buffer): void {
    for (let at = 0; at < bytes.length;) at += this.#sent.scan(bytes.subarray(at));
  }
}
