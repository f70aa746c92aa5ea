/**
 * Known Raft bugs, each injected by replacing a rule. Tests use them to show that the checks detect
 * real bugs. Production code cannot import this module.
 */
import { RULES, type Rules } from "../../../src/store/raft/rules.ts";

/** The bug names. Each describes the behaviour of a faulty member. */
export type RaftBug =
  | "commits entries of an earlier term by counting replicas"
  | "replies before its term and vote are durable"
  | "counts entries before they are durable"
  | "votes for a candidate with a stale log"
  | "votes twice in a term"
  | "confirms reads without a quorum"
  | "confirms reads before it has committed in its term"
  | "changes members before it has committed in its term"
  | "changes members while a change is not committed"
  | "truncates its log after a delayed append"
  | "lets a late snapshot replace its log"
  | "commits unverified entries"
  | "stays leader without a quorum"
  | "grants votes while its leader is active"
  | "campaigns without a pre-vote";

const OVERRIDES: Readonly<Record<RaftBug, Partial<Rules>>> = {
  "commits entries of an earlier term by counting replicas": { countsTowardsCommit: () => true },
  "replies before its term and vote are durable": { termAndVoteFirst: false },
  "counts entries before they are durable": {
    ownEntriesFirst: false,
    entriesFirst: false,
  },
  "votes for a candidate with a stale log": { upToDate: () => true },
  "votes twice in a term": { freeToVote: () => true },
  "confirms reads without a quorum": { readNeedsQuorum: false },
  "confirms reads before it has committed in its term": { readNeedsOwnTerm: false },
  "changes members before it has committed in its term": { changeNeedsOwnTerm: false },
  "changes members while a change is not committed": { oneChangeAtATime: false },
  "truncates its log after a delayed append": { truncatesAtConflictOnly: false },
  "lets a late snapshot replace its log": { keepsLogThatHoldsSnapshot: false },
  "commits unverified entries": {
    followerCommit: (commit, _verified, last) => Math.min(commit, last),
  },
  "stays leader without a quorum": { checksQuorum: false },
  "grants votes while its leader is active": { staysWithLeader: false },
  "campaigns without a pre-vote": { usesPreVote: false },
};

export function rulesWithBug(bug: RaftBug): Rules {
  return { ...RULES, ...OVERRIDES[bug] };
}
