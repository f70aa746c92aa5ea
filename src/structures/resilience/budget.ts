/**
 * A token bucket that limits retries and hedged (parallel backup) attempts. Each call adds tokens.
 * The bucket also gains one token per second, so that infrequent calls can retry.
 *
 * Invariant: in any period, extra attempts ≤ burst + ratio × calls + elapsed seconds.
 *
 * Source: Beyer et al., "Site Reliability Engineering" (2016), chapter 21.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { BudgetSettings } from "./options.ts";

export class Budget {
  readonly #settings: BudgetSettings;
  readonly #clock: Clock;
  #tokens: number;
  #filledAtMs: number;
  /** How often `trySpend` has returned false. */
  refusals = 0;

  constructor(settings: BudgetSettings, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
    this.#tokens = settings.burst;
    this.#filledAtMs = clock.monotonicMs();
  }

  countCall(): void {
    this.#add(this.#settings.ratio);
  }
  trySpend(): boolean {
    const nowMs = this.#clock.monotonicMs();
    this.#add((nowMs - this.#filledAtMs) / 1_000);
    this.#filledAtMs = nowMs;
    const hasToken = this.#tokens >= 1;
    if (hasToken) this.#tokens--;
    else this.refusals++;
    return hasToken;
  }
  #add(tokens: number): void {
    this.#tokens = Math.min(this.#settings.burst, this.#tokens + tokens);
  }
}
