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
 * for at most `periods` before that time, or from the start of its calendar window.
 */
function windowRules(until: (at: number, policy: Policy) => number, periods = 1): Rules {
  /**
   * Finds the earliest time from `from` at which a new call can run. Other calls must use no more
   * than `most` for as long as the new call counts.
   */
  const search = (state: State, from: number, policy: Policy, most: number) => {
    const all = usageFrom(state, from);
    let [at, used, peak, ended] = [from, 0, 0, 0];
    for (const [i, [end, cost]] of all.entries()) {
      const start = edgeBefore(end, policy) ?? end - periods * policy.periodMs;
      if (start >= until(at, policy)) break;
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
    take: (state, now, policy, cost, at) => add(state, now, [[until(at, policy), cost]]),
    free: (state, now, policy) => policy.count - search(state, now, policy, Infinity).peak,
    size: (state) => state.length,
    mark: (_state, policy, at) => [until(at, policy)],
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

/** Returns undefined unless `end` is within the known calendar windows. */
function edgeBefore(end: number, { edges }: Policy): number | undefined {
  if (edges === undefined || end > (edges.at(-1) ?? 0)) return undefined;
  return edges.findLast((edge) => edge < end);
}

function windowEnd(at: number, { periodMs, edges = [] }: Policy): number {
  const last = edges.at(-1) ?? 0;
  return edges.find((edge) => edge > at) ?? last + sliceEnd(at - last, periodMs);
}

export const RULES: Readonly<Record<Algorithm, Rules>> = {
  "token-bucket": tokenBucket,
  "sliding-log": windowRules((at, { periodMs }) => at + periodMs),
  // Groups calls into time slices, so a call may count for an extra 1/16 of the period.
  "sliding-counter": windowRules(
    (at, { periodMs }) => sliceEnd(at + periodMs, periodMs / 16),
    17 / 16,
  ),
  "fixed-window": windowRules(windowEnd),
};
