/** The addresses of the members and of the leader, as a server reports them to its clients. */
import type { Failure } from "../../../base/errors.ts";

export interface ClusterView {
  /** Returns the client URLs of all members. */
  urls(): readonly string[];
  /** Returns the leader's client URLs, or an empty list if the leader is unknown. */
  leaderUrls(): readonly string[];
  /**
   * Calls `changed` when the members or the leader may have changed. Returns a function that
   * unsubscribes.
   */
  observe(changed: () => void): () => void;
}

/** Adds the leader's URLs to a NOT_LEADER or LEADER_CHANGED error. */
export function withLeaderUrls(refusal: Failure, view: ClusterView | undefined): Failure {
  if (refusal.code !== "NOT_LEADER" && refusal.code !== "LEADER_CHANGED") return refusal;
  const leaderUrls = view?.leaderUrls() ?? [];
  if (leaderUrls.length === 0) return refusal;
  return { ...refusal, details: { ...refusal.details, leaderUrls: leaderUrls.join(",") } };
}
