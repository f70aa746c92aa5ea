/**
 * Waits for an example as long as it makes progress, so that a busy machine does not fail it.
 *
 * Invariants:
 * - I1 While the example lists unfinished work, only the end of such work is progress. New
 *   operations therefore cannot hide lost work.
 * - I2 Every wait ends, even if the progress never does.
 */
import { setTimeout as sleep } from "node:timers/promises";

/** A wait lasts at most this many times its patience. */
export const PATIENCE_FACTOR_MAX = 30;
/** A startup counts as progress only this early in a wait, because it may hang. */
const STARTUP_MS_MAX = 60_000;
const POLL_MS = 100;

export interface Progress {
  readonly isDone: boolean;
  /** True while a process starts up. */
  readonly isStarting: boolean;
  readonly operations: number;
  readonly unfinished: readonly string[];
}

/** Returns undefined once the work is done, or else the reason to give up. */
export async function waitWhileProgressing(
  read: () => Progress,
  patienceMs: number,
  pause: (ms: number) => Promise<unknown> = sleep,
): Promise<string | undefined> {
  // Counting polls leaves out the time in which this process did not run.
  for (let ms = 0, idleMs = 0, before = read(); !before.isDone; ms += POLL_MS) {
    if (idleMs >= patienceMs) return `no progress for ${idleMs / 1_000} s`;
    if (ms >= PATIENCE_FACTOR_MAX * patienceMs) return `no end within ${ms / 1_000} s`;
    await pause(POLL_MS);
    const after = read();
    const isStarting = after.isStarting && ms < STARTUP_MS_MAX;
    idleMs = isStarting || hasProgressed(before, after) ? 0 : idleMs + POLL_MS;
    before = after;
  }
  return undefined;
}

function hasProgressed(before: Progress, after: Progress): boolean {
  if (before.unfinished.length === 0) return after.operations > before.operations;
  const left = new Set(after.unfinished);
  return before.unfinished.some((each) => !left.has(each));
}
