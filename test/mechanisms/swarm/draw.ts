/** The random choices of one seed: first a subset of the features, then values that use only those. */
import { type Prng, prng } from "../../../src/base/prng.ts";

/** A kind of step: the feature that it needs, if any, its weight, and a function that draws it. */
export type Choice<F, Step> = readonly [feature: F | undefined, weight: number, draw: () => Step];

export interface Draw<F extends string> extends Prng {
  has(feature: F): boolean;
  /** Returns a value for about half of the calls if the feature is on, and otherwise undefined. */
  sometimes<T>(feature: F, draw: () => T): T | undefined;
  /** Returns a duration from `minMs` to the longest that the backend allows. All magnitudes occur. */
  durationMs(minMs?: number): number;
  /** Returns a size just below, at, just above or far above `limit`. */
  around(limit: number): number;
  /** Returns 10 to 50 steps. */
  steps<Step>(choices: readonly Choice<F, Step>[]): Step[];
}

export function drawOf<F extends string>(
  seed: number,
  features: readonly F[],
  longestMs: number,
): Draw<F> {
  const random = prng(seed);
  const percent = random.chance(1, 10) ? 100 : 20 + random.below(51);
  const enabled = new Set(features.filter(() => random.chance(percent, 100)));
  return {
    ...random,
    has: (feature) => enabled.has(feature),
    sometimes: (feature, draw) =>
      enabled.has(feature) && random.chance(1, 2) ? draw() : undefined,
    durationMs: (minMs = 0) => {
      if (random.chance(1, 8)) return minMs;
      const least = Math.max(minMs, 10);
      const growth = Math.max(2, longestMs / least);
      return Math.round(least * growth ** (random.below(1_000) / 1_000));
    },
    around: (limit) => random.pick([limit - 1, limit, limit + 1, 3 * limit]),
    steps: (choices) => {
      const draws = choices
        .filter(([feature]) => feature === undefined || enabled.has(feature))
        .flatMap(([, weight, draw]) => Array.from({ length: weight }, () => draw));
      return Array.from({ length: 10 + random.below(41) }, () => random.pick(draws)());
    },
  };
}
