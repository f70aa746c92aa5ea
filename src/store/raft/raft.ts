/**
 * The Raft core, without I/O. `step` takes an input, and `ready` returns work for the host.
 *
 * Members may crash and restart with the contents of their stable storage. Messages may be lost,
 * duplicated, delayed or reordered. There are no Byzantine faults. Clocks affect only liveness.
 *
 * The invariants are listed in `core`, `log`, `election`, `replication`, `reads`, `membership` and
 * `snapshot`. Assertions stay on in production, and a member must stop if an assertion fails.
 *
 * The host provides storage, the network, time and the state machine. If a member loses its
 * storage, the host must not let it rejoin under its old id.
 *
 * Source: Ongaro and Ousterhout (2014), and Ongaro's dissertation (2014). Deviations:
 * - The leader writes to its disk in parallel with the followers (§10.2.1).
 * - The core itself holds back messages that depend on an unfinished write.
 * - A follower rejects a proposal and names the leader. It does not forward, because a forwarded
 *   proposal could be applied twice.
 */
import { assert } from "../../base/assert.ts";
import type { Failure } from "../../base/errors.ts";
import type { Change } from "./configuration.ts";
import { Core, type Durable } from "./core.ts";
import { acknowledge, replicate } from "./replication.ts";
import { fingerprint } from "./fingerprint.ts";
import type { Admitted, RaftInput, Ready, Role, RoleState, Write } from "./inputs.ts";
import type { RaftLog } from "./log.ts";
import { NOBODY, type Configuration, type Entry, type MemberId } from "./messages.ts";
import { resolveRaftOptions, type RaftOptions } from "./options.ts";
import type { Progress } from "./progress.ts";
import { RULES, type Rules } from "./rules.ts";
import { configAfter } from "./membership.ts";
import { transmitChunks } from "./snapshot.ts";
import { refusal, step } from "./step.ts";

/** Starts a member from its stored state. Only simulations pass `rules`, to inject a bug. */
export function startRaft(options: RaftOptions, durable: Durable, rules: Rules = RULES): Raft {
  return new Raft(new Core(resolveRaftOptions(options), durable, rules));
}

const NONE: readonly never[] = [];

/**
 * Returns `list` in a form that is safe to keep. The core reuses an empty list and appends to it
 * later, so the constant `NONE` is returned in its place.
 */
function detach<T>(list: readonly T[]): readonly T[] {
  return list.length === 0 ? NONE : list;
}

export class Raft {
  readonly #core: Core;
  #reported: RoleState = { role: "follower", term: 0, leader: NOBODY };

  constructor(core: Core) {
    this.#core = core;
  }

