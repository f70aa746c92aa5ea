/**
 * Chooses the headroom: the number of revisions that the executor's next round reserves for commits
 * that bypass it. Without such commits, the headroom is 0. As long as it stays within `PER_MS_MAX`,
 * it affects only speed.
 */

const SPARE = 8;
const HEADROOM_MAX = 256;
const DECAY_PER_ROUND = 0.98;
/** After a failover, tokens grow only if the store has used fewer than 100 revisions per ms. */
const PER_MS_MAX = 32;

export class Headroom {
  #wanted = 0;
  #sentAt = 0;

  at(nowMs: number): number {
    return Math.floor(Math.min(this.#wanted, PER_MS_MAX * (nowMs - this.#sentAt)));
  }

  /** Notes that other commits had taken `moved` revisions when a round arrived. */
  noteRound(moved: number, sentAt: number): void {
    const needed = moved > 0 ? Math.min(2 * moved + SPARE, HEADROOM_MAX) : 0;
    this.#wanted = Math.max(needed, DECAY_PER_ROUND * this.#wanted);
    this.#sentAt = sentAt;
  }
}
