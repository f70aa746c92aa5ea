/**
 * Caches the replies of commands that failed or changed nothing. Such commands are not logged, but
 * they must still be deduplicated.
 *
 * Suppose that a command is delayed on an old connection. The client retries over a new connection
 * and acts on the reply. The original command must not take effect when it finally arrives. An
 * in-memory cache is enough to prevent that, because the old connection ends with this process.
 * Logging the reply would waste a flush.
 *
 * Invariants:
 * - I1 A sequence number with a cached reply is not evaluated again.
 * - I2 Acknowledged replies are dropped, and their sequence numbers are refused.
 * - I3 The limit on a caller's unacknowledged commands also limits its cached replies.
 *
 * The cache does not cover commands that another member forwards after a leader change.
 */
import { SlidingWindow } from "../../base/sliding-window.ts";
import type { CallerStamp, Reply } from "../../contract/requests.ts";
import type { Caller } from "./callers.ts";

interface CallerReplies {
  firstUnacked: number;
  /** The highest sequence number seen. */
  newest: number;
  readonly replies: SlidingWindow<Reply>;
}

export class ReplyCache {
  readonly #byCaller = new Map<bigint, CallerReplies>();

  /**
   * Drops the replies that the client has acknowledged, and returns the lowest sequence number
   * still allowed. `base` is the caller's committed state, if any.
   */
  acknowledge(stamp: CallerStamp, base: Caller | undefined): number {
    let known = this.#byCaller.get(stamp.id);
    if (known === undefined) {
      const firstUnacked = base?.firstUnacked ?? 1;
      known = { firstUnacked, newest: base?.newest ?? 0, replies: new SlidingWindow() };
      this.#byCaller.set(stamp.id, known);
    }
    if (stamp.firstUnacked > known.firstUnacked) {
      known.firstUnacked = stamp.firstUnacked;
      known.replies.forgetBelow(stamp.firstUnacked);
    }
    return known.firstUnacked;
  }

  /** Reports whether the sequence number is higher than any seen before, and marks it as seen. */
  isNew(stamp: CallerStamp): boolean {
    const known = this.#byCaller.get(stamp.id);
    if (known === undefined) return false;
    if (stamp.sequence <= known.newest || stamp.sequence < known.firstUnacked) return false;
    known.newest = stamp.sequence;
    return true;
  }
  get(stamp: CallerStamp): Reply | undefined {
    return this.#byCaller.get(stamp.id)?.replies.get(stamp.sequence);
  }
  keep(stamp: CallerStamp, reply: Reply): void {
    this.#byCaller.get(stamp.id)?.replies.set(stamp.sequence, reply);
  }
  forget(id: bigint): void {
    this.#byCaller.delete(id);
  }
}
