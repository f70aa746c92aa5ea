/** Inputs and assertions that the tests of the structures share. */
import assert from "node:assert/strict";
import { prng } from "../../src/base/prng.ts";
import { seeds } from "../support/effort.ts";
import { fc } from "../support/properties.ts";

/** Checks a property for about `ms`. A slow machine runs fewer cases, but at least one batch. */
export async function check<T>(property: fc.Property<T>, ms = 80): Promise<void> {
  for (const seed of seeds({ count: 300, ms }))
    await fc.assert(property, { seed, numRuns: 10, noGlobalPlugins: true });
}

export function names(prefix: string, length: number): string[] {
  return Array.from({ length }, (_, at) => `${prefix}-${at}`);
}

export function assertNear(actual: number, expected: number, tolerance: number): void {
  assert.ok(
    Math.abs(actual - expected) <= tolerance,
    `${actual} is not ${expected} ± ${tolerance}`,
  );
}

export function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

export function tally<T>(values: readonly T[]): Map<T, number> {
  const counts = new Map<T, number>();
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1);
  return counts;
}

/**
 * Returns seeded generators for the uniform distribution on (0, 1) and the standard normal
 * distribution.
 */
export function distributions(seed: number): { uniform: () => number; normal: () => number } {
  const random = prng(seed);
  const uniform = (): number => (random.u32() + 0.5) / 2 ** 32;
  return {
    uniform,
    normal: () => Math.sqrt(-2 * Math.log(uniform())) * Math.cos(2 * Math.PI * uniform()),
  };
}

/** Returns keys whose frequency is proportional to 1 / rank. */
export function zipf(length: number, distinct: number): string[] {
  const { uniform } = distributions(1);
  return Array.from({ length }, () => String(Math.floor(distinct ** uniform())));
}
