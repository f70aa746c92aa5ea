/**
 * A circuit breaker that counts failures among the most recent attempts.
 *
 * Invariants:
 * - I1 An open breaker admits no attempts.
 * - I2 A half-open breaker admits one trial attempt (a probe) at a time.
 * - I3 Attempts that began before the breaker last opened are not counted.
 *
 * Source: Nygard, "Release It!" (2007), chapter 5.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { BreakerSettings } from "./options.ts";

export type BreakerState = "closed" | "open" | "half-open";
/**
 * The health of the dependency according to one attempt. `unknown` means that the attempt was
 * aborted.
 */
export type Health = "healthy" | "failing" | "unknown";

export class Breaker {
  readonly #settings: BreakerSettings;
  readonly #clock: Clock;
  /** A ring buffer with 1 for each attempt that failed. */
  readonly #window: Uint8Array;
  #next = 0;
  #failures = 0;
  #openUntilMs: number | undefined;
  #isProbing = false;
  /** The number of times that the breaker has opened. */
  #generation = 0;
  /** The error that opened the breaker. */
  cause: unknown;

  constructor(settings: BreakerSettings, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
    this.#window = new Uint8Array(settings.window);
  }

  get state(): BreakerState {
    if (this.#openUntilMs === undefined) return "closed";
    return this.retryAfterMs > 0 ? "open" : "half-open";
  }
  get retryAfterMs(): number {
    return Math.max(0, Math.ceil((this.#openUntilMs ?? 0) - this.#clock.monotonicMs()));
  }
  get admits(): boolean {
    return !this.#isProbing && this.state !== "open";
  }

  /**
   * Records the start of an attempt that the breaker admitted. Call `end` exactly once with the
   * returned value.
   */
  begin(): number {
    this.#isProbing = this.#openUntilMs !== undefined;
    return this.#generation;
  }
  end(generation: number, health: Health, error: unknown): void {
    if (generation !== this.#generation) return;
    const wasProbe = this.#isProbing;
    this.#isProbing = false;
    if (health === "unknown") return;
    const failed = health === "failing" ? 1 : 0;
    this.#failures += failed - (this.#window[this.#next] as number);
    this.#window[this.#next] = failed;
    this.#next = (this.#next + 1) % this.#window.length;
    if (this.#failures >= (wasProbe ? 1 : this.#settings.failures)) this.#open(error);
    else this.#openUntilMs = undefined;
  }

  #open(cause: unknown): void {
    this.cause = cause;
    this.#generation++;
    this.#openUntilMs = this.#clock.monotonicMs() + this.#settings.openMs;
    this.#window.fill(0);
    this.#failures = 0;
  }
}
