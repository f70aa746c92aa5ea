/**
 * Keyspace time: what `tx.now` says.
 *
 * Invariants: I1 it never decreases and never stops. I2 while running it follows the monotonic clock, at most a tenth
 * faster or slower to approach the wall clock, in a cluster the median of the voters', so that a wall clock that jumps
 * expires nothing. I3 it steps only when a replica of one starts, a cluster is new, or a cluster leads again of which no
 * member counted the time: then to what a majority of the wall clocks says, and forward only. I4 a member goes on from the
 * last time that was committed, by its own monotonic clock, so that a new leader's wall clock expires nothing. I5 a step of
 * more than a day is shown for an hour: the store rested for so long, or the clock is wrong.
 */

/** Disagreement with the wall clock beyond which the alarm CLOCK is raised. */
export const DISAGREEMENT_MS = 1_000;
const SLEW = 0.1;
/** A longer step raises the alarm CLOCK. */
const LONG_STEP_MS = 24 * 3_600_000;
/** How long that alarm stays. */
const LONG_STEP_SHOWN_MS = 3_600_000;

export class KeyspaceTime {
  #time: number;
  #monotonicMs: number;
  #wallMs: number;
  /** Of the wall clock that it approaches over this member's. */
  #aheadMs = 0;
  /** Monotonic time of the last long step. */
  #longStepMs = -Infinity;

  private constructor(time: number, monotonicMs: number, wallMs: number) {
    this.#time = time;
    this.#monotonicMs = monotonicMs;
    this.#wallMs = wallMs;
  }

  /** Begins where only this process counts the time: `lastMs` is the last committed time, 0 on a new store. */
  static start(lastMs: number, monotonicMs: number, wallMs: number): KeyspaceTime {
    const time = new KeyspaceTime(lastMs, monotonicMs, wallMs);
    time.step(wallMs);
    return time;
  }

  /** Goes on from the last committed time, at a member that need not be who said it. */
  static resume(lastMs: number, monotonicMs: number, wallMs: number): KeyspaceTime {
    return new KeyspaceTime(lastMs, monotonicMs, wallMs);
  }

  /** Another member's time has been committed: goes on from there. */
  follow(time: number, monotonicMs: number): void {
    this.#time = time;
    this.#monotonicMs = Math.max(this.#monotonicMs, monotonicMs);
  }

  /** The first time of a new cluster is its first leader's, whatever was counted before. */
  begin(wallMs: number): void {
    this.#time = Math.max(this.#time, wallMs);
  }

  /** Nobody counted the time since it was last committed; this is what a majority's clocks say. */
  step(wallMs: number): void {
    const by = wallMs - this.#time;
    if (by <= 0) return;
    if (this.#time > 0 && by > LONG_STEP_MS) this.#longStepMs = this.#monotonicMs;
    this.#time = wallMs;
  }

  /** The wall clock that it approaches is that much ahead of this member's. */
  lean(aheadMs: number): void {
    this.#aheadMs = aheadMs;
  }

  /** Moves on to the given instants and returns the time there. */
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

  /** Whether somebody should look at the clocks: they disagree, or the last start made a long step. */
  get isDoubtful(): boolean {
    const steppedLately = this.#monotonicMs - this.#longStepMs < LONG_STEP_SHOWN_MS;
    return steppedLately || Math.abs(this.#wallMs - this.#time) > DISAGREEMENT_MS;
  }
}
