/**
 * Log replication. The leader sends entries to the followers, and commits them once they are
 * durable on a quorum.
 *
 * Invariants:
 * - I1 The leader counts itself towards a quorum only for entries that it has flushed. It writes in
 *   parallel with the followers.
 * - I2 Only entries of the current term are committed by counting replicas.
 * - I3 A follower acknowledges only entries that are durable and known to match the leader's log.
 *   It truncates its log only at a conflict.
 *
 * Source: Raft §5.3, §5.4.2; Ongaro's dissertation §3.5, §10.2.1. The term and index hints follow
 * etcd's raft.
 */
import { assert, must } from "../../base/assert.ts";
import type { Core } from "./core.ts";
import { entryBytes, type EntryKind, type MemberId, type MessageOf } from "./messages.ts";
import type { Progress } from "./progress.ts";

/** Appends an entry to the leader's log and returns its index. */
export function appendAsLeader(core: Core, kind: EntryKind, data: Uint8Array): number {
  assert(core.role === "leader", "only a leader adds entries");
  const index = core.log.last + 1;
  core.log.append({ index, term: core.term, kind, data });
  if (kind === "config") core.trackMembers();
  return index;
}

/** Sends each follower as many pending entries as flow control allows. */
export function replicate(core: Core): void {
  for (const [member, progress] of core.progress) replicateTo(core, member, progress);
}

function replicateTo(core: Core, member: MemberId, progress: Progress): void {
  const { log, options } = core;
  while (!progress.isPaused(options.inflightMessagesMax, options.inflightBytesMax)) {
    const prevIndex = progress.next - 1;
    const prevTerm = log.term(prevIndex);
    if (prevTerm === undefined) {
      progress.transmit(log.snapshot, 0, core.ticks);
      return;
    }
    const more = log.last >= progress.next;
    const hasNewCommit = progress.state === "replicate" && progress.commitSent < log.commit;
    if (!more && !hasNewCommit && !progress.forceSend) return;
    const entries = more ? log.slice(progress.next, log.last, options.appendBytesMax) : [];
    core.send(member, { kind: "append", prevIndex, prevTerm, entries, commit: log.commit });
    progress.forceSend = false;
    progress.commitSent = log.commit;
    const last = entries.at(-1);
    if (last === undefined) {
      if (progress.state === "probe") progress.waiting = true;
      return;
    }
    const bytes = entries.reduce((sum, entry) => sum + entryBytes(entry), 0);
    progress.recordSent(last.index, bytes);
  }
}

/** Commits the entries that are durable on a quorum. */
export function advanceCommit(core: Core): void {
  const { log } = core;
  const own = core.rules.ownEntriesFirst ? log.written : log.last;
  const reached = core.quorumNumber((member) =>
    member === core.id ? own : (core.progress.get(member)?.match ?? 0),
  );
  if (reached <= log.commit) return;
  const term = must(log.term(reached), "uncommitted entries are never compacted");
  if (core.rules.countsTowardsCommit(term, core.term)) log.commitTo(reached);
}

export function onAppendReply(core: Core, reply: MessageOf<"appendReply">): void {
  const progress = core.progress.get(reply.from);
  if (progress === undefined) return;
  assert(
    reply.index <= core.log.last,
    "a follower must not acknowledge entries beyond the leader's log",
  );
  progress.active = true;
  progress.recordAck(reply.index);
  progress.updateCatchUp(core.log.last, core.ticks, core.patience());
}

export function onAppendRefused(core: Core, refused: MessageOf<"appendRefused">): void {
  const progress = core.progress.get(refused.from);
  if (progress === undefined) return;
  progress.active = true;
  if (progress.state === "snapshot") return;
  if (refused.prevIndex === 0) {
    // The follower lost acknowledged entries. Resend from the current end of its log.
    progress.rewind(core.log.findTerm(refused.hintIndex, refused.hintTerm).index + 1);
    return;
  }
  if (progress.state === "replicate") {
    // Ignore a delayed rejection of entries that the follower has since acknowledged.
    if (refused.prevIndex <= progress.match) return;
    progress.probe(progress.match + 1);
    progress.forceSend = true;
    return;
  }
  if (refused.prevIndex !== progress.next - 1) return;
  const meets = core.log.findTerm(refused.hintIndex, refused.hintTerm).index;
  progress.probe(Math.min(refused.prevIndex, meets + 1));
  progress.forceSend = true;
}

