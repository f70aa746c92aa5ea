/**
 * Connects the HTTP/2 state machine to a socket, and enforces timeouts.
 *
 * Invariants:
 * - I1 The output of one event-loop turn is sent in one write.
 * - I2 While the socket's buffer is full, output stays in the state machine. If too much
 *   accumulates, reading pauses.
 * - I3 Input is processed in the fair scheduler's turns. Reading pauses while the connection waits
 *   for its turn.
 * - I4 After GOAWAY, the peer has a short time to read the reason before the socket closes.
 */
import type { Socket } from "node:net";
import { closeGracefully } from "../../host/graceful-close.ts";
import type { Turn, FairScheduler } from "../../store/service/fair-scheduler.ts";
import type { ConnectionEvents } from "../http2/connection.ts";
import { Http2Connection } from "../http2/connection.ts";

/** A peer that has not sent SETTINGS within this time is disconnected. */
const SETTINGS_TIMEOUT_MS = 10_000;
/** Idle time before the first TCP keepalive probe. */
const KEEPALIVE_MS = 30_000;

export class Http2Socket {
  readonly #socket: Socket;
  readonly #connection: Http2Connection;
  /**
   * The connection's handle in the scheduler that shares CPU time between connections. Work on its
   * streams counts towards the same share.
   */
  readonly turn: Turn;
  #scheduled = false;
  #paused = false;
  /** True while the socket's write buffer is full. */
  #full = false;
  #ending = false;
  readonly #settingsTimer: ReturnType<typeof setTimeout>;

  /**
   * Takes over `socket`. Pass any bytes already read to `received`. If the scheduler suspends the
   * connection, `events.resume` is called when the connection can continue.
   */
  constructor(
    socket: Socket,
    scheduler: FairScheduler,
    events: Pick<ConnectionEvents, "opened" | "pinged" | "countReset"> & { resume(): void },
  ) {
    this.#socket = socket;
    const turn = scheduler.turn(() => this.#inTurn(() => this.#resume(events)));
    this.turn = turn;
    this.#connection = new Http2Connection({
      opened: (stream, head) => events.opened(stream, head),
      pinged: () => events.pinged(),
      pending: () => this.#schedule(),
      shouldYield: () => turn.isOver(),
      countReset: (nowMs) => events.countReset?.(nowMs) ?? true,
    });
    this.#settingsTimer = setTimeout(() => socket.destroy(), SETTINGS_TIMEOUT_MS);
    this.#settingsTimer.unref();
    socket.setNoDelay(true);
    // Detect peers that disappear without closing the connection.
    socket.setKeepAlive(true, KEEPALIVE_MS);
    socket.on("data", (chunk: Buffer) => this.received(chunk));
    socket.on("drain", () => this.#drained());
    socket.once("end", () => socket.destroySoon());
    socket.once("close", () => this.#closed());
  }

  received(chunk: Uint8Array): void {
    // `subarray` is faster on a Uint8Array than on a Buffer.
    const bytes = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length);
    // If the connection has used up its time slice, it buffers the bytes and processes them later.
    this.#inTurn(() => this.#connection.received(bytes, performance.now()));
    if (this.#connection.hasSettings) clearTimeout(this.#settingsTimer);
  }

  #resume(events: { resume(): void }): void {
    events.resume();
    this.#connection.resume(performance.now());
  }

  #inTurn(work: () => void): void {
    const begun = this.turn.begin();
    try {
      work();
    } finally {
      if (begun) this.turn.end();
    }
    this.#updateBackpressure();
  }

  /** Pauses reading while input is waiting or output is congested, and resumes it otherwise. */
  #updateBackpressure(): void {
    if (this.#ending) return;
    const { hasPendingInput: behind, congested } = this.#connection;
    const pause = this.turn.waits || behind || (this.#full && congested);
    if (pause === this.#paused) return;
    this.#paused = pause;
    if (pause) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Stops accepting streams, and closes the socket once the open streams have ended. */
  drain(): void {
    this.#connection.drain();
  }

  /** Closes all streams and sends GOAWAY with the reason. */
  fail(code: number, text: string): void {
    this.#connection.fail(code, text);
  }

  /** Writes pending output to the socket. */
  flush(): void {
    this.#scheduled = false;
    while (!this.#full && !this.#ending && !this.#socket.destroyed) {
      const bytes = this.#connection.take();
      if (bytes === undefined) break;
      this.#full = !this.#socket.write(bytes) && this.#socket.writableLength > 0;
    }
    this.#updateBackpressure();
    if (this.#connection.done && !this.#full) this.#end();
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    process.nextTick(() => this.flush());
  }

  #drained(): void {
    this.#full = false;
    this.flush();
  }

  #end(): void {
    if (this.#ending) return;
    this.#ending = true;
    closeGracefully(this.#socket);
  }

  #closed(): void {
    clearTimeout(this.#settingsTimer);
    this.turn.leave();
    this.#connection.lost();
  }
}
