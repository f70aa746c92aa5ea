/**
 * Runs a generator in slices of a few milliseconds, so that long work does not block the event
 * loop.
 */
import type { Clock } from "../../base/ports/clock.ts";

/** How long a slice runs before it yields. */
export const SLICE_MS = 4;

export function yieldToEventLoop(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.soon(resolve));
}

/**
 * Runs `work` to completion, yielding to the event loop between slices. Passes every yielded value
 * to `each`.
 */
export function runInSlices<Y, T>(
  clock: Clock,
  work: Generator<Y, T>,
  each?: (yielded: Y) => void,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const slice = (): void => {
      const until = clock.monotonicMs() + SLICE_MS;
      try {
        do {
          const step = work.next();
          if (step.done === true) return resolve(step.value);
          each?.(step.value);
        } while (clock.monotonicMs() < until);
      } catch (error) {
        return reject(error as Error);
      }
      clock.soon(slice);
    };
    slice();
  });
}
