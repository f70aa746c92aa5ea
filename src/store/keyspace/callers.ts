/**
 * A caller is a client identity used to deduplicate commands. For each caller, this module stores
 * the replies that a retry may still need.
 *
 * Invariants:
 * - I1 Only a log entry can open or close a caller. Using an id never creates a caller.
 * - I2 A reply is logged in the same entry as the writes of its command.
 * - I3 Replies below `firstUnacked` are dropped, because the client never requests them again.
 *
 * Source: Lee et al., RIFL (SOSP 2015) §3–4; Ongaro's dissertation §6.3.
 */
import { SlidingWindow } from "../../base/sliding-window.ts";
import type { Reply, Request } from "../../contract/requests.ts";

/** A stored reply and the kind of its request. */
export interface StoredReply {
  readonly request: Request["kind"];
  readonly reply: Reply;
}

export interface Caller {
  readonly id: bigint;
  /**
   * The user that registered this caller id, or empty if there was none. While authentication is
   * enabled, no other user may use the id.
   */
  readonly owner: string;
  firstUnacked: number;
  /** The highest recorded sequence number. */
  newest: number;
  readonly replies: SlidingWindow<StoredReply>;
  /** The timestamp of the caller's last logged command. */
  lastTime: number;
}

export class Callers {
  readonly #byId = new Map<bigint, Caller>();

  get count(): number {
    return this.#byId.size;
  }
  get(id: bigint): Caller | undefined {
    return this.#byId.get(id);
  }
  all(): Iterable<Caller> {
    return this.#byId.values();
  }
  open(id: bigint, time: number, owner = ""): void {
    this.#byId.set(id, {
      id,
      owner,
      firstUnacked: 1,
      newest: 0,
      replies: new SlidingWindow(),
      lastTime: time,
    });
  }
  close(id: bigint): void {
    this.#byId.delete(id);
  }

  record(
    id: bigint,
    sequence: number,
    firstUnacked: number,
    kept: StoredReply,
    time: number,
  ): void {
    const caller = this.#byId.get(id);
    if (caller === undefined) return;
    if (sequence >= caller.firstUnacked) caller.replies.set(sequence, kept);
    caller.newest = Math.max(caller.newest, sequence);
    caller.lastTime = time;
    if (firstUnacked <= caller.firstUnacked) return;
    caller.firstUnacked = firstUnacked;
    caller.replies.forgetBelow(firstUnacked);
  }

  /**
   * Returns the callers last active before `since`. Uses timestamps from the log, so that all
   * replicas agree.
   */
  idle(since: number): readonly bigint[] {
    const found: bigint[] = [];
    for (const caller of this.#byId.values()) if (caller.lastTime < since) found.push(caller.id);
    return found;
  }
}
