/**
 * Notices that a store has lost a revision which this client has seen (`contract/epoch.ts`).
 *
 * Invariant: a reply is compared with the revisions that the client had seen when it sent the
 * request, because replies on different connections can arrive out of order.
 */
import { isSkipped, type Skips } from "../../contract/epoch.ts";

/** If the revision jumps by more than this, a new server may have skipped revisions. */
const STEP_MAX = 1_000;

export class Epoch {
  /** The number of losses that this client has noticed. */
  number = 0;
  /** The highest revision that this client has seen in this epoch. */
  seen = 0;
  /**
   * The revision that was seen before each large jump. The next reply shows whether it was lost.
   * `seen` alone is not enough, because a notification from a new primary can raise it past the
   * loss.
   */
  #unchecked: readonly number[] = [];
  readonly #onLoss: () => void;

  constructor(onLoss: () => void) {
    this.#onLoss = onLoss;
  }

  saw(revision: number): void {
    if (revision > this.seen + STEP_MAX) this.#unchecked = [...this.#unchecked, this.seen];
    this.seen = Math.max(this.seen, revision);
  }

  /**
   * Call this before sending a request. Call the returned function before using the reply. With
   * `mayLag`, a reply with a lower revision does not count as a loss.
   */
  expectReply(mayLag = false): (revision: number, skips: Skips, hasLost?: boolean) => void {
    const [number, seen, unchecked] = [this.number, this.seen, this.#unchecked];
    return (revision, skips, hasLost = false) => {
      if (number !== this.number) return;
      const isLost = (each: number): boolean =>
        (!mayLag && each > revision) || isSkipped(skips, each);
      if (hasLost || isLost(seen) || unchecked.some(isLost)) {
        [this.number, this.seen, this.#unchecked] = [number + 1, revision, []];
        return this.#onLoss();
      }
      if (unchecked === this.#unchecked && unchecked.length > 0) this.#unchecked = [];
      this.saw(revision);
    };
  }
}
