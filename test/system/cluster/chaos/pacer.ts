/**
 * Limits how many operations all clients together start per second. It allows no burst after an
 * outage.
 */
import { setTimeout as pause } from "node:timers/promises";

export class Pacer {
  readonly #gapMs: number;
  #nextMs = performance.now();

  constructor(perSecond: number) {
    this.#gapMs = 1_000 / perSecond;
  }

  async wait(): Promise<void> {
    const nowMs = performance.now();
    this.#nextMs = Math.max(this.#nextMs + this.#gapMs, nowMs);
    await pause(this.#nextMs - nowMs);
  }
}
