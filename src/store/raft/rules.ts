/**
 * The rules that Raft's correctness depends on. A simulation can replace a rule with a known bug,
 * to show that the tests detect the bug. Production code always uses `RULES`.
 *
 * Sources: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014) §5;
 * Ongaro's dissertation §3, §4, §6.4; his note on single-server changes (raft-dev, 2015).
 */

import type { RaftLog } from "./log.ts";
import type { Configuration, MemberId } from "./messages.ts";

/** The index and term of a log's last entry. */
export interface LogEnd {
  readonly index: number;
  readonly term: number;
}

export interface Rules {
  /** §5.4.1: a vote goes only to a candidate whose log is at least as up to date. */
  upToDate(candidate: LogEnd, own: LogEnd): boolean;
  /** §5.2: a member votes at most once per term. */
  freeToVote(vote: number, candidate: number): boolean;
  /** §5.4.2: only entries of the current term are committed by counting replicas. */
  countsTowardsCommit(entryTerm: number, term: number): boolean;
  /** The term and vote must be durable before messages are sent. */
  readonly termAndVoteFirst: boolean;
  /** The leader counts itself towards a quorum only for entries that it has flushed. */
  readonly ownEntriesFirst: boolean;
  /** A follower acknowledges only entries that it has flushed. */
  readonly entriesFirst: boolean;
  /** §5.3: only a conflicting entry truncates the log. A delayed or duplicate message does not. */
  readonly truncatesAtConflictOnly: boolean;
  /** §5.3: a follower commits only entries that are known to match the leader's log. */
  followerCommit(leaderCommit: number, verified: number, last: number): number;
  /**
   * §7: a follower keeps its log if the log contains the snapshot's last entry. The follower might
   * already have acknowledged the entries after that one.
   */
  readonly keepsLogThatHoldsSnapshot: boolean;
  /** A follower accepts a chunk only after it has stored the previous chunk. */
  readonly oneChunkAtATime: boolean;
  /** §7: a follower ignores a snapshot at or below its commit index. */
  readonly snapshotsGoForward: boolean;
  /**
   * Dissertation §6.4: a read needs a quorum's replies to a heartbeat sent after the read began.
   */
  readonly readNeedsQuorum: boolean;
  /** Dissertation §6.4: a read waits until an entry of the current term is committed. */
  readonly readNeedsOwnTerm: boolean;
  /**
   * A membership change requires a committed entry of the current term (Ongaro, raft-dev, 2015).
   */
  readonly changeNeedsOwnTerm: boolean;
  /** Dissertation §4.1: a membership change requires the previous change to be committed. */
  readonly oneChangeAtATime: boolean;
  /** Dissertation §4.1: quorums use the newest configuration in the log. */
  quorumConfig(log: RaftLog, self: MemberId): Configuration;
  /** Dissertation §4.1: truncating a configuration entry restores the previous configuration. */
  readonly truncatesConfiguration: boolean;
  /** Dissertation §4.2.1: a learner is promoted only after it has caught up. */
  readonly promotesCaughtUp: boolean;
  /** Dissertation §6.2: a leader that does not hear from a majority steps down. */
  readonly checksQuorum: boolean;
  /** §5.2: election timeouts are randomised to prevent repeated split votes. */
  readonly spreadsTimeouts: boolean;
  /** A member with a stalled disk gives up leadership to a faster one, and does not campaign. */
  readonly detectsDiskStall: boolean;
  /**
   * Dissertation §4.2.3: a member in contact with a leader grants no votes, except for a leadership
   * transfer.
   */
  readonly staysWithLeader: boolean;
  /** Dissertation §9.6: a member must win a pre-vote before it starts a new term. */
  readonly usesPreVote: boolean;
  /** Dissertation §3.10: a leader abandons an unfinished transfer after an election timeout. */
  readonly transferEnds: boolean;
}

export const RULES: Rules = {
  upToDate: (candidate, own) =>
    candidate.term > own.term || (candidate.term === own.term && candidate.index >= own.index),
  freeToVote: (vote, candidate) => vote === 0 || vote === candidate,
  countsTowardsCommit: (entryTerm, term) => entryTerm === term,
  termAndVoteFirst: true,
  ownEntriesFirst: true,
  entriesFirst: true,
  truncatesAtConflictOnly: true,
  followerCommit: (leaderCommit, verified) => Math.min(leaderCommit, verified),
  keepsLogThatHoldsSnapshot: true,
  oneChunkAtATime: true,
  snapshotsGoForward: true,
  readNeedsQuorum: true,
  readNeedsOwnTerm: true,
  changeNeedsOwnTerm: true,
  oneChangeAtATime: true,
  quorumConfig: (log) => log.config,
  truncatesConfiguration: true,
  promotesCaughtUp: true,
  checksQuorum: true,
  spreadsTimeouts: true,
  detectsDiskStall: true,
  staysWithLeader: true,
  usesPreVote: true,
  transferEnds: true,
};
