/**
 * Slows polling down under load. Polls at a fixed rate would take the CPU from the work that they
 * wait for. A poll shows load if it takes longer than the fastest one, so a distant server shows none.
 */

/** A client pauses this many times as long as its last poll was held up. */
const FACTOR = 10;
const DELAY_MS_MAX = 400;
/** The fastest time rises by this share of the difference, because the server may have moved. */
const DRIFT = 1 / 256;

export class PollDelay {
  /** The least time until the next poll, in ms. */
  ms = 0;
  #fastestMs = Infinity;

  notePoll(durationMs: number): void {
    const heldUpMs = Math.max(0, durationMs - this.#fastestMs);
    this.#fastestMs = durationMs - heldUpMs * (1 - DRIFT);
    this.ms = Math.min(Math.floor(FACTOR * heldUpMs), DELAY_MS_MAX);
  }
}
