/**
 * Slows polling down under load. Polls at a fixed rate would take the CPU from the work that they
 * wait for. Load is measured as the time by which a poll exceeds the fastest poll, so the latency
 * of a distant server does not count as load.
 */

/** The pause is this multiple of the time by which the last poll exceeded the fastest poll. */
const FACTOR = 10;
const DELAY_MS_MAX = 400;
/** A slower poll raises `#fastestMs` by this share of the excess, in case the server has moved. */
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