/** Resumes sending to a follower that replied to a heartbeat, in case earlier appends were lost. */
export function onHeartbeatReply(core: Core, reply: MessageOf<"heartbeatReply">): void {
  const progress = core.progress.get(reply.from);
  if (progress === undefined) return;
  progress.active = true;
  progress.waiting = false;
  const { inflightMessagesMax, inflightBytesMax } = core.options;
  if (progress.state === "replicate" && progress.isPaused(inflightMessagesMax, inflightBytesMax))
    progress.freeOne();
  if (progress.match < core.log.last) progress.forceSend = true;
  progress.updateCatchUp(core.log.last, core.ticks, core.patience());
}

export function heartbeat(core: Core): void {
  core.sinceHeartbeat = 0;
  for (const [member, progress] of core.progress) {
    const commit = Math.min(progress.match, core.log.commit);
    core.send(member, { kind: "heartbeat", commit, round: core.reads.round });
  }
}

export function onAppend(core: Core, append: MessageOf<"append">): void {
  const { log } = core;
  if (core.isLoading) return;
  if (append.entries.some(({ index }, at) => index !== append.prevIndex + 1 + at)) return;
  if (append.prevIndex < log.commit) {
    core.verified = Math.max(core.verified, log.commit);
    core.ackDue = true;
    return;
  }
  if (core.lost !== undefined && append.prevIndex > log.last) return reportLoss(core);
  if (log.term(append.prevIndex) !== append.prevTerm) {
    const hint = log.findTerm(append.prevIndex, append.prevTerm);
    core.send(append.from, {
      kind: "appendRefused",
      prevIndex: append.prevIndex,
      hintIndex: hint.index,
      hintTerm: hint.term,
    });
    return;
  }
  if (append.entries.length > 0 && log.unwrittenBytes > core.options.unwrittenBytesMax) return;
  appendEntries(core, append);
  const verified = append.prevIndex + append.entries.length;
  core.verified = Math.max(core.verified, verified);
  const commit = core.rules.followerCommit(append.commit, verified, log.last);
  if (commit > log.commit) log.commitTo(commit);
  core.ackDue = true;
}

/**
 * Appends the entries of a message that passed the log consistency check. Truncates the log at the
 * first conflicting entry.
 */
function appendEntries(core: Core, { entries, prevIndex }: MessageOf<"append">): void {
  const { log } = core;
  for (const entry of entries) {
    const term = log.term(entry.index);
    if (term === entry.term) continue;
    if (term !== undefined) log.truncate(entry.index);
    log.append(entry);
  }
  const end = prevIndex + entries.length;
  if (!core.rules.truncatesAtConflictOnly && log.last > Math.max(end, log.commit))
    log.truncate(Math.max(end, log.commit) + 1);
}

/**
 * Asks the leader to resend lost entries, by sending a rejection with `prevIndex` 0. A normal
 * rejection never has that value, because all logs match at index 0.
 */
function reportLoss(core: Core): void {
  const { index: hintIndex, term: hintTerm } = core.log.end;
  core.send(core.leader, { kind: "appendRefused", prevIndex: 0, hintIndex, hintTerm });
}

/**
 * Handles a heartbeat. The commit index in a heartbeat never exceeds the index that this follower
 * has acknowledged in this term.
 */
export function onHeartbeat(core: Core, beat: MessageOf<"heartbeat">): void {
  const { log } = core;
  const { lost } = core;
  if (lost !== undefined && beat.commit > log.last) reportLoss(core);
  assert(
    lost !== undefined || beat.commit <= log.last,
    "this member's storage has lost acknowledged entries",
  );
  // The surviving part of a corrupt log may differ from the leader's log, so commit only verified
  // entries.
  const commit = lost === undefined ? beat.commit : Math.min(beat.commit, core.verified);
  core.verified = Math.max(core.verified, commit);
  core.acknowledged = Math.max(core.acknowledged, commit);
  if (commit > log.commit) log.commitTo(commit);
  core.send(beat.from, { kind: "heartbeatReply", round: beat.round, flushTicks: core.flushTicks });
}

/** Sends the durable index to the leader, if the index has advanced or a reply is due. */
export function acknowledge(core: Core): void {
  const stable = core.rules.entriesFirst ? core.log.written : core.log.last;
  const index = Math.min(stable, core.verified);
  const isDue = index > core.acknowledged || (core.ackDue && core.verified <= stable);
  if (!isDue || core.isLoading) return;
  core.ackDue = false;
  core.acknowledged = index;
  core.send(core.leader, { kind: "appendReply", index });
}
