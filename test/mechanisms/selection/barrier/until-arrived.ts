/** Waits until exactly `count` parties wait at a barrier. */
import { setImmediate } from "node:timers/promises";

export async function untilArrived(
  object: { explain(): Promise<{ readonly waiters: readonly unknown[] }> },
  count: number,
): Promise<void> {
  while ((await object.explain()).waiters.length !== count) await setImmediate();
}
