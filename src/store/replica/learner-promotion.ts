/**
 * Tracks the learners that the leader promotes automatically once they have caught up.
 *
 * Invariant: a pending promotion is replicated, so any leader completes it. Older data formats
 * cannot store pending promotions. With those formats, the promotion is forgotten when the leader
 * steps down.
 */
import type { Members } from "../keyspace/members.ts";
import type { MemberId } from "../raft/messages.ts";
import type { Raft } from "../raft/raft.ts";

export class LearnerPromotion {
  readonly #pending = new Set<MemberId>();

  add(id: MemberId): void {
    this.#pending.add(id);
  }
  /**
   * Forgets the pending promotions that only this member knows about. Called when leadership is
   * lost.
   */
  clear(): void {
    this.#pending.clear();
  }

  /** Returns a learner that is marked for promotion and can be promoted now. */
  due(members: Members, raft: Raft): MemberId | undefined {
    const { learners } = members.membership;
    for (const id of this.#pending)
      if (!learners.includes(id) && !raft.config.learners.includes(id)) this.#pending.delete(id);
    const ids = [...members.metadata.toVote, ...this.#pending];
    return ids.find((member) => !("code" in raft.configAfter({ kind: "promote", member })));
  }
}
