/**
 * A clock that states its uncertainty, with commit wait.
 *
 * Invariants, if no wall clock is off by more than `uncertaintyMs`:
 * - I1 The true time is within the interval.
 * - I2 After `commitWait(t)`, `now().latest` is above t in every process.
 *
 * Source: Corbett et al., "Spanner: Google's Globally-Distributed Database" (2012), §3 and §4.1.2.
 * Not implemented: measuring the uncertainty.
 */
import { fail } from "../../base/errors.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { sleep } from "../../base/ports/clock.ts";
import { requireDate, requireNumber } from "../arguments.ts";
import type { ClockOptions, CurrentEnvironment } from "../process-state.ts";

export interface IntervalClockOptions extends ClockOptions {
  /**
   * The maximum error of this machine's clock. Quorate cannot verify this value, so get it from
   * your time service.
   */
  readonly uncertaintyMs: number;
}

export interface IntervalClock {
  /** Returns bounds on the true time. Use `latest` as the timestamp of a commit. */
  now(): { readonly earliest: Date; readonly latest: Date };
  /**
   * Waits until `timestamp` is certainly in the past. For `now().latest`, this takes about twice
   * `uncertaintyMs`. Make the commit visible only after this wait. Throws ABORTED (definite) if
   * `signal` aborts.
   */
  commitWait(
    timestamp: Date,
    options?: { readonly signal?: AbortSignal | undefined },
  ): Promise<void>;
}

const OBJECT = "intervalClock";

export function createIntervalClock(
  options: IntervalClockOptions,
  current: CurrentEnvironment,
): IntervalClock {
  requireKnownOptions(OBJECT, options, { uncertaintyMs: true, clock: true });
  const uncertaintyMs = Math.ceil(
    requireNumber(OBJECT, "uncertaintyMs", options.uncertaintyMs, 0, 3_600_000),
  );
  const now: IntervalClock["now"] = () => {
    const wallMs = Math.floor(current().clock.wallMs());
    // `wallMs` is rounded down, so add 1 ms to the upper bound.
    return {
      earliest: new Date(wallMs - uncertaintyMs),
      latest: new Date(wallMs + 1 + uncertaintyMs),
    };
  };
  return {
    now,
    commitWait: async (timestamp, waitOptions = {}) => {
      requireKnownOptions(OBJECT, waitOptions, { signal: true });
      const { signal } = waitOptions;
      const timeMs = requireDate(OBJECT, "timestamp", timestamp);
      // Read the clock again after each sleep, because it may have stepped back.
      while (signal?.aborted !== true) {
        const leftMs = timeMs - now().earliest.getTime();
        if (leftMs <= 0) return;
        await sleep(current().clock, leftMs, signal);
      }
      const remedy = "Wait again before you make the commit visible.";
      throw fail(
        "ABORTED",
        { object: OBJECT, what: "the wait was aborted", outcome: "definite", remedy },
        signal.reason,
      );
    },
  };
}
