/**
 * A replica combines Raft and the keyspace into one deterministic state machine,
 * `step(input, now) → outputs`. A standalone replica is a cluster with one member. The driver
 * provides I/O and time, and Raft handles elections.
 *
 * Invariants (I1 to I4 are the reply rule, which ensures that no later leader contradicts a reply):
 * - I1 A command can read uncommitted entries. Its reply is released only after all of those
 *   entries are committed.
 * - I2 If the command wrote nothing, its reply also waits for a successful leadership check. The
 *   check must start after the command was evaluated.
 * - I3 A leader evaluates nothing until the first entry of its own term is applied.
 * - I4 Losing leadership rolls back uncommitted effects. Pending commands fail with LEADER_CHANGED
 *   if they may still commit, and otherwise with NOT_LEADER.
 * - I5 Raft never refuses an evaluated entry. The entry is proposed before any membership change or
 *   leadership transfer, and nothing is evaluated during a transfer.
 * - I6 Every member applies committed entries with the same code. The only difference is that the
 *   leader need not decode its own entries.
 *
 * Source: Ongaro's dissertation §3, §6.3–6.4.
 */
import { assert, must } from "../../base/assert.ts";
import { ByteWriter } from "../../base/codec.ts";
import { NOBODY, SYSTEM, type Identity } from "../../contract/auth.ts";
import { stepsTaken } from "../../contract/budget.ts";
import { STORE_FORMAT } from "../../contract/formats.ts";
import type { CallerStamp, Command, Query, Reply, Request } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Entry } from "../keyspace/effects.ts";
import { encodeEntry, loggedTime } from "../keyspace/entry-codec.ts";
import { Head } from "../keyspace/head.ts";
import { DISAGREEMENT_MS } from "../keyspace/keyspace-time.ts";
import type { RaftInput, Ready, RoleState } from "../raft/inputs.ts";
import {
  NOBODY as NO_MEMBER,
  type Entry as RaftEntry,
  type MemberId,
  type Message,
} from "../raft/messages.ts";
import type { Raft } from "../raft/raft.ts";
import { PendingReplies } from "./pending-replies.ts";
import { Clocks } from "./clocks.ts";
import { DeadlineRunner, overdueMs } from "./deadline-runner.ts";
import { keyspaceEntry } from "./entries.ts";
import { leaderChanged, notLeader, type LeaderHint } from "./errors.ts";
import type { Now, ReplicaInput, ReplicaOutput, ReplicaParts } from "./inputs.ts";
import { LogTail } from "./log-tail.ts";
import { maintain } from "./maintenance.ts";
import { changeOf, memberRecordUpdates, type MemberInfo } from "./members.ts";
import { executeMemberCommand, MemberCommands } from "./member-commands.ts";
import { isLocal, isQuery } from "./queries.ts";
import { REPLICA_RULES, type ReplicaRules } from "./rules.ts";
import { WaitingCommands } from "./waiting-commands.ts";

const NO_DATA = new Uint8Array(0);
/**
 * When the leader has room for more uncommitted changes, it runs deadlines of up to this cost
 * before the queued client commands. That is about 64 ordinary ones.
 */
const FIRED_AHEAD_STEPS = 32_000;

export class Replica {
  readonly #parts: ReplicaParts;
  readonly #rules: ReplicaRules;
  readonly #raft: Raft;
  readonly #tail: LogTail;
  #base: Base;
  #head: Head;
  #now: Now = { monotonicMs: 0, wallMs: 0 };
  #outputs: ReplicaOutput[] = [];
  readonly #replies = new PendingReplies();
  /** Commands that wait because the limit on uncommitted bytes is reached. */
  readonly #waiting = new WaitingCommands();
  readonly #memberCommands = new MemberCommands();
  readonly #clocks = new Clocks();
  #deadlines: DeadlineRunner;
  /**
   * Set while no other leader has been seen since startup. The whole cluster may have been down, so
   * the store's clock may need to jump forward.
   */
  #isColdStart = true;
  /** Set when another member connects or catches up. It continues from the last logged time. */
  #mustLogTime = false;
  readonly #writer = new ByteWriter(64 << 10);
  /** Entries that this leader has proposed and not yet applied, oldest first. */
  #sealed: Entry[] = [];
  /** Index of the newest entry that this member has proposed or applied. */
  #newest: number;
  /** Committed entries from Raft that are not applied yet. */
  #committed: readonly RaftEntry[] = [];
  #roleState: RoleState;
  readonly #memberInfo = new Map<MemberId, MemberInfo>();
  #notifiedMembersVersion = -1;
  #reads = 0;
  #time = 0;

