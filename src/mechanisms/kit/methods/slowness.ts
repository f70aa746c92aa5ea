/** Decides when a wait is trouble. Explanations, metrics and alerts have no thresholds of their own. */
import { invalidValue } from "../../../contract/call-options.ts";
import { isDuration } from "../../../contract/retry-options.ts";

/** The default thresholds. The option `slowMs` overrides `work` and `waiter`. */
export const SLOW_MS = {
  /** A due job, message or step that has not begun, or an event that is not handled. */
  work: 900_000,
  /** A caller that waits for a lock or a permit. */
  waiter: 300_000,
  /** One event in a handler that has no `timeoutMs`. */
  handler: 600_000,
  /** A shard that is loading or being released. */
  shard: 60_000,
  /** A two-phase transaction after its `recoverAt`. Recovery runs every second by default. */
  recovery: 10_000,
} as const;

/** The longest present wait of a due job, a waiter or an event. */
export interface Wait {
  readonly longestMs: number;
  /** A longer wait is `trouble`. */
  readonly slowMs: number;
}

export function waitOf(ms: number, slowMs: number = SLOW_MS.work): Wait {
  return { longestMs: Math.max(0, Math.round(ms)), slowMs };
}

/** Returns the length of a slow wait, and 0 for any other. */
export function slowWaitMs(wait: Wait | undefined): number {
  return wait && wait.longestMs > wait.slowMs ? wait.longestMs : 0;
}

/** Returns the item with the longest slow wait, or else the one with the longest wait. */
export function slowestOf<T extends { readonly wait?: Wait | undefined }>(
  items: readonly T[],
): T | undefined {
  return items.toSorted(
    ({ wait: a }, { wait: b }) =>
      slowWaitMs(b) - slowWaitMs(a) || (b?.longestMs ?? -1) - (a?.longestMs ?? -1),
  )[0];
}

/** Throws INVALID for an invalid option `slowMs`. */
export function requireSlowMs(object: string, slowMs: unknown): void {
  if (slowMs === undefined || (isDuration(slowMs) && slowMs >= 1)) return;
  throw invalidValue(object, "slowMs", slowMs, "Give milliseconds, from 1 up to 100 years.");
}
