/** States of token buckets in the older form, which lists waiting calls as series. Stores still hold them. */
import type { Policy, State } from "../../../../src/mechanisms/aggregation/limit/rules.ts";

export const SERIES_POLICY: Policy = {
  algorithm: "token-bucket",
  count: 10,
  periodMs: 1_000,
  burst: 4,
};

/** Returns states that were written at `now`, each with the delay of the first call that fits after its waiters. */
export function seriesAt(now: number): readonly { state: State; delayMs: number }[] {
  return [
    // A burst, and 20 calls that wait for their own bucket.
    { state: [now + 2_400, now, 4, 0, now + 100, 1_900, 1, 20], delayMs: 2_100 },
    // Six calls that the other bucket of `within` has delayed.
    {
      state: [now + 5_400, now, 1, 0, now + 1_000, 4_000, 3, 5, now + 5_050, 0, 1, 1],
      delayMs: 5_100,
    },
  ];
}
