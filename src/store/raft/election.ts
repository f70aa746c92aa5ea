/**
 * Leader election with pre-votes.
 *
 * Invariants:
 * - I1 A candidate counts its own vote only once the vote is durable, unless it is the only voter.
 * - I2 A member in contact with a leader grants no votes, except for a leadership transfer.
 * - I3 A pre-vote changes neither the term nor the vote.
 * - I4 A member that lost part of its log votes as if it still had the lost entries. It does not
 *   campaign until the log is repaired.
 * - I5 No timeout ends a candidacy. It takes a pre-vote that a quorum has answered, and a member that
 *   is flushing its vote answers none. So an election ends however slow the disks are.
 *
 * Source: Raft §5.2, §5.4.1; Ongaro's dissertation §4.2.3, §9.6.
 *
 * Deviation: when its connection to the leader breaks, a follower grants pre-votes immediately and
 * campaigns within half an election timeout. Followers campaign in order of id, and use the same
 * order after a first split vote. With random delays, two remaining followers would split the vote
 * one time in six. Each split costs another election timeout.
 */
import { assert } from "../../base/assert.ts";
import { votersOf } from "./configuration.ts";
import type { Core } from "./core.ts";
import type { RaftLog } from "./log.ts";
import { NOBODY, type MemberId, type MessageOf } from "./messages.ts";

/**
 * Returns the members that may campaign, in priority order. Current voters come first. Removed
 * voters follow, unless their removal is known to be committed. They are included because a removed
 * voter might be the only member that can win (dissertation §4.2.2).
 */
function eligibleCandidates({
  config,
  previousConfig,
  configIndex,
  commit,
}: RaftLog): readonly MemberId[] {
  const isCommitted = configIndex <= commit || previousConfig === undefined;
  return isCommitted
    ? votersOf(config)
    : [...new Set([...votersOf(config), ...votersOf(previousConfig)])];
}

export function mayCampaign(core: Core): boolean {
  return (
    core.lost === undefined && !core.isLoading && eligibleCandidates(core.log).includes(core.id)
  );
}

/**
 * Starts a pre-vote, which tests whether this member could win an election. A pre-vote does not
 * change the term.
 */
export function startPreVote(core: Core): void {
  if (core.role === "leader" || !mayCampaign(core) || core.isStalled()) return;
  if (!core.rules.usesPreVote) {
    startElection(core, false);
    return;
  }
  if (core.role === "candidate") core.drawTimeout();
  else {
    core.becomeFollower(core.term, NOBODY);
    core.role = "preCandidate";
  }
  core.preVotes = new Map([[core.id, true]]);
  const { index: lastIndex, term: lastTerm } = core.log.end;
  for (const member of votersOf(core.log.config)) {
    if (member === core.id) continue;
    core.send(member, { kind: "preVote", lastIndex, lastTerm }, core.term + 1);
  }
  tally(core, core.preVotes);
}

/** Becomes a candidate in a new term and requests votes. */
export function startElection(core: Core, byTransfer: boolean): void {
  assert(core.role !== "leader", "a leader must not start an election");
  core.becomeFollower(core.term + 1, NOBODY);
  core.role = "candidate";
  core.vote = core.id;
  core.byTransfer = byTransfer;
  const { index: lastIndex, term: lastTerm } = core.log.end;
  for (const member of votersOf(core.log.config)) {
    if (member === core.id) continue;
    core.send(member, { kind: "vote", lastIndex, lastTerm, transfer: byTransfer });
  }
  countOwnVote(core);
}

/**
 * Counts the candidate's own vote once it is durable. A sole voter need not wait. Its vote and its
 * first entry share one write, and nothing is sent or committed before that write completes.
 */
export function countOwnVote(core: Core): void {
  if (core.role !== "candidate" || core.votes.has(core.id)) return;
  if (core.isHeld && !core.isAlone) return;
  core.votes.set(core.id, true);
  tally(core, core.votes);
}

/**
 * Handles a lost election or a won pre-vote. `step.ts` handles a won election by checking `hasWon`.
 */
