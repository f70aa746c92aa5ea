/**
 * A caller is a client identity used to deduplicate commands. For each caller, this module stores
 * the replies that a retry may still need.
 *
 * Invariants:
 * - I1 Only a log entry can open or close a caller. Using an id never creates a caller.
 * - I2 A reply is logged in the same entry as the writes of its command.
 * - I3 Replies below `firstUnacked` are dropped, because the client never requests them again.
 * - I4 If replies are trimmed earlier, the caller remembers up to which sequence number. Those
 *   commands are never evaluated again.
 *
 * Source: Lee et al., RIFL (SOSP 2015) §3–4; Ongaro's dissertation §6.3.
 */
import { SlidingWindow } from "../../base/sliding-window.ts";
import type { Reply, Request } from "../../contract/requests.ts";
import { replyBytes } from "./reply-bytes.ts";

/** The memory that a stored reply takes in addition to its content. */
const REPLY_OVERHEAD_BYTES = 128;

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
  /** The replies below this sequence number were trimmed, or 0 if none were. */
  trimmedBelow: number;
  readonly replies: SlidingWindow<StoredReply & { readonly bytes: number }>;
  replyBytes: number;
  /** The timestamp of the caller's last logged command. */
  lastTime: number;
}

export class Callers {
  readonly #byId = new Map<bigint, Caller>();
  #replyBytes = 0;

  get replyBytes(): number {
    return this.#replyBytes;
  }
  get count(): number {
    return this.#byId.size;
  }
  get(id: bigint): Caller | undefined {
    return this.#byId.get(id);
  }
  all(): Iterable<Caller> {
    return this.#byId.values();
  }
  open(id: bigint, time: number, owner = ""): Caller {
    const caller = {
      id,
      owner,
      firstUnacked: 1,
      newest: 0,
      trimmedBelow: 0,
      replies: new SlidingWindow<never>(),
      replyBytes: 0,
      lastTime: time,
    };
    this.#byId.set(id, caller);
    return caller;
  }
  close(id: bigint): void {
    this.#replyBytes -= this.#byId.get(id)?.replyBytes ?? 0;
    this.#byId.delete(id);
  }

  record(
    id: bigint,
    sequence: number,
    firstUnacked: number,
    { request, reply }: StoredReply,
    time: number,
  ): void {
    const caller = this.#byId.get(id);
    if (caller === undefined) return;
    if (sequence >= caller.firstUnacked) {
      const bytes = REPLY_OVERHEAD_BYTES + replyBytes(reply);
      this.#count(caller, bytes - (caller.replies.get(sequence)?.bytes ?? 0));
      caller.replies.set(sequence, { request, reply, bytes });
    }
    caller.newest = Math.max(caller.newest, sequence);
    caller.lastTime = time;
    this.acknowledge(caller, firstUnacked);
  }

  acknowledge(caller: Caller, firstUnacked: number): void {
    if (firstUnacked <= caller.firstUnacked) return;
    caller.firstUnacked = firstUnacked;
    this.#forgetBelow(caller, firstUnacked);
  }

  /** Drops the replies up to the sequence number `through`, even if they are not acknowledged. */
  trim(id: bigint, through: number): void {
    const caller = this.#byId.get(id);
    if (caller === undefined) return;
    caller.trimmedBelow = Math.max(caller.trimmedBelow, through + 1);
    caller.newest = Math.max(caller.newest, through);
    this.#forgetBelow(caller, through + 1);
  }

  /**
   * If the replies exceed `bytesMax`, returns the callers to trim so that half of that remains.
   * Those with the most bytes come first.
   */
  toTrim(bytesMax: number): readonly Caller[] {
    if (this.#replyBytes <= bytesMax) return [];
    let excess = this.#replyBytes - bytesMax / 2;
    const sorted = [...this.#byId.values()].sort((a, b) => b.replyBytes - a.replyBytes);
    return sorted.slice(0, 1 + sorted.findIndex((each) => (excess -= each.replyBytes) <= 0));
  }

  #forgetBelow(caller: Caller, sequence: number): void {
    caller.replies.forgetBelow(sequence, ({ bytes }) => this.#count(caller, -bytes));
  }

  #count(caller: Caller, bytes: number): void {
    caller.replyBytes += bytes;
    this.#replyBytes += bytes;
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
