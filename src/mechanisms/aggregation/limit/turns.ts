/**
 * Decides whether a wait may still use its turn.
 *
 * The rule: a wait asks again if its process stalls while the request is in flight, or until more
 * than the tolerance after the turn.
 *
 * A stall is a time longer than the tolerance in which no wait gets to run. So a slow backend is no
 * stall. Nor is the short work of many waiters whose turns come together.
 */
import type { Clock } from "../../../base/ports/clock.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { lru } from "../../kit/lru.ts";
import type { Policy } from "./rules.ts";

const TOLERANCE_MS_MIN = 250;
/** Above that minimum, the calls that run late together are at most this share of the burst. */
const BURST_SHARE = 0.05;

class Stalls {
  readonly #clock: Clock;
  readonly #toleranceMs: number;
  #ranAt = -Infinity;
  /** When the latest stall ended. Idle time counts as a stall too, but it ends at the next turn. */
  #endedAt = -Infinity;

  constructor(clock: Clock, toleranceMs: number) {
    this.#clock = clock;
    this.#toleranceMs = toleranceMs;
  }

  /** Reports whether the process has stalled until more than the tolerance after `at`. */
  hasMissed(at: number): boolean {
    this.#noteRunning();
    return this.#endedAt - at > this.#toleranceMs;
  }

  /** Returns the result of `request`, and whether the process stalled meanwhile. */
  async during<T>(request: () => Promise<T>): Promise<readonly [T, boolean]> {
    const askedAt = this.#clock.monotonicMs();
    let cancel = (): void => {};
    const beat = (): void => {
      this.#noteRunning();
      cancel = this.#clock.after(this.#toleranceMs / 5, beat, { idle: true });
    };
    beat();
    try {
      return [await request(), this.hasMissed(askedAt)];
    } finally {
      cancel();
    }
  }

  #noteRunning(): void {
    const now = this.#clock.monotonicMs();
    if (now - this.#ranAt > this.#toleranceMs) this.#endedAt = now;
    this.#ranAt = now;
  }
}

/** Returns the record of stalls. The limits of a connection share it if their tolerance is equal. */
export function stallsOf(layer: CommitmentLayer, policies: readonly Policy[]): Stalls {
  const refills = policies.map((each) => each.periodMs * Math.min(1, each.burst / each.count));
  const toleranceMs = Math.max(TOLERANCE_MS_MIN, BURST_SHARE * Math.min(...refills));
  return lru(layer.keyspace, `limit stalls ${toleranceMs}`, new Stalls(layer.clock, toleranceMs));
}
