/**
 * Estimates a client's monotonic clock from the times in its requests. The server can then skip a
 * request that waited in a buffer, for example during a pause, until the client had given up.
 *
 * Invariants:
 * - I1 The estimate is never ahead of the client's clock, if the two rates differ by less than
 *   `DRIFT`. A request is therefore never late before its timeout.
 */
import type { RequestTiming } from "../../wire/native/messages.ts";

const DRIFT = 0.05;

export class ClientClock {
  #clientMs = -Infinity;
  /** The server's monotonic time of the estimate `#clientMs`. */
  #atMs = 0;

  /** Reports whether the request's timeout has passed at the server's monotonic time `nowMs`. */
  isLate({ sentMs, leftMs }: RequestTiming, nowMs: number): boolean {
    this.#clientMs = Math.max(sentMs, this.#clientMs + (nowMs - this.#atMs) * (1 - DRIFT));
    this.#atMs = nowMs;
    return this.#clientMs > sentMs + leftMs;
  }
}
