/**
 * The receive window of a stream or connection.
 *
 * Invariants:
 * - I1 `take` detects a peer that exceeds the window.
 * - I2 The window reopens once half of it has been consumed. This keeps updates rare without
 *   stalling the peer.
 *
 * Source: RFC 9113, §5.2 and §6.9.
 */
import { assert } from "../../base/assert.ts";

export class ReceiveWindow {
  readonly #bytesMax: number;
  #left: number;
  #consumed = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#left = bytesMax;
  }

  /** Counts received bytes. Returns false if they exceed the window. */
  take(bytes: number): boolean {
    this.#left -= bytes;
    return this.#left >= 0;
  }

  /** Counts consumed bytes. Returns the increment for WINDOW_UPDATE, or 0 if no update is due. */
  consume(bytes: number): number {
    this.#consumed += bytes;
    assert(
      this.#consumed <= this.#bytesMax - this.#left,
      "consumed bytes do not exceed received bytes",
    );
    if (this.#consumed * 2 < this.#bytesMax) return 0;
    const by = this.#consumed;
    this.#left += by;
    this.#consumed = 0;
    return by;
  }
}