  get id(): MemberId {
    return this.#core.id;
  }
  get role(): Role {
    return this.#core.role;
  }
  get term(): number {
    return this.#core.term;
  }
  get vote(): MemberId {
    return this.#core.vote;
  }
  get leader(): MemberId {
    return this.#core.leader;
  }
  /** The current configuration, which may be uncommitted. */
  get config(): Configuration {
    return this.#core.log.config;
  }
  /** The member's log. Callers must not modify it. */
  get log(): RaftLog {
    return this.#core.log;
  }
  /**
   * The index of the first entry of the leader's term, or Infinity if this member is not the
   * leader.
   */
  get termStart(): number {
    return this.#core.termStart;
  }
  /**
   * Whether this member is an established leader and the only voter. If so, reads need no
   * confirmation.
   */
  get leadsAlone(): boolean {
    const core = this.#core;
    return core.role === "leader" && core.isAlone && core.log.commit >= core.termStart;
  }
  /** Whether this member has lost log entries and has not yet recovered them. */
  get isRepairing(): boolean {
    return this.#core.lost !== undefined;
  }
  /** Whether this member is receiving a snapshot that it needs, or loading one. */
  get awaitsSnapshot(): boolean {
    const { isLoading, reception, log } = this.#core;
    return isLoading || (reception?.snapshot.index ?? 0) > log.commit;
  }
  /** The id of the disk write in progress, or 0 if there is none. */
  get writing(): number {
    return this.#core.writing;
  }
  /** Whether a leadership transfer is in progress. */
  get isTransferring(): boolean {
    return this.#core.transfer !== undefined;
  }
  /**
   * The error that a proposal would get now. Undefined if this member is the leader and is not
   * transferring leadership.
   */
  get refusal(): Failure | undefined {
    return refusal(this.#core)?.failure;
  }
  /**
   * Returns the configuration that `change` would produce. Returns an error if the leader would
   * reject it.
   */
  configAfter(change: Change): Configuration | Failure {
    const config = configAfter(this.#core, change);
    return "ok" in config ? config.failure : config;
  }
  /** The leader's replication progress for each follower. Callers must not modify it. */
  get progress(): ReadonlyMap<MemberId, Progress> {
    return this.#core.progress;
  }

  /**
   * Processes an input. For a proposal, change, read or transfer, returns whether the input was
   * accepted.
   *
   * Errors, all definite: NOT_LEADER (with the leader in `details.leader`, if known), OVERLOADED,
   * CONTENTION, INVALID.
   */
  step(input: RaftInput): Admitted | undefined {
    return step(this.#core, input);
  }

  /** Returns the work that has accumulated for the host since the last call. */
  ready(): Ready {
    const core = this.#core;
    if (core.role === "leader") {
      replicate(core);
      transmitChunks(core);
    } else if (core.role === "follower" && core.leader !== NOBODY) acknowledge(core);
    const ready: Ready = {
      write: this.#write(),
      messages: detach(core.messages),
      apply: this.#apply(),
      commit: core.log.commit,
      reads: detach(core.readsDone),
      readsRefused: detach(core.readsRefused),
      chunkReads: detach(core.chunkReads),
      chunkWrites: detach(core.chunkWrites),
      roleState: this.#roleChange(),
    };
    // Avoid allocations, because `ready` runs after every input and most lists are empty.
    if (core.messages.length > 0) core.messages = [];
    if (core.readsDone.length > 0) core.readsDone = [];
    if (core.readsRefused.length > 0) core.readsRefused = [];
    if (core.chunkReads.length > 0) core.chunkReads = [];
    if (core.chunkWrites.length > 0) core.chunkWrites = [];
    return ready;
  }

  #write(): Write | undefined {
    const core = this.#core;
    const { term, vote } = core;
    const isNew = term !== core.durable.term || vote !== core.durable.vote;
    if (core.writing !== 0 || !(isNew || core.log.hasUnwritten)) return undefined;
    core.writing = ++core.tickets;
    core.sinceWrite = 0;
    core.writingState = { term, vote };
    const hardState = isNew ? core.writingState : undefined;
    return { ticket: core.writing, hardState, ...core.log.takeUnwritten() };
  }

  /**
   * Returns the next batch of committed entries, limited in size. Returns no entries until the host
   * has applied the previous batch.
   */
  #apply(): readonly Entry[] {
    const { log, applied, handedToApply, options } = this.#core;
    if (applied !== handedToApply || handedToApply >= log.commit || log.awaitsInstall) return [];
    const entries = log.slice(handedToApply + 1, log.commit, options.applyBytesMax);
    assert(entries[0]?.index === handedToApply + 1, "entries must be applied without a gap");
    this.#core.handedToApply += entries.length;
    return entries;
  }

  #roleChange(): RoleState | undefined {
    const { role, term, leader } = this.#core;
    const reported = this.#reported;
    if (reported.role === role && reported.term === term && reported.leader === leader)
      return undefined;
    this.#reported = { role, term, leader };
    return this.#reported;
  }

  /** Returns an independent copy, for the model checker. */
  copy(): Raft {
    const copied = new Raft(this.#core.copy());
    copied.#reported = this.#reported;
    return copied;
  }

  /** Returns a string that is equal for equivalent states, for the model checker. */
  fingerprint(): string {
    return fingerprint(this.#core);
  }

  /** Throws `AssertionFailure` if an invariant is broken. Simulations call it after every step. */
  invariants(): void {
    const { log, term, durable, role, leader, applied, progress, verified } = this.#core;
    log.invariants();
    assert(log.end.term <= term, "no entry may have a term above the current term");
    assert(durable.term <= term, "the durable term must not exceed the current term");
    assert(applied <= log.commit, "only committed entries may be applied");
    assert(role === "leader" || progress.size === 0, "only a leader tracks follower progress");
    assert(
      role === "leader" || verified <= log.last,
      "the verified index must not exceed the last index",
    );
    if (role === "leader") assert(leader === this.id, "a leader must record itself as the leader");
    for (const each of progress.values()) assert(each.match < each.next, "match < next");
  }
}
