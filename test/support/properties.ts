/** fast-check with a time budget per property, so that a slow machine tries fewer cases. */
import * as fc from "fast-check";
import { EFFORT_FACTOR, rounds } from "./effort.ts";

const PROPERTY_MS = 1_500;
const BATCH = 10;

fc.installGlobalPlugin(fc.interruptAfterTimeLimit(PROPERTY_MS * EFFORT_FACTOR));

/**
 * Checks an asynchronous property in batches, until `runs` cases have passed or the budget is spent.
 * The global time limit would fail the test if it interrupted the first case.
 */
export async function assertAsync<T>(property: fc.Property<T>, runs = 100): Promise<void> {
  const batches = rounds({ count: Math.ceil(runs / BATCH), ms: PROPERTY_MS });
  while (batches.next().done !== true)
    await fc.assert(property, { numRuns: BATCH, noGlobalPlugins: true });
}

export { fc };
