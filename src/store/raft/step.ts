/** Dispatches each input to its handler, then advances elections, commits, reads and transfers. */
import { assert, must, unreachable } from "../../base/assert.ts";
import { failure } from "../../base/errors.ts";
import { isVoter } from "./configuration.ts";
import type { Core } from "./core.ts";
import {
  startPreVote,
  countOwnVote,
  hasWon,
  mayCampaign,
  onLeaderUnreachable,
} from "./election.ts";
import type { Admitted, RaftInput } from "./inputs.ts";
import { afterCommit, proposeChange } from "./membership.ts";
import { NOBODY, type MemberId } from "./messages.ts";
import { advanceReads, requestRead } from "./reads.ts";
import { receive } from "./receive.ts";
import { advanceCommit, appendAsLeader, heartbeat } from "./replication.ts";
import { onChunkRead, onChunkWritten, resendChunks } from "./snapshot.ts";
import { advanceTransfer, beginTransfer } from "./transfer.ts";

const NO_DATA = new Uint8Array(0);

export function step(core: Core, input: RaftInput): Admitted | undefined {
  const admitted = dispatch(core, input);
  settle(core);
  return admitted;
}

function dispatch(core: Core, input: RaftInput): Admitted | undefined {
  switch (input.kind) {
    case "tick":
      tick(core, input.count);
      return undefined;
    case "message":
      receive(core, input.message);
      return undefined;
    case "propose":
      return refusal(core) ?? propose(core, input.data);
    case "change":
      return refusal(core) ?? proposeChange(core, input.change, input.context);
    case "read":
      return read(core, input.id);
    case "transfer":
      return refusal(core) ?? beginTransfer(core, input.to);
    case "written":
      onWritten(core, input.ticket);
      return undefined;
    case "applied":
      assert(
        input.index <= core.handedToApply,
        "the host may apply only entries returned by ready()",
      );
      core.applied = Math.max(core.applied, input.index);
      return undefined;
    case "campaign":
      startPreVote(core);
      return undefined;
    case "connectionLost":
      connectionLost(core, input.member);
      return undefined;
    case "snapshotTaken":
      snapshotTaken(core, input.index, input.dropTo);
      return undefined;
    case "chunkRead":
      onChunkRead(core, input);
      return undefined;
    case "chunkWritten":
      onChunkWritten(core, input);
      return undefined;
    case "loaded":
      core.isLoading = false;
      return undefined;
    default:
      return unreachable(input);
  }
}

/** Makes the state transitions that any input may have enabled. */
function settle(core: Core): void {
  if (hasWon(core)) becomeLeader(core);
  core.finishRepair();
  if (core.role !== "leader") return;
  advanceCommit(core);
  if (afterCommit(core)) return;
  advanceReads(core);
  advanceTransfer(core);
}

function becomeLeader(core: Core): void {
  core.role = "leader";
  core.leader = core.id;
  core.votes.clear();
  core.preVotes.clear();
  core.firstSplitTerm = 0;
  core.sinceContact = 0;
  core.sinceHeartbeat = 0;
  core.reception = undefined;
  core.trackMembers();
  core.termStart = appendAsLeader(core, "noop", NO_DATA);
}

/** A process pause of any length counts as at most this fraction of an election timeout. */
const PAUSE_FRACTION_MAX = 0.25;

function tick(core: Core, count: number): void {
  assert(count >= 0, "the tick count must not be negative");
  core.ticks += count;
  // Cap the elapsed time, so that a process pause does not look like a timeout. Messages and disk
  // completions from the pause may still be waiting to be processed.
  const elapsed = Math.min(count, Math.ceil(core.options.electionTicks * PAUSE_FRACTION_MAX));
  core.sinceWrite += elapsed;
  const awaitsDisks = core.isHeld || core.ticks <= core.noCampaignUntil;
  if (core.role !== "leader" && awaitsDisks) return;
  core.sinceContact += elapsed;
  if (core.role !== "leader") {
    if (core.sinceContact < core.electionTimeout) return;
    core.sinceContact = 0;
    if (mayCampaign(core)) startPreVote(core);
    // Forget a silent leader, so that the clients of a partitioned member learn of the partition.
    else if (core.leader !== NOBODY && !core.isLoading) core.becomeFollower(core.term, NOBODY);
    return;
  }
  if (core.sinceContact >= core.options.electionTicks && !checkQuorum(core)) {
    core.becomeFollower(core.term, NOBODY);
    return;
  }
  resendChunks(core, undefined);
  core.sinceHeartbeat += count;
  if (core.sinceHeartbeat < core.options.heartbeatTicks) return;
  heartbeat(core);
}

