/**
 * Stands between a socket and one of Node's HTTP parsers. Given the socket itself, a parser reads
 * megabytes in one event-loop turn, and nothing can pause it.
 *
 * Invariant: the parser gets its input in slices, when the owner calls `feed`. The socket is not read
 * while input is waiting.
 */
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { closeGracefully } from "../../host/graceful-close.ts";

export const SLICE_BYTES: number = 2 << 10;
/** The slice of a client that has not logged in. It holds only a few requests. */
export const STRANGER_SLICE_BYTES = 256;
/** Idle time before the first TCP keepalive probe. */
const KEEPALIVE_MS = 30_000;

export class SlicedSocket extends Duplex {
  readonly #socket: Socket;
  readonly #onInput: () => void;
  #input: Buffer;
  #wantsInput = false;

  /**
   * Takes over `socket`. `first` holds the bytes already read from it. `onInput` is called when
   * `feed` has work to do.
   */
  constructor(socket: Socket, first: Buffer, onInput: () => void) {
    super({ readableHighWaterMark: SLICE_BYTES });
    this.#socket = socket;
    this.#input = first;
    this.#onInput = onInput;
    socket.setNoDelay(true);
    // Detect peers that disappear without closing the connection.
    socket.setKeepAlive(true, KEEPALIVE_MS);
    socket.on("data", (chunk: Buffer) => this.#buffer(chunk));
    socket.once("end", () => this.destroy());
    socket.once("close", () => this.destroy());
    this.once("finish", () => this.destroy());
  }

  get heldBytes(): number {
    return this.#input.length + this.#socket.readableLength + this.writableLength;
  }

  /** Passes up to `bytesMax` of input to the parser. Returns false if that is not possible yet. */
  feed(bytesMax: number): boolean {
    if (this.destroyed || !this.#wantsInput || this.#input.length === 0) return false;
    const slice = this.cut(this.#input.subarray(0, bytesMax));
    this.#input = this.#input.subarray(slice.length);
    if (this.#input.length === 0) this.#socket.resume();
    this.#wantsInput = this.push(slice);
    return true;
  }

  /** Returns the part of `input` that is the next slice. */
  protected cut(input: Buffer): Buffer {
    return input;
  }

  protected sending(_output: Buffer): void {}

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
    this.sending(bytes);
    // A failed write closes the socket, and that ends the parser's work.
    this.#socket.write(bytes, () => done());
  }

  override _destroy(_error: Error | null, done: (error: null) => void): void {
    if (!this.#socket.destroyed) closeGracefully(this.#socket.resume());
    done(null);
  }
}
