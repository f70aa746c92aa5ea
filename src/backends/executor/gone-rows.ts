/**
 * Remembers recently deleted external rows. Several clients often try to delete the same row.
 * Without this cache, each such call would reach the backend and make its whole round fail.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Clock } from "../../base/ports/clock.ts";

/** A failover or a restore can bring a row back, so each is soon forgotten. */
const KEEP_MS = 5_000;

export class GoneRows {
  readonly #clock: Clock;
  /** The earliest time comes first. */
  readonly #keptUntil = new Map<Bytes, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  has(key: Bytes): boolean {
    return (this.#keptUntil.get(key) ?? -Infinity) > this.#clock.monotonicMs();
  }

  add(keys: readonly Bytes[]): void {
    const now = this.#clock.monotonicMs();
    for (const [key, until] of this.#keptUntil) {
      if (until > now) break;
      this.#keptUntil.delete(key);
    }
    for (const key of keys) if (!this.#keptUntil.has(key)) this.#keptUntil.set(key, now + KEEP_MS);
  }
}
