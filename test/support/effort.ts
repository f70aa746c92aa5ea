/**
 * Time budgets and seeds of randomized tests.
 *
 * A test stops when its budget is spent, so a slow machine runs fewer rounds and does not fail.
 * `QUORATE_SEED=7` runs only that seed, to reproduce a failure.
 */

/**
 * The test tier that is running: `short`, `ci` or `long`. Undefined when files were chosen by
 * `--match` alone.
 */
export const TIER: string | undefined = process.env["QUORATE_TESTS"];
export const isLong: boolean = TIER === "long";
/** Multiplies the time budget of every randomized test. The test runner sets it from `--effort`. */
export const EFFORT_FACTOR: number = Number(process.env["QUORATE_EFFORT"] ?? 1);
/** True above the long tier's default effort. A test that has a small form then runs at full size. */
export const isFull: boolean = EFFORT_FACTOR > 5;
/** Multiplies a size whose cost is high. It is at most 2, unless the test runs at full size. */
export const SIZE_FACTOR: number = isFull ? EFFORT_FACTOR : Math.min(2, EFFORT_FACTOR);

const given = process.env["QUORATE_SEED"];
/** The random seed for tests that run with a single seed. */
export const SEED: number = Number(given ?? 1);

export interface Effort {
  /** The maximum number of rounds. */
  readonly count: number;
  /** The time budget, before it is multiplied by `--effort`. At least one round always runs. */
  readonly ms: number;
}

/** Yields 0, 1, 2, … until the count is reached or the budget is spent. */
export function* rounds({ count, ms }: Effort): Generator<number, void> {
  const deadline = performance.now() + ms * EFFORT_FACTOR;
  for (let round = 0; round < count; round++) {
    if (round > 0 && performance.now() > deadline) return;
    yield round;
  }
}

/** Yields one seed per round, starting at `first`. */
export function* seeds(effort: Effort, first = 1): Generator<number, void> {
  if (given !== undefined) return yield SEED;
  for (const round of rounds(effort)) yield first + round;
}
