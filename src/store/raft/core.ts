/**
 * The state of one Raft member, with helpers for roles, terms and sending. Election, replication,
 * reads and the other parts are functions on this state. `raft.ts` and `step.ts` call them.
 *
 * Invariants:
 * - I1 The term never decreases, and a member votes at most once per term.
 * - I2 No message is sent before the current term and vote are durable.
 * - I3 Leader state (follower progress, pending reads, a transfer) exists only while the member is
 *   leader.
 */
import { assert } from "../../base/assert.ts";
import { failure, type Failure } from "../../base/errors.ts";
import { isQuorum, membersOf, quorumNumber } from "./configuration.ts";
import type { ChunkRead, ChunkWrite, ReadConfirmed, Role } from "./inputs.ts";
import { RaftLog } from "./log.ts";
import {
  NOBODY,
  type Configuration,
  type Entry,
  type HardState,
  type MemberId,
  type Message,
  type MessageBody,
  type SnapshotMeta,
} from "./messages.ts";
import type { ResolvedOptions } from "./options.ts";
import { Progress } from "./progress.ts";
import { ReadQueue } from "./read-queue.ts";
import type { LogEnd, Rules } from "./rules.ts";

/** The maximum number of messages held back until the term and vote are durable. */
const HELD_MAX = 1_024;

/**
 * The state that a member loads from stable storage. In a new cluster, this is a snapshot at index
 * 0 that lists the voters.
 */
export interface Durable {
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta;
  readonly entries: readonly Entry[];
  /**
   * The last index that the host applied during recovery. It must be committed. Defaults to the
   * snapshot's index.
   */
  readonly applied?: number | undefined;
  /** The position at which the log used to end. Undefined unless part of the log was lost. */
  readonly lost?: LogEnd | undefined;
}

/** A snapshot that a follower is receiving. */
export interface Reception {
  readonly snapshot: SnapshotMeta;
  readonly next: number;
  /** Whether the host is writing a chunk. `last` means that it is writing the final chunk. */
  readonly writing: "no" | "yes" | "last";
}

export class Core {
  readonly options: ResolvedOptions;
  readonly rules: Rules;
  readonly id: MemberId;
  log: RaftLog;
  term: number;
  vote: MemberId;
  /**
   * The term and vote on stable storage. `writingState` has the values of the write in progress.
   */
  durable: HardState;
  writingState: HardState | undefined;
  /** The id of the disk write in progress, or 0 if there is none. */
  writing = 0;
  /** Ticks since the write in progress began. */
  sinceWrite = 0;
  /** The duration of the last completed write, in whole ticks. */
  lastWriteTicks = 0;
  tickets = 0;

  role: Role = "follower";
  leader: MemberId = NOBODY;
  votes: Map<MemberId, boolean> = new Map();
  /** The replies to this member's pre-vote for the next term. Empty unless one is in progress. */
  preVotes: Map<MemberId, boolean> = new Map();
  /**
   * True if a leadership transfer started this election. Members then vote even if their leader is
   * still active.
   */
  byTransfer = false;
  /**
   * The term of the first split vote since this member last heard from a leader. It is 0 if no vote
   * was split.
   */
  firstSplitTerm = 0;
  /**
   * `ticks` counts the ticks since startup. On a follower, `sinceContact` counts those since the
   * leader's last message. On the leader, it counts those since the last quorum check.
   */
  ticks = 0;
  sinceContact = 0;
  sinceHeartbeat = 0;
  electionTimeout = 0;
  /** Until this tick, the member grants votes only for a leadership transfer. */
  noVoteUntil = 0;
  /** Until this tick, the election timer is stopped, because others may be flushing their votes. */
  noCampaignUntil = 0;

  /** Leader only: the index of the first entry of the current term. */
  termStart: number = Infinity;
  progress: Map<MemberId, Progress> = new Map();
  reads: ReadQueue = new ReadQueue();
  transfer: { readonly to: MemberId; readonly until: number; readonly asked: boolean } | undefined;

  /**
   * The position at which the log used to end. Undefined unless corruption destroyed part of the
   * log.
   *
   * This member may have acknowledged the lost entries, and other members still have them. Until
   * the log is repaired, this member does not campaign, and it votes as if its log still ended
   * here.
   */
  lost: LogEnd | undefined;

  /** Follower only: the log is known to match the leader's log up to this index. */
  verified = 0;
  acknowledged = 0;
  ackDue = false;
  reception: Reception | undefined;
  /** Whether the host is still loading the installed snapshot. */
  isLoading = false;

  applied: number;
  handedToApply: number;
  messages: Message[] = [];
  /** Messages held back until the term and vote are durable. */
  held: Message[] = [];
  readsDone: ReadConfirmed[] = [];
  readsRefused: number[] = [];
  chunkReads: ChunkRead[] = [];
  chunkWrites: ChunkWrite[] = [];

  constructor(options: ResolvedOptions, durable: Durable, rules: Rules) {
    this.options = options;
    this.rules = rules;
    this.id = options.id;
    this.log = new RaftLog(durable.snapshot, durable.entries, rules.truncatesConfiguration);
    this.durable = durable.hardState;
    this.term = durable.hardState.term;
    this.vote = durable.hardState.vote;
    this.applied = this.handedToApply = durable.applied ?? durable.snapshot.index;
    this.log.commitTo(this.applied);
    this.lost = durable.lost;
    assert(
      this.term >= this.log.end.term,
      "start: no entry may have a term above the current term",
    );
    this.drawTimeout();
  }

