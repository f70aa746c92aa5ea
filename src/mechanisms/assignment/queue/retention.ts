/** When the store acts on the end of a period that need not be exact. */

/** Retention periods that end within this many ms, or more, share a deadline. */
const KEPT_STEP_MS = 1_000;
/** An ended job may be deleted late, by up to this fraction of its retention period. */
const LATE_SHARE = 1 / 64;

/** Rounds up the end of a retention period, so that many records share one deadline. */
export function retentionDeadlineAt(now: number, atMs: number): number {
  const lateMs = 2 ** Math.floor(Math.log2(Math.max(1, atMs - now) * LATE_SHARE));
  const step = Math.max(KEPT_STEP_MS, lateMs);
  return Math.ceil(atMs / step) * step;
}