  constructor(parts: ReplicaParts, rules: ReplicaRules = REPLICA_RULES) {
    this.#parts = parts;
    this.#rules = rules;
    this.#raft = parts.raft;
    this.#base = parts.base;
    this.#head = new Head(parts.base, parts.head);
    this.#deadlines = new DeadlineRunner(this.#base, this.#head);
    this.#newest = parts.base.appliedIndex;
    this.#tail = new LogTail(parts.raft, parts.tailBytes);
    this.#roleState = { role: "follower", term: parts.raft.term, leader: 0 };
  }

  get base(): Base {
    return this.#base;
  }
  get raft(): Raft {
    return this.#raft;
  }
  get procedureNames(): readonly string[] {
    return this.#head.procedureNames;
  }
  /** See `Quota.checkScarcity`. It is false unless this member leads. */
  checkScarcity(): boolean {
    return this.leading && this.#head.checkScarcity();
  }
  /** Whether this member is the leader and has applied the first entry of its term. */
  get leading(): boolean {
    if (this.#roleState.role !== "leader") return false;
    return this.#base.appliedIndex >= this.#raft.termStart || !this.#rules.waitsForOwnTerm;
  }
  /**
   * Whether evaluated transactions are waiting to be proposed to Raft. Always false unless this
   * member is the leader.
   */
  get open(): boolean {
    return this.#head.openCount > 0 && this.#roleState.role === "leader";
  }
  /** Whether committed entries are waiting for the `apply` input. */
  get hasUnapplied(): boolean {
    return this.#committed.length > 0;
  }
  /**
   * The best target for a leadership transfer. Of the other active voters, it is the one that has
   * replicated the most entries.
   */
  get successor(): MemberId | undefined {
    const { id, config, progress } = this.#raft;
    let best: { readonly id: MemberId; readonly match: number } | undefined;
    for (const [member, { match, active }] of progress) {
      if (member === id || !active || !config.voters.includes(member)) continue;
      if (best === undefined || match > best.match) best = { id: member, match };
    }
    return best?.id;
  }
  /** Whether a snapshot is being sent to any member. */
  get isSendingSnapshot(): boolean {
    return this.#tail.isSendingSnapshot;
  }
  /** The last known leader. */
  get leader(): LeaderHint {
    const { leader: id, term } = this.#roleState;
    return { id, term, record: this.#base.members.record(id) };
  }

  /**
   * Whether the leader is in the middle of running deadlines and is ready for the
   * next `fire` input.
   */
  get isFiring(): boolean {
    return this.#deadlines.isFiring && this.#mayFire();
  }

  /**
   * Returns the delay until the next deadline can run, or Infinity if none can. The
   * delay counts from the last `step` call.
   */
  dueInMs(): number {
    const at = this.#mayFire() ? this.#deadlines.nextAt : Infinity;
    return at === Infinity ? at : at - this.#advance();
  }

  /** How long the oldest deadline has been due. */
  get overdueMs(): number {
    if (!this.#head.isServing) return 0;
    return overdueMs(this.#base, Math.max(this.#base.time, this.#time));
  }

  #mayFire(): boolean {
    const { deadlineBytesMax = Infinity } = this.#parts;
    if (this.#deadlines.uncommittedBytes >= deadlineBytesMax) return false;
    if (this.#base.members.needsUpgrade) return false;
    return this.#acceptsCommands() && !this.#head.full && this.#head.isServing;
  }

  #fire(): void {
    if (this.#mayFire()) this.#deadlines.fireNext(this.#advance(), this.#outputs);
  }

  step(input: ReplicaInput, now: Now): readonly ReplicaOutput[] {
    assert(now.monotonicMs >= this.#now.monotonicMs, "step: monotonic time never decreases");
    this.#now = now;
    this.#outputs = [];
    this.#dispatch(input);
    this.#evaluateWaiting();
    return this.#outputs;
  }

  #dispatch(input: ReplicaInput): void {
    switch (input.kind) {
      case "start":
        return this.#drive({ kind: "campaign" });
      case "request":
        return this.#request(input.id, input.request, input.caller, input.identity ?? NOBODY);
      case "order":
        return this.#handleMemberCommand(input);
      case "seal":
        return this.#seal();
      case "apply":
        return this.#apply();
      case "written":
        // Propose the transactions collected so far, so that the next disk write includes them.
        this.#seal(false);
        return this.#drive(input);
      case "maintain":
        return this.#maintain();
      case "fire":
        return this.#fire();
      case "upgraded":
        return this.#raiseFormat();
      case "message":
        if (input.message.kind === "appendReply" && this.leading)
          this.#mustLogTime ||= this.#raft.progress.get(input.message.from)?.state !== "replicate";
        if (input.message.wallMs !== undefined)
          this.#clocks.record(input.message.from, input.message.wallMs, this.#now);
        return this.#drive(input);
      case "shown":
        this.#memberInfo.set(input.member, input.shown);
        this.#mustLogTime ||= input.member !== this.#raft.id;
        return;
      case "chunkWritten":
        return this.#onChunkWritten(input);
      case "loaded":
        this.#replaceBase(input.base);
        return this.#drive(input);
      case "snapshotTaken":
        return this.#drive({ ...input, dropTo: this.#tail.dropLimit(input.index) });
      default:
        return this.#drive(input);
    }
  }

  /**
   * Handles a snapshot chunk that reached the disk. After the last chunk, Raft decides whether to
   * install the snapshot.
   */
  #onChunkWritten(input: Extract<ReplicaInput, { readonly kind: "chunkWritten" }>): void {
    const { index, base } = input;
    this.#raft.step({ ...input, needsLoad: base?.isLoaded === false });
    const { log } = this.#raft;
    if (base !== undefined && log.awaitsInstall && log.snapshot.index === index)
      this.#install(base);
    this.#handleReady(this.#raft.ready());
  }

  /** Passes an input to Raft and handles its output. */
  #drive(input: RaftInput): void {
    this.#raft.step(input);
    this.#handleReady(this.#raft.ready());
  }

  /**
   * Handles Raft's output. Writes and messages go first, so that local work does not delay them.
   */
  #handleReady(ready: Ready): void {
    const { write } = ready;
    if (write !== undefined) {
      const { ticket, hardState, install, entries } = write;
      const { term, vote, log } = this.#raft;
      // The last log index after this write.
      const end = entries.at(-1)?.index ?? install?.index ?? log.written;
      this.#outputs.push({
        kind: "write",
        ticket,
        record: {
          hardState: hardState ?? { term, vote },
          commit: Math.min(ready.commit, end),
          install,
          entries,
          end,
        },
      });
    }
    if (ready.messages.length > 0)
      this.#outputs.push({ kind: "send", messages: this.#withWallClock(ready.messages) });
    for (const chunk of ready.chunkReads) this.#outputs.push({ kind: "chunkRead", ...chunk });
    for (const chunk of ready.chunkWrites) this.#outputs.push({ kind: "chunkWrite", ...chunk });
    if (ready.reads.length > 0) this.#replies.confirmed(ready.reads);
    if (ready.apply.length > 0) this.#committed = ready.apply;
    if (ready.roleState !== undefined) {
      // Before changing role, apply the committed entries and send their replies. Skip this if the
      // term has changed, because the entries may then be another leader's.
      const isOwn = ready.roleState.term === this.#roleState.term || !this.#rules.answersOwnTerm;
      if (this.hasUnapplied && isOwn) this.#apply();
      this.#changeRole(ready.roleState);
    }
    if (ready.reads.length > 0) this.#release();
  }

