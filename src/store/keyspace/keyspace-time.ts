/**
 * Keyspace time is the clock that `tx.now` reads.
 *
 * Invariants:
 * - I1 Time never decreases and never stops.
 * - I2 Time follows the monotonic clock and slews by at most 10% toward the wall clock, so a wall
 *   clock jump expires nothing. A cluster uses the median of the voters' wall clocks.
 * - I3 Time steps only when a single replica starts, when a cluster is new, or after all members
 *   were down. It steps only forward, to the time that a majority of the wall clocks agree on.
 * - I4 A member continues from the last committed time using its monotonic clock, so a new leader's
 *   wall clock expires nothing.
 * - I5 A step of more than a day raises an alarm for an hour. Either the store was down that long
 *   or the clock is wrong.
 */

/** A larger difference from the wall clock raises the CLOCK alarm. */
export const DISAGREEMENT_MS = 1_000;
const SLEW = 0.1;
/** A step longer than this raises the CLOCK alarm. */
const LONG_STEP_MS = 24 * 3_600_000;
/** How long the alarm stays raised after a long step. */
const LONG_STEP_ALARM_MS = 3_600_000;

export class KeyspaceTime {
  #time: number;
  #monotonicMs: number;
  #wallMs: number;
  /** How far the target wall clock is ahead of this member's wall clock. */
  #aheadMs = 0;
  /** Monotonic time of the last long step. */
  #longStepMs = -Infinity;

  private constructor(time: number, monotonicMs: number, wallMs: number) {
    this.#time = time;
    this.#monotonicMs = monotonicMs;
    this.#wallMs = wallMs;
  }

  /**
   * Starts the clock of a single replica. `lastMs` is the last committed time, or 0 for a new
   * store.
   */
  static start(lastMs: number, monotonicMs: number, wallMs: number): KeyspaceTime {
    const time = new KeyspaceTime(lastMs, monotonicMs, wallMs);
    time.step(wallMs);
    return time;
  }

  /** Starts a cluster member's clock from the last committed time, without stepping. */
  static resume(lastMs: number, monotonicMs: number, wallMs: number): KeyspaceTime {
    return new KeyspaceTime(lastMs, monotonicMs, wallMs);
  }

  /** Continues from a time that another member committed. */
  follow(time: number, monotonicMs: number): void {
    this.#time = time;
    this.#monotonicMs = Math.max(this.#monotonicMs, monotonicMs);
  }

  /** Sets a new cluster's initial time from its first leader's wall clock. */
  begin(wallMs: number): void {
    this.#time = Math.max(this.#time, wallMs);
  }

  /** Steps forward after downtime to `wallMs`, the time that a majority agrees on. */
  step(wallMs: number): void {
    const by = wallMs - this.#time;
    if (by <= 0) return;
    if (this.#time > 0 && by > LONG_STEP_MS) this.#longStepMs = this.#monotonicMs;
    this.#time = wallMs;
  }

  /** Sets how far the target wall clock is ahead of this member's wall clock. */
  setWallOffset(aheadMs: number): void {
    this.#aheadMs = aheadMs;
  }

  /** Advances to the given clock readings and returns the new keyspace time. */
  advance(monotonicMs: number, ownWallMs: number): number {
    const wallMs = ownWallMs + this.#aheadMs;
    const elapsed = Math.max(0, monotonicMs - this.#monotonicMs);
    const behind = wallMs - (this.#time + elapsed);
    const slew = Math.max(-SLEW * elapsed, Math.min(SLEW * elapsed, behind));
    this.#time += elapsed + slew;
    this.#monotonicMs = Math.max(this.#monotonicMs, monotonicMs);
    this.#wallMs = wallMs;
    return this.#time;
  }

  /**
   * Whether to raise the CLOCK alarm, because time differs from the wall clock or recently made a
   * long step.
   */
  get needsAlarm(): boolean {
    const steppedLately = this.#monotonicMs - this.#longStepMs < LONG_STEP_ALARM_MS;
    return steppedLately || Math.abs(this.#wallMs - this.#time) > DISAGREEMENT_MS;
  }
}
