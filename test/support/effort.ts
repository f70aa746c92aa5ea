/**
 * How long random tests go on.
 *
 * By default each has a budget of time: a slow machine does less and does not fail. `npm run test:long` sets
 * QUORATE_TESTS=long, and each does its full count. QUORATE_SEED=7 repeats a failure: it runs that seed alone.
 */
export const isLong: boolean = process.env["QUORATE_TESTS"] === "long";
/** The tier of `npm test`, which starts no PostgreSQL. */
export const isShort: boolean = process.env["QUORATE_TESTS"] === "short";

const given = process.env["QUORATE_SEED"];
/** The seed of a test that has only one. */
export const SEED: number = Number(given ?? 1);

export interface Effort {
  /** Rounds of a long run, and at most of a short one. */
  readonly count: number;
  /** How long a short run goes on, ms. It does at least one round. */
  readonly ms: number;
}

/** Counts rounds, from 0. */
export function* rounds({ count, ms }: Effort): Generator<number, void> {
  const began = performance.now();
  for (let round = 0; round < count; round++) {
    if (!isLong && round > 0 && performance.now() - began > ms) return;
    yield round;
  }
}

/** A seed for each round, from `first` on. */
export function* seeds(effort: Effort, first = 1): Generator<number, void> {
  if (given !== undefined) return yield SEED;
  for (const round of rounds(effort)) yield first + round;
}
