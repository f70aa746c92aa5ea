/**
 * Exponential backoff with jitter. Every loop that retries after a pause uses it, so that a backend
 * in trouble gets less load and its clients do not return at the same moment.
 *
 * Source: Brooker, "Exponential Backoff and Jitter" (2015), the variant "equal jitter".
 */
import { type Clock, sleep } from "./clock.ts";
import type { Entropy } from "./entropy.ts";

export interface BackoffOptions {
  /** The limit of the first pause, in ms. It doubles after each pause. Default: 50. */
  readonly minMs?: number | undefined;
  /** The limit of every pause, in ms. Default: 2,000. */
  readonly maxMs?: number | undefined;
}

interface Ports {
  readonly clock: Clock;
  readonly entropy: Entropy;
}

/** The pauses of one retry loop. Each pause lasts between half of its limit and the whole. */
export class Backoff {
  readonly #ports: Ports;
  readonly #minMs: number;
  readonly #maxMs: number;
  #limitMs: number;

  constructor(ports: Ports, { minMs = 50, maxMs = 2_000 }: BackoffOptions = {}) {
    this.#ports = ports;
    this.#minMs = this.#limitMs = Math.min(minMs, maxMs);
    this.#maxMs = maxMs;
  }

  /** Returns the length of the next pause, in ms. */
  nextMs(): number {
    const limitMs = this.#limitMs;
    this.#limitMs = Math.min(2 * limitMs, this.#maxMs);
    return Math.ceil((limitMs * (1 + this.#ports.entropy.u32() / 2 ** 32)) / 2);
  }

  /** Waits for the next pause to pass, or for `signal` to abort. Never rejects. */
  pause(signal?: AbortSignal | undefined): Promise<void> {
    return sleep(this.#ports.clock, this.nextMs(), signal);
  }

  /** Starts again with the shortest pause. Call it after a success. */
  reset(): void {
    this.#limitMs = this.#minMs;
  }
}

export interface RetryLoopOptions extends BackoffOptions {
  /** Reports whether another attempt may follow `error`. */
  readonly canRetry: (error: unknown) => boolean;
  /** Ends the pause and the retries. It does not interrupt an attempt. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Calls `attempt` until it succeeds, and returns its result. Throws the last error if `canRetry`
 * refuses it or `signal` has aborted. The first attempt always runs.
 */
export async function retry<T>(
  ports: Ports,
  attempt: () => Promise<T>,
  options: RetryLoopOptions,
): Promise<T> {
  const { canRetry, signal } = options;
  const backoff = new Backoff(ports, options);
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!canRetry(error)) throw error;
      await backoff.pause(signal);
      if (signal?.aborted === true) throw error;
    }
  }
}
