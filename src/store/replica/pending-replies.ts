/**
 * Holds back replies and queries until no later leader can contradict them (REP-1).
 *
 * Invariants:
 * - I1 A reply is released once its entry is applied. If the command wrote nothing, leadership must
 *   also be confirmed after the evaluation.
 * - I2 A reply may depend on the log entry that is still being built. The index to wait for is
 *   filled in when that entry is proposed to Raft.
 * - I3 Replies that are ready are released in evaluation order.
 * - I4 Losing leadership fails all pending requests. The outcome is indefinite for writes and
 *   definite for the rest.
 */
import type { Failure } from "../../base/errors.ts";
import type { Identity } from "../../contract/auth.ts";
import type { Query, Reply } from "../../contract/requests.ts";
import type { ReadConfirmed } from "../raft/inputs.ts";

/**
 * Placeholder index for the log entry that is still being built, whose real index is not known yet.
 */
const OPEN = Infinity;

interface Waiting {
  readonly id: number;
  readonly reply: Reply;
  /** The reply waits until the entry at this index is applied. */
  index: number;
  /**
   * The id of the leadership check that must also succeed before the reply is sent. It is 0 for a
   * write, because committing the write proves leadership.
   */
  readonly read: number;
  /**
   * Set if the command is a write or a retried write. The command's outcome is then indefinite if
   * leadership is lost.
   */
  readonly mayHappen: boolean;
}

interface WaitingQuery {
  readonly id: number;
  readonly request: Query;
  readonly identity: Identity;
  readonly read: number;
}

export interface ReplySink {
  reply(id: number, reply: Reply): void;
  query(id: number, request: Query, identity: Identity): void;
}

export class PendingReplies {
  #waiting: Waiting[] = [];
  /** The replies in `#waiting` that depend on the log entry that is still being built. */
  #open: Waiting[] = [];
  readonly #queries: WaitingQuery[] = [];
  /** Confirmed reads whose index is not applied yet. */
  readonly #confirmations: ReadConfirmed[] = [];
  #confirmed = 0;

  /**
   * Queues a reply until the entry at `index` is applied. An undefined `index` means the entry that
   * is still being built.
   */
  add(id: number, reply: Reply, index: number | undefined, read: number, mayHappen: boolean): void {
    const waiting = { id, reply, index: index ?? OPEN, read, mayHappen };
    this.#waiting.push(waiting);
    if (index === undefined) this.#open.push(waiting);
  }

  addQuery(id: number, request: Query, identity: Identity, read: number): void {
    this.#queries.push({ id, request, identity, read });
  }

  /** Records that the log entry that was being built has been proposed at `index`. */
  sealed(index: number): void {
    for (const waiting of this.#open) waiting.index = index;
    this.#open = [];
  }

  confirmed(reads: readonly ReadConfirmed[]): void {
    this.#confirmations.push(...reads);
  }

  /** Releases all replies and queries that are ready. */
  release(applied: number, to: ReplySink): void {
    for (let next = this.#confirmations[0]; next !== undefined; next = this.#confirmations[0]) {
      if (next.index > applied) break;
      this.#confirmations.shift();
      this.#confirmed = Math.max(this.#confirmed, next.id);
    }
    let kept = 0;
    for (const each of this.#waiting) {
      if (each.index > applied || each.read > this.#confirmed) this.#waiting[kept++] = each;
      else to.reply(each.id, each.reply);
    }
    this.#waiting.length = kept;
    while (this.#queries[0] !== undefined && this.#queries[0].read <= this.#confirmed) {
      const { id, request, identity } = this.#queries[0];
      this.#queries.shift();
      to.query(id, request, identity);
    }
  }

  /** Fails all pending requests. Called when leadership is lost. */
  abandon(indefinite: Failure, definite: Failure, to: ReplySink): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#open = [];
    this.#confirmations.length = 0;
    for (const each of waiting)
      to.reply(each.id, { ok: false, failure: each.mayHappen ? indefinite : definite });
    for (const { id } of this.#queries.splice(0)) to.reply(id, { ok: false, failure: definite });
  }
}