  drawTimeout(): void {
    const { electionTicks, random } = this.options;
    this.electionTimeout = electionTicks + (this.rules.spreadsTimeouts ? random(electionTicks) : 0);
  }

  /**
   * The position that a candidate's log must reach to get this member's vote. Entries that this
   * member lost to corruption still count.
   */
  get votingEnd(): LogEnd {
    const { end } = this.log;
    return this.lost === undefined || this.rules.upToDate(end, this.lost) ? end : this.lost;
  }
  /**
   * Ends the repair of a corrupt log once the log is as up to date as it was before the corruption.
   * An entry counts only if it is durable and known to match the leader's log.
   */
  finishRepair(): void {
    if (this.lost === undefined) return;
    const index = Math.min(this.log.written, this.verified);
    const term = this.log.term(index);
    if (term !== undefined && this.rules.upToDate({ index, term }, this.lost))
      this.lost = undefined;
  }

  /** How long a write takes here: the last one, or the one in progress if that is already longer. */
  get flushTicks(): number {
    return Math.max(this.lastWriteTicks, this.writing === 0 ? 0 : this.sinceWrite);
  }
  /** An election timeout, plus the time of the three writes in a row that an election needs. */
  patience(flushTicks: number = this.flushTicks): number {
    return this.options.electionTicks + 3 * flushTicks;
  }
  /** Whether the write in progress has outlasted an election among disks that take `flushTicks`. */
  isStalled(flushTicks = 0): boolean {
    if (!this.rules.detectsDiskStall) return false;
    return this.writing !== 0 && this.sinceWrite >= this.patience(flushTicks);
  }
  /** Whether outgoing messages must wait for the term and vote to become durable. */
  get isHeld(): boolean {
    const { term, vote } = this.durable;
    return this.rules.termAndVoteFirst && (term !== this.term || vote !== this.vote);
  }

  /** Whether this member is the only voter. */
  get isAlone(): boolean {
    const { voters } = this.log.config;
    return voters.length === 1 && voters[0] === this.id;
  }

  /** The configuration used to compute quorums. */
  get quorumConfig(): Configuration {
    return this.rules.quorumConfig(this.log, this.id);
  }
  isQuorum(agrees: (member: MemberId) => boolean): boolean {
    return isQuorum(this.quorumConfig, agrees);
  }
  quorumNumber(of: (member: MemberId) => number): number {
    return quorumNumber(this.quorumConfig, of);
  }

  send(to: MemberId, body: MessageBody, term: number = this.term): void {
    assert(to !== this.id, "send: a member must not send to itself");
    const message = { from: this.id, to, term, ...body } as Message;
    if (!this.isHeld) this.messages.push(message);
    // If the disk is stalled, drop messages beyond the limit. Raft tolerates lost messages.
    else if (this.held.length < HELD_MAX) this.held.push(message);
  }

  /** Advances to a later term and resets the vote. */
  enterTerm(term: number, vote: MemberId): void {
    assert(term > this.term, "I1: the term must increase");
    this.term = term;
    this.vote = vote;
    // Messages held back from the previous term are obsolete.
    this.held = [];
  }

  becomeFollower(term: number, leader: MemberId): void {
    const anew = term > this.term || leader !== this.leader || this.role === "leader";
    if (term > this.term) this.enterTerm(term, NOBODY);
    this.role = "follower";
    if (anew) {
      this.verified = this.acknowledged = this.log.commit;
      this.ackDue = false;
      this.noVoteUntil = this.ticks;
    }
    this.leader = leader;
    this.votes.clear();
    this.preVotes.clear();
    this.byTransfer = false;
    this.sinceContact = 0;
    this.drawTimeout();
    this.endLeadership();
  }

  endLeadership(): void {
    this.termStart = Infinity;
    this.progress.clear();
    this.transfer = undefined;
    this.readsRefused.push(...this.reads.clear());
    this.chunkReads = [];
  }

  /** Updates `progress` to hold exactly the other members of the configuration. */
  trackMembers(): void {
    const members = membersOf(this.log.config);
    for (const member of this.progress.keys())
      if (!members.includes(member)) this.progress.delete(member);
    for (const member of members) {
      if (member === this.id || this.progress.has(member)) continue;
      this.progress.set(member, new Progress(this.log.last + 1, this.ticks));
    }
  }

  notLeader(): Failure {
    return failure("NOT_LEADER", {
      object: `raft member ${this.id}`,
      what: this.leader === NOBODY ? "is not the leader and knows no leader" : "is not the leader",
      remedy: "Send the request to the leader.",
      details: { leader: this.leader, term: this.term },
    });
  }

  copy(): Core {
    // Spreading and then restoring the prototype is seven times faster than assigning to an empty
    // object.
    // oxlint-disable-next-line typescript/no-misused-spread
    const copied = Object.setPrototypeOf({ ...this }, Core.prototype) as Core;
    copied.log = this.log.copy();
    copied.votes = new Map(this.votes);
    copied.preVotes = new Map(this.preVotes);
    copied.progress = new Map(
      [...this.progress].map(([member, progress]) => [member, progress.copy()]),
    );
    copied.reads = this.reads.copy();
    copied.messages = this.messages.slice();
    copied.held = this.held.slice();
    copied.readsDone = this.readsDone.slice();
    copied.readsRefused = this.readsRefused.slice();
    copied.chunkReads = this.chunkReads.slice();
    copied.chunkWrites = this.chunkWrites.slice();
    return copied;
  }
}
