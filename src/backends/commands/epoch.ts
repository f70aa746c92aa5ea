/**
 * Notices that a store has lost a revision which this client has seen (`contract/epoch.ts`).
 *
 * Invariant: a reply is judged by what the client had seen when it sent the request. Replies on
 * different connections can overtake each other.
 */
import { isSkipped, type Skips } from "../../contract/epoch.ts";

/** A larger step between two revisions may be a skip. */
const STEP_MAX = 1_000;

export class Epoch {
  /** The number of losses that this client has noticed. */
  number = 0;
  /** The highest revision that this client has seen in this epoch. */
  seen = 0;
  /** The last revisions before large steps. A notification of a new primary must not hide them. */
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
   * Call it before a request is sent. Call its result with the reply, before anything uses that.
   * With `mayLag`, a reply with a lower revision is no sign of a loss.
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