  /** Adds this member's wall clock to vote replies and heartbeat replies. */
  #withWallClock(messages: readonly Message[]): readonly Message[] {
    const { wallMs } = this.#now;
    return messages.map((each) =>
      each.kind === "voteReply" || each.kind === "heartbeatReply" ? { ...each, wallMs } : each,
    );
  }

  #changeRole(standing: RoleState): void {
    const before = this.#roleState;
    this.#roleState = standing;
    if (standing.leader !== NO_MEMBER && standing.leader !== this.#raft.id)
      this.#isColdStart = false;
    if (before.role === "leader") this.#depose();
    this.#outputs.push({ kind: "standing", standing });
    this.#memberCommands.settleTransfers(this.#raft, this.#sink);
  }

  #depose(): void {
    if (this.#rules.rollsBack) this.#head.rollback();
    this.#sealed = [];
    this.#newest = this.#base.appliedIndex;
    this.#replies.abandon(leaderChanged(this.leader), notLeader(this.leader), this.#sink);
    this.#memberCommands.deposed(this.leader, this.#sink);
    this.#parts.time.setWallOffset(0);
  }

  #request(
    id: number,
    request: Request,
    caller: CallerStamp | undefined,
    identity: Identity,
  ): void {
    // During an upgrade, clients wait as they do during an election.
    const admits =
      this.#acceptsCommands() && (identity === SYSTEM || !this.#base.members.needsUpgrade);
    if (isQuery(request) && isLocal(request, admits)) {
      this.#sink.query(id, request, identity);
      return;
    }
    if (!admits) {
      this.#sink.reply(id, { ok: false, failure: notLeader(this.leader) });
      return;
    }
    if (!isQuery(request)) {
      const waits =
        this.#head.full && this.#waiting.add({ id, command: request, caller, identity });
      if (!waits) this.#evaluate(id, request, caller, identity);
      return;
    }
    const read = this.#confirm();
    if (typeof read !== "number") return this.#sink.reply(id, read);
    if (read === 0) return this.#sink.query(id, request, identity);
    this.#replies.addQuery(id, request, identity, read);
    this.#release();
  }

  /**
   * Reports whether commands may be evaluated now. This is allowed only if Raft is certain to
   * accept the resulting log entry.
   */
  #acceptsCommands(): boolean {
    if (!this.leading) return false;
    const { config, id } = this.#raft;
    return config.voters.includes(id) && this.#raft.refusal === undefined;
  }

  #evaluateWaiting(): void {
    if (this.#waiting.size === 0) return;
    // Run deadlines first. Otherwise the queued commands would use up the limit on
    // uncommitted bytes again and starve those calls.
    const stepsMax = stepsTaken() + FIRED_AHEAD_STEPS;
    do this.#fire();
    while (this.isFiring && stepsTaken() < stepsMax);
    while (this.#waiting.size > 0 && !this.#head.full) {
      const { id, command, caller, identity } = must(this.#waiting.take(), "a command is waiting");
      this.#request(id, command, caller, identity);
    }
  }

  #evaluate(
    id: number,
    command: Command,
    caller: CallerStamp | undefined,
    identity: Identity,
  ): void {
    const head = this.#head;
    const evaluation = head.evaluate(command, caller, this.#advance(), identity);
    const { reply, wrote, recalled, hinted } = evaluation;
    if (hinted !== undefined) this.#outputs.push({ kind: "hint", changes: hinted });
    if (command.kind === "move" && wrote) this.#deadlines = new DeadlineRunner(this.#base, head);
    if (!this.#rules.waitsForCommit) return this.#sink.reply(id, reply);
    // Even a command that wrote nothing may have read uncommitted changes. Its reply must wait
    // until those changes are committed.
    const index = head.openCount > 0 ? this.#openIndex() : this.#newest;
    if (wrote) return this.#replies.add(id, reply, index, 0, true);
    const read = this.#rules.confirmsLeadership ? this.#confirm() : 0;
    if (typeof read !== "number") {
      // For a retry, the original command may have committed or may still commit.
      const outcome = recalled === true ? "indefinite" : read.failure.outcome;
      return this.#sink.reply(id, { ok: false, failure: { ...read.failure, outcome } });
    }
    this.#replies.add(id, reply, index, read, recalled === true);
    this.#release();
  }

  /**
   * Returns undefined, because the log entry being built has no index yet. The index cannot be
   * predicted, since Raft might append a configuration entry first. Returns a predicted index only
   * when a test injects that bug.
   */
  #openIndex(): number | undefined {
    return this.#rules.indexWhenSealed ? undefined : this.#raft.log.last + 1;
  }

  /**
   * Starts a leadership check and returns its id. Returns 0 if no check is needed, or an error
   * reply if Raft refuses it.
   */
  #confirm(): number | (Reply & { readonly ok: false }) {
    if (this.#raft.leadsAlone) return 0;
    const id = ++this.#reads;
    const admitted = this.#raft.step({ kind: "read", id });
    if (admitted?.ok === false) return { ok: false, failure: admitted.failure };
    this.#handleReady(this.#raft.ready());
    return id;
  }

  #handleMemberCommand(input: Extract<ReplicaInput, { readonly kind: "order" }>): void {
    if (!this.#acceptsCommands()) {
      this.#sink.reply(input.id, { ok: false, failure: notLeader(this.leader) });
      return;
    }
    // Propose the transactions collected so far, so that they precede the membership change in the
    // log.
    if (this.#rules.sealsFirst) this.#seal(false);
    executeMemberCommand(input, {
      raft: this.#raft,
      base: this.#base,
      pending: this.#memberCommands,
      replier: this.#sink,
      propose: (meta, reply) => {
        this.#head.propose(meta);
        this.#replies.add(input.id, reply, this.#openIndex(), 0, true);
      },
    });
    this.#handleReady(this.#raft.ready());
  }

  #advance(): number {
    const { monotonicMs, wallMs } = this.#now;
    const time = loggedTime(this.#parts.time.advance(monotonicMs, wallMs));
    this.#time = Math.max(this.#base.time, time);
    return this.#time;
  }

  /**
   * Proposes the transactions collected so far, if any, as one log entry. With `flush`, a disk
   * write may start immediately.
   */
  #seal(flush = true): void {
    if (!this.open) return;
    const index = this.#raft.log.last + 1;
    const transactions = this.#head.seal(index);
    const entry: Entry = { index, term: this.#raft.term, time: this.#advance(), transactions };
    const admitted = this.#raft.step({ kind: "propose", data: this.#bytesOf(entry) });
    assert(
      admitted?.ok === true && admitted.index === index,
      "I5: Raft accepts every evaluated entry",
    );
    this.#sealed.push(entry);
    this.#newest = index;
    this.#replies.sealed(index);
    if (flush) this.#handleReady(this.#raft.ready());
  }

  /** Encodes the entry, unless the store is in memory only. */
  #bytesOf(entry: Entry): Uint8Array {
    if (!this.#parts.logged) return NO_DATA;
    this.#writer.reset();
    encodeEntry(this.#writer, entry);
    return this.#writer.take();
  }

  /** Applies the committed entries and asks Raft for more. */
  #apply(): void {
    const entries = this.#committed;
    this.#committed = [];
    for (const entry of entries) this.#applyOne(entry);
    const index = this.#base.appliedIndex;
    this.#newest = Math.max(this.#newest, index);
    this.#outputs.push({ kind: "applied", index });
    this.#notifyMembers();
    this.#release();
    this.#memberCommands.applied(index, this.#sink);
    this.#tail.applied(entries);
    this.#drive({ kind: "applied", index });
    const drop = this.#tail.trim(index);
    // Tell Raft that a snapshot exists, so that it drops the entries from memory. The snapshot file
    // is written only when a member needs it.
    if (drop !== undefined) this.#raft.step({ kind: "snapshotTaken", index: drop, dropTo: drop });
  }

  #applyOne(raw: RaftEntry): void {
    const own = this.#sealed[0];
    const isOwn = own !== undefined && own.index === raw.index && own.term === raw.term;
    if (isOwn) this.#sealed.shift();
    const entry = isOwn ? own : keyspaceEntry(raw, this.#base);
    const { monotonicMs, wallMs } = this.#now;
    // A new leader applies the old leader's last entries after the election, so the timestamps in
    // those entries are out of date. Setting the clock back to such a timestamp would delay every
    // deadline.
    const hasCounted = !isOwn && this.#roleState.role === "leader" && this.#base.time > 0;
    const time = hasCounted ? Math.max(entry.time, this.#advance()) : entry.time;
    this.#base.apply(entry, monotonicMs);
    this.#head.committed(entry.index);
    if (!isOwn && raw.kind === "data") this.#parts.time.follow(time, monotonicMs);
    if (this.#roleState.role !== "leader" || raw.index !== this.#raft.termStart) return;
    // The term's first entry is applied. Restart from the committed state, so that new commands see
    // the writes of earlier leaders.
    if (this.#rules.startsFromBase) this.#head.rollback();
    this.#deadlines = new DeadlineRunner(this.#base, this.#head, this.#deadlines);
    if (this.#rules.extendsLeases) this.#base.leases.extendAll(monotonicMs);
    const isNew = this.#base.time === 0;
    if (isNew) this.#parts.time.begin(monotonicMs, wallMs);
    this.#stepTime();
    // In a new store, choose the offset that turns revisions into fencing tokens. Do so before any
    // command is evaluated, so that the offset is in the store's first entry.
    if (isNew)
      this.#head.propose([{ kind: "tokensBegun", base: Math.floor(this.#advance() * 1_000) }]);
    this.#outputs.push({ kind: "ready" });
  }

  /**
   * Moves the store's clock forward if the whole cluster was down. The new time is the wall-clock
   * time that a majority of the voters agree on. This happens at most once after startup.
   */
  #stepTime(): void {
    if (!this.#isColdStart) return;
    const { membership } = this.#base.members;
    const agreed = this.#clocks.majorityTime(membership, this.#raft.id, this.#now);
    if (agreed === undefined && !this.#clocks.hasAllSamples(membership, this.#raft.id, this.#now))
      return;
    this.#isColdStart = false;
    this.#advance();
    if (agreed !== undefined) this.#parts.time.step(agreed);
  }

  /**
   * Logs an empty transaction, which carries the time to members that have restarted. In an idle
   * cluster, one of them would otherwise become the leader with the time of the last write.
   */
  #logTime(): void {
    if (!this.#mustLogTime || this.#isColdStart || this.#head.full) return;
    this.#mustLogTime = false;
    if (this.#advance() - this.#base.time > DISAGREEMENT_MS) this.#head.propose([]);
  }

  /** Replaces the state with the received snapshot. */
  #install(base: Base): void {
    this.#committed = [];
    this.#newest = base.appliedIndex;
    this.#tail.installed();
    this.#parts.time.follow(base.time, this.#now.monotonicMs);
    this.#replaceBase(base);
  }

  #replaceBase(base: Base): void {
    assert(base.appliedIndex === this.#raft.log.snapshot.index, "Raft has installed this snapshot");
    this.#base = base;
    this.#head = new Head(base, this.#parts.head);
    this.#deadlines = new DeadlineRunner(base, this.#head, this.#deadlines);
    // Force a membership notification. The new state has its own membership version counter, which
    // cannot be compared with the version last notified.
    this.#notifiedMembersVersion = -1;
    this.#outputs.push({ kind: "replaced", base });
    this.#notifyMembers();
  }

  #notifyMembers(): void {
    const { version } = this.#base.members;
    if (version === this.#notifiedMembersVersion) return;
    this.#notifiedMembersVersion = version;
    this.#outputs.push({ kind: "members" });
  }

  #maintain(): void {
    this.#memberCommands.settleTransfers(this.#raft, this.#sink);
    if (!this.#acceptsCommands()) return;
    this.#stepTime();
    this.#logTime();
    const { time, retention } = this.#parts;
    time.setWallOffset(
      this.#clocks.aheadMs(this.#base.members.membership, this.#raft.id, this.#now),
    );
    const parts = { base: this.#base, head: this.#head, time, retention };
    maintain(parts, this.#advance(), this.#now.monotonicMs, this.#outputs);
    const updates = memberRecordUpdates(this.#base, this.#memberInfo);
    if (updates.length > 0 && !this.#head.full) this.#head.propose(updates);
    this.#promote();
  }

  #raiseFormat(): void {
    if (!this.#acceptsCommands() || this.#head.full) return;
    this.#head.propose([{ kind: "formatRaised", format: STORE_FORMAT }]);
  }

  /** Promotes a learner that is marked for promotion and has caught up. */
  #promote(): void {
    const id = this.#base.members.metadata.toVote.find(
      (member) => !("code" in this.#raft.configAfter({ kind: "promote", member })),
    );
    if (id === undefined) return;
    this.#seal(false);
    this.#raft.step({ kind: "change", change: changeOf({ kind: "promote", id }) });
    this.#handleReady(this.#raft.ready());
  }

  #release(): void {
    this.#replies.release(this.#base.appliedIndex, this.#sink);
  }

  readonly #sink = {
    reply: (id: number, reply: Reply): void => {
      this.#outputs.push({ kind: "reply", id, reply });
    },
    query: (id: number, request: Query, identity: Identity): void => {
      this.#outputs.push({ kind: "query", id, request, identity });
    },
  };
}
