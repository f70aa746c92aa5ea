/**
 * Sends snapshots in chunks to followers that need compacted entries.
 *
 * The core decides which chunk to read, send or store next, and the host does the file I/O. One
 * chunk per follower is in flight at a time. The follower's reply gives the next offset, so a
 * transfer survives lost messages, broken connections and a leader restart.
 *
 * Invariants:
 * - I1 Chunks are stored in order, without gaps.
 * - I2 A snapshot at or below the commit index is acknowledged and discarded.
 * - I3 A snapshot replaces the log only when it is complete and the host has verified it. The
 *   follower acknowledges it once the replacement is durable.
 * - I4 While the host loads it, the follower votes and replies to heartbeats. It stores no entries,
 *   acknowledges nothing and does not campaign.
 *
 * Source: Raft §7. A snapshot is identified by its index, term and source member, because two
 * members' snapshots may have different bytes.
 */
import type { Core } from "./core.ts";
import type { RaftInput } from "./inputs.ts";
import { NOBODY, type MemberId, type MessageOf, type SnapshotMeta } from "./messages.ts";
import type { Progress } from "./progress.ts";

type InputOf<K extends RaftInput["kind"]> = Extract<RaftInput, { readonly kind: K }>;

/** Asks the host to read the next chunk for each follower that is ready for it. */
export function transmitChunks(core: Core): void {
  for (const [member, progress] of core.progress) {
    const sending = progress.transmission;
    if (sending === undefined) continue;
    if (sending.state === "due") requestChunk(core, member, progress);
  }
}

function requestChunk(core: Core, to: MemberId, progress: Progress): void {
  const sending = progress.transmission;
  if (sending === undefined) return;
  const { snapshot, offset } = sending;
  progress.transmission = { snapshot, offset, state: "reading", since: core.ticks };
  core.chunkReads.push({ to, index: snapshot.index, offset });
}

export function onChunkRead(core: Core, input: InputOf<"chunkRead">): void {
  const progress = core.progress.get(input.to);
  const sending = progress?.transmission;
  if (progress === undefined || sending?.state !== "reading") return;
  if (sending.snapshot.index !== input.index || sending.offset !== input.offset) return;
  if (input.data === undefined) {
    // The host has deleted that snapshot. Start again with the newest snapshot.
    progress.transmit(core.log.snapshot, 0, core.ticks);
    return;
  }
  progress.transmission = { ...sending, state: "sent", since: core.ticks };
  const { snapshot, offset } = sending;
  core.send(input.to, { kind: "chunk", snapshot, offset, data: input.data, last: input.last });
}

export function onChunkReply(core: Core, reply: MessageOf<"chunkReply">): void {
  const progress = core.progress.get(reply.from);
  if (progress === undefined) return;
  progress.active = true;
  const sending = progress.transmission;
  if (sending?.state !== "sent" || sending.snapshot.index !== reply.index) return;
  if (reply.next === sending.offset) return;
  progress.transmit(sending.snapshot, reply.next, core.ticks);
}

/**
 * Resends a chunk if it got no reply for an election timeout, or if the follower's connection
 * broke.
 */
export function resendChunks(core: Core, broken: MemberId | undefined): void {
  for (const [member, progress] of core.progress) {
    const sending = progress.transmission;
    if (sending?.state !== "sent") continue;
    const isLate = core.ticks - sending.since >= core.options.electionTicks;
    if (isLate || member === broken)
      progress.transmit(sending.snapshot, sending.offset, core.ticks);
  }
}

export function onChunk(core: Core, chunk: MessageOf<"chunk">): void {
  const { snapshot, offset, data, last } = chunk;
  const { log } = core;
  if (snapshot.index <= log.commit && core.rules.snapshotsGoForward) {
    core.reception = undefined;
    core.verified = Math.max(core.verified, log.commit);
    core.ackDue = true;
    return;
  }
  if (commitIfInLog(core, snapshot)) return;
  const current = core.reception;
  if (current !== undefined && current.writing !== "no" && core.rules.oneChunkAtATime) return;
  const continues = current !== undefined && isSame(current.snapshot, snapshot);
  const next = continues ? current.next : 0;
  core.reception = { snapshot, next, writing: "no" };
  if (offset !== next) {
    core.send(chunk.from, { kind: "chunkReply", index: snapshot.index, next });
    return;
  }
  core.reception = { snapshot, next, writing: last ? "last" : "yes" };
  core.chunkWrites.push({ snapshot, offset, data, last });
}

/**
 * Reports whether the log contains the snapshot's last entry, and if so commits up to that entry.
 * The follower must then keep its log, because it might have acknowledged later entries.
 */
function commitIfInLog(core: Core, snapshot: SnapshotMeta): boolean {
  if (core.log.term(snapshot.index) !== snapshot.term) return false;
  core.log.commitTo(snapshot.index);
  core.verified = Math.max(core.verified, snapshot.index);
  core.ackDue = true;
  return true;
}

function isSame(a: SnapshotMeta, b: SnapshotMeta): boolean {
  return a.index === b.index && a.term === b.term && a.source === b.source;
}

export function onChunkWritten(core: Core, input: InputOf<"chunkWritten">): void {
  const { reception } = core;
  if (reception === undefined || reception.writing === "no") return;
  if (reception.snapshot.index !== input.index) return;
  if (input.valid && reception.writing === "last") {
    core.reception = undefined;
    if (core.role === "follower") install(core, reception.snapshot, input.needsLoad === true);
    return;
  }
  const next = input.valid ? input.next : 0;
  core.reception = { snapshot: reception.snapshot, next, writing: "no" };
  if (core.role === "follower" && core.leader !== NOBODY)
    core.send(core.leader, { kind: "chunkReply", index: input.index, next });
}

function install(core: Core, snapshot: SnapshotMeta, needsLoad: boolean): void {
  // The entries may have arrived through normal replication while the last chunk was being written.
  if (snapshot.index <= core.log.commit && core.rules.snapshotsGoForward) return;
  if (core.rules.keepsLogThatHoldsSnapshot && commitIfInLog(core, snapshot)) return;
  core.log.install(snapshot);
  core.isLoading = needsLoad;
  core.applied = core.handedToApply = snapshot.index;
  core.verified = snapshot.index;
  core.ackDue = true;
}
