/**
 * The four rate-limiting algorithms. Three of them count calls in windows. Their data is a pair of
 * numbers for each time at which calls stop counting: that time, and their cost.
 */
import type { Algorithm, Policy, Rules, State } from "./rules.ts";
import { tokenBucket } from "./token-bucket.ts";

export type { Policy, State } from "./rules.ts";

type Usage = [end: number, cost: number];

/** Returns the usage that counts at `now` or later. The earliest end comes first. */
function usageFrom(state: State, now: number): Usage[] {
  const all: Usage[] = [];
  for (let i = 2; i < state.length; i += 2)
    if ((state[i] ?? 0) > now) all.push([state[i] ?? 0, state[i + 1] ?? 0]);
  return all;
}

function add(state: State, now: number, changes: readonly Usage[]): State {
  const all = new Map(usageFrom(state, now));
  for (const [end, cost] of changes) all.set(end, (all.get(end) ?? 0) + cost);
  const pairs = [...all].filter(([at, each]) => at > now && each > 0).sort(([a], [b]) => a - b);
  return [pairs.at(-1)?.[0] ?? now, now, ...pairs.flat()];
}

/**
 * Builds a window algorithm. `until` returns the time at which a call stops counting. A call counts
 * for at most `periods` before that time.
 */
function windowRules(until: (at: number, periodMs: number) => number, periods = 1): Rules {
  /**
   * Finds the earliest time from `from` at which a new call can run. Other calls must use no more
   * than `most` for as long as the new call counts.
   */
  const search = (state: State, from: number, { periodMs }: Policy, most: number) => {
    const all = usageFrom(state, from);
    let [at, used, peak, ended] = [from, 0, 0, 0];
    for (const [i, [end, cost]] of all.entries()) {
      const start = end - periods * periodMs;
      if (start >= until(at, periodMs)) break;
      used += cost;
      for (; ended <= i; ended++) {
        const [oldEnd, oldCost] = all[ended] as Usage;
        if (oldEnd > start && used <= most) break;
        if (oldEnd > start) at = oldEnd;
        used -= oldCost;
      }
      peak = Math.max(peak, used);
    }
    return { at, peak };
  };
  return {
    availableAt: (state, from, policy, cost) => search(state, from, policy, policy.count - cost).at,
    take: (state, now, { periodMs }, cost, at) => add(state, now, [[until(at, periodMs), cost]]),
    free: (state, now, policy) => policy.count - search(state, now, policy, Infinity).peak,
    size: (state) => state.length,
    mark: (_state, { periodMs }, at) => [until(at, periodMs)],
    refund: (state, now, _policy, refunds) =>
      add(
        state,
        now,
        refunds.map(([cost, [end = 0]]) => [end, -cost]),
      ),
  };
}

/** Returns the end of the time slice that contains `at`. */
const sliceEnd = (at: number, sliceMs: number): number => (Math.floor(at / sliceMs) + 1) * sliceMs;

export const RULES: Readonly<Record<Algorithm, Rules>> = {
  "token-bucket": tokenBucket,
  "sliding-log": windowRules((at, periodMs) => at + periodMs),
  // Groups calls into time slices, so a call may count for an extra 1/16 of the period.
  "sliding-counter": windowRules((at, periodMs) => sliceEnd(at + periodMs, periodMs / 16), 17 / 16),
  "fixed-window": windowRules(sliceEnd),
};
