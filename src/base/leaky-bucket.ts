/**
 * A rate limiter that allows an initial burst and then a steady rate. The caller supplies the time.
 *
 * Source: the leaky bucket as a meter (ITU-T I.371).
 */
export class LeakyBucket {
  readonly #burst: number;
  readonly #perSecond: number;
  #spent = 0;
  #asOfMs = 0;

  constructor(burst: number, perSecond: number) {
    this.#burst = burst;
    this.#perSecond = perSecond;
  }

  /** Adds `amount` to the bucket. Returns false if the bucket is then over its limit. */
  spend(nowMs: number, amount = 1): boolean {
    const regained = ((nowMs - this.#asOfMs) / 1_000) * this.#perSecond;
    this.#spent = Math.max(0, this.#spent - regained) + amount;
    this.#asOfMs = nowMs;
    return this.#spent <= this.#burst;
  }

  /** Reports whether the bucket has drained completely. */
  isEmpty(nowMs: number): boolean {
    this.spend(nowMs, 0);
    return this.#spent === 0;
  }
}
