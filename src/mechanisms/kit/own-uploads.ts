/**
 * Tells the outcomes of a connection's workers from a transfer. Both can block the connection, but
 * a turn that passes other outcomes only competes with them, and can make them conflict.
 *
 * Invariant: the connection counts as free only while the turns in flight can explain the wait, and
 * for at most `FREE_MS_MAX` after it was last seen to move. A stopped worker may be wrong about
 * that, so it risks only `RISKED_SHARE` of its remaining time.
 */
import type { Clock } from "../../base/ports/clock.ts";
import { SLOWEST_BYTES_PER_SECOND } from "../../contract/send-window.ts";
import { BLOCKED_MS } from "../../contract/spare.ts";

/** Time for the next turn to begin, and for its round trip. */
const GAP_MS = 250;
const FREE_MS_MAX = 4_000;
const RISKED_SHARE = 1 / 3;

export class OwnUploads {
  readonly #clock: Clock;
  /** The bulk of the turn that each worker has in flight. */
  readonly #sent = new Map<object, number>();
  #movedAt = -Infinity;
  #isSlow = false;
  /** When turns last began on a connection that had none, and was not blocked. */
  #beganAt = -Infinity;
  /** True if the turns in flight certainly wait behind a transfer. */
  areBehind = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The monotonic time until which a blocked connection does not show a transfer. */
  freeUntil(endsAt: number): number {
    let bulk = 0;
    for (const each of this.#sent.values()) bulk += each;
    const leastMs = this.#sent.size > 0 ? BLOCKED_MS : 0;
    const neededMs = Math.max(leastMs, GAP_MS + (1_000 * bulk) / SLOWEST_BYTES_PER_SECOND);
    return this.#movedAt + Math.min(neededMs, FREE_MS_MAX, RISKED_SHARE * (endsAt - this.#movedAt));
  }

  /** The monotonic time until which more turns at once would only delay each other. */
  get fullUntil(): number {
    return this.#isSlow ? this.#movedAt + FREE_MS_MAX : -Infinity;
  }

  begin(worker: object, bulk: number, isBlocked: boolean): void {
    if (this.#sent.size === 0) this.areBehind = false;
    if (this.#sent.size === 0 && !isBlocked)
      this.#beganAt = this.#movedAt = this.#clock.monotonicMs();
    this.#sent.set(worker, bulk);
  }

  /** Notes that the connection is blocked. Turns need `BLOCKED_MS` to cause that themselves. */
  noteBlocked(): void {
    if (this.#sent.size === 0 || this.#clock.monotonicMs() >= this.#beganAt + BLOCKED_MS) return;
    [this.areBehind, this.#movedAt] = [true, -Infinity];
  }

  /** `tookMs` is given if the turn has succeeded on the main connection. */
  end(worker: object, tookMs?: number): void {
    const bulk = this.#sent.get(worker);
    if (!this.#sent.delete(worker) || tookMs === undefined) return;
    this.#movedAt = this.#clock.monotonicMs();
    this.areBehind = false;
    if (bulk !== 0) this.#isSlow = tookMs >= BLOCKED_MS;
  }
}