/** Reports whether a quorum has replied since the last check, and starts a new check interval. */
function checkQuorum(core: Core): boolean {
  core.sinceContact = 0;
  const followed = core.isQuorum(
    (member) => member === core.id || core.progress.get(member)?.active === true,
  );
  for (const progress of core.progress.values()) progress.active = false;
  return followed || !core.rules.checksQuorum;
}

/** Returns a NOT_LEADER error if this member cannot accept proposals now. */
export function refusal(core: Core): (Admitted & { readonly ok: false }) | undefined {
  if (core.role !== "leader") return { ok: false, failure: core.notLeader() };
  const leaves = core.transfer !== undefined || !isVoter(core.log.config, core.id);
  if (!leaves) return undefined;
  const init = {
    object: `raft member ${core.id}`,
    what: "is handing leadership over",
    remedy: "Send the request to the leader.",
    details: { leader: core.transfer?.to ?? NOBODY, term: core.term },
  };
  return { ok: false, failure: failure("NOT_LEADER", init) };
}

function overloaded(core: Core, what: string): Admitted {
  const init = {
    object: `raft member ${core.id}`,
    what,
    remedy: "Try again later, or reduce the load.",
  };
  return { ok: false, failure: failure("OVERLOADED", init) };
}

function propose(core: Core, data: Uint8Array): Admitted {
  if (core.log.uncommittedBytes >= core.options.uncommittedBytesMax)
    return overloaded(core, "has too much uncommitted data");
  return { ok: true, index: appendAsLeader(core, "data", data), term: core.term };
}

function read(core: Core, id: number): Admitted {
  if (core.role !== "leader") return { ok: false, failure: core.notLeader() };
  if (core.reads.size >= core.options.readsMax)
    return overloaded(core, "has too many pending reads");
  requestRead(core, id);
  return { ok: true, index: core.log.commit, term: core.term };
}

function onWritten(core: Core, ticket: number): void {
  assert(ticket === core.writing, "the ticket must match the write in progress");
  // Even the shortest write can span one tick.
  core.lastWriteTicks = Math.max(0, core.sinceWrite - 1);
  if (core.isHeld && core.leader === NOBODY)
    core.noCampaignUntil = core.ticks + core.lastWriteTicks;
  core.durable = must(core.writingState, "every write records its term and vote");
  core.writing = 0;
  core.writingState = undefined;
  core.log.finishWrite();
  if (core.isHeld) return;
  core.messages.push(...core.held);
  core.held = [];
  countOwnVote(core);
}

function connectionLost(core: Core, member: MemberId): void {
  if (core.role !== "leader") {
    if (member === core.leader) onLeaderUnreachable(core);
    return;
  }
  const progress = core.progress.get(member);
  if (progress?.state === "replicate") progress.probe(progress.match + 1);
  if (progress !== undefined) progress.waiting = false;
  resendChunks(core, member);
}

function snapshotTaken(core: Core, index: number, dropTo: number): void {
  assert(index <= core.applied, "the snapshot index must be applied");
  const { log } = core;
  // If the log's snapshot is at least as new as the reported one, keep it. It also covers the
  // entries to drop.
  if (index <= log.snapshot.index) return log.compact(log.snapshot, dropTo);
  const term = must(log.term(index), "the last entry of a new snapshot is in the log");
  log.compact({ index, term, source: core.id, config: log.configAt(index) }, dropTo);
}