function tally(core: Core, votes: ReadonlyMap<MemberId, boolean>): void {
  if (core.isQuorum((member) => votes.get(member) === false)) {
    core.becomeFollower(core.term, NOBODY);
    return;
  }
  if (votes === core.preVotes && core.isQuorum((member) => votes.get(member) === true))
    startElection(core, false);
}

export function hasWon(core: Core): boolean {
  return core.role === "candidate" && core.isQuorum((member) => core.votes.get(member) === true);
}

/** Reports whether to ignore a vote or pre-vote request because a leader is still active (I2). */
export function shouldIgnoreVote(core: Core, request: MessageOf<"vote" | "preVote">): boolean {
  if (!core.rules.staysWithLeader) return false;
  if (request.kind === "vote" && request.transfer) return false;
  return core.role === "leader" || core.ticks < core.noVoteUntil;
}

export function onPreVote(core: Core, request: MessageOf<"preVote">): void {
  // A reply would leave together with the vote, and could depose the member that this vote elects.
  if (core.isHeld) return;
  const candidate = { index: request.lastIndex, term: request.lastTerm };
  const granted = request.term > core.term && core.rules.upToDate(candidate, core.votingEnd);
  core.send(request.from, { kind: "preVoteReply", granted }, granted ? request.term : core.term);
}

export function onVote(core: Core, request: MessageOf<"vote">): void {
  assert(request.term === core.term, "a vote must be cast in the request's term");
  const candidate = { index: request.lastIndex, term: request.lastTerm };
  const granted =
    core.rules.freeToVote(core.vote, request.from) &&
    (core.leader === NOBODY || core.vote === request.from) &&
    core.rules.upToDate(candidate, core.votingEnd);
  if (granted) {
    core.vote = request.from;
    core.sinceContact = 0;
  }
  core.send(request.from, { kind: "voteReply", granted });
}

export function onPreVoteReply(core: Core, reply: MessageOf<"preVoteReply">): void {
  if (core.preVotes.size === 0) return;
  if (reply.granted && reply.term !== core.term + 1) return;
  core.preVotes.set(reply.from, reply.granted);
  tally(core, core.preVotes);
}

export function onVoteReply(core: Core, reply: MessageOf<"voteReply">): void {
  if (core.role !== "candidate") return;
  core.votes.set(reply.from, reply.granted);
  tally(core, core.votes);
  if (!reply.granted) onSplitVote(core);
}

/**
 * Schedules an early election after this candidate's vote request is rejected. The rival candidate
 * also schedules one, unless it wins. If it wins, its heartbeat arrives before the early election
 * starts.
 *
 * Only the first split vote gets an early retry. Members with different configurations may compute
 * the same delay, so later splits use random timeouts.
 */
function onSplitVote(core: Core): void {
  if (core.firstSplitTerm !== 0 && core.firstSplitTerm !== core.term) return;
  core.firstSplitTerm = core.term;
  scheduleEarlyElection(core, NOBODY);
}

/** Records a message from the current leader and resets the election timer. */
export function onLeaderContact(core: Core, leader: MemberId): void {
  assert(core.role !== "leader", "election safety: a term must have at most one leader");
  if (core.role !== "follower" || core.leader !== leader) core.becomeFollower(core.term, leader);
  core.sinceContact = 0;
  core.firstSplitTerm = 0;
  core.noCampaignUntil = 0;
  core.noVoteUntil = core.ticks + core.options.electionTicks;
}

/** Schedules an early election, because a broken connection suggests that the leader has failed. */
export function onLeaderUnreachable(core: Core): void {
  core.noVoteUntil = core.ticks;
  scheduleEarlyElection(core, core.leader);
}

/**
 * Shortens the election timer. The delay depends on this member's position among the eligible
 * candidates, excluding `absent`.
 */
function scheduleEarlyElection(core: Core, absent: MemberId): void {
  const line = eligibleCandidates(core.log).filter((member) => member !== absent);
  const place = line.indexOf(core.id);
  const gap = Math.max(1, Math.floor(core.options.electionTicks / 2 / line.length));
  const soon = 1 + gap * Math.max(0, place);
  core.sinceContact = Math.max(core.sinceContact, core.electionTimeout - soon);
}
