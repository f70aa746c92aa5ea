/**
 * Simulates a Raft cluster with virtual time and seeded faults.
 *
 * Each seed enables some of these faults:
 * - Messages are lost, duplicated or reordered.
 * - Links fail in one direction, or drop only messages with entries.
 * - Members are partitioned, pause, have slow disks, or crash and lose unflushed writes.
 * - Membership changes, transfers and snapshots happen at random times.
 * - Leaders fail soon after their election.
 *
 * `TargetedFaults` use a separate random generator. After the faults end, every member must apply a
 * new entry within ten election timeouts.
 *
 * Sources: the two phases come from TigerBeetle. Disabling faults at random is Groce's swarm
 * testing (ISSTA 2012).
 */
import { toArray, type Bytes } from "../../../src/base/bytes.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { membersOf, type Change } from "../../../src/store/raft/configuration.ts";
import type { Configuration } from "../../../src/store/raft/messages.ts";
import { RULES, type Rules } from "../../../src/store/raft/rules.ts";
import {
  drawFaults,
  drawTargetedFaults,
  NO_TARGETED_FAULTS,
  type Faults,
  type TargetedFaults,
} from "./faults.ts";
import { Safety, Violation } from "./safety.ts";
import { emptyDisk, SimMember } from "./sim-member.ts";
import { SimWire } from "./sim-network.ts";

/**
 * The number of moments (simulation steps) per tick. This lets messages and flushes happen between
 * ticks.
 */
const TICK = 4;
const SPARES = 4;
const TARGETED_SEED = 0x1a7e;
/**
 * The upper bound on how many log entries a regular snapshot keeps. The actual number is random.
 * This bound applies only to runs with extra snapshots.
 */
const LONG_LOG_ENTRIES = 60;
/**
 * When the simulation makes a new leader fail, the failure comes within this many ticks of the
 * election.
 */
const LEADER_FAILURE_TICKS = 4;

export interface SimOptions {
  readonly seed: number;
  readonly rules?: Rules | undefined;
  readonly members?: number | undefined;
  /** The duration of the fault phase, in ticks. Default 200. */
  readonly ticks?: number | undefined;
  /** Overrides the fault rates chosen from the seed. */
  readonly faults?: Partial<Faults> | undefined;
  readonly targeted?: TargetedFaults | undefined;
}

/** The statistics of one run. */
export interface SimReport {
  readonly committed: number;
  readonly elections: number;
  readonly reads: number;
  readonly crashes: number;
  readonly cuts: number;
  readonly changes: number;
  readonly transfers: number;
  readonly installs: number;
  readonly events: number;
  /** Ticks from the end of the faults until every member had applied a new proposal. */
  readonly healedTicks: number;
}

/** Runs one seed. Throws `Violation` or `AssertionFailure` if a check fails. */
export function simulate(options: SimOptions): SimReport {
  const run = new Run(options);
  run.disturb((options.ticks ?? 200) * TICK);
  const healedTicks = run.heal();
  return { ...run.report(), healedTicks };
}

/** A member and its scheduling state in the simulation. */
interface SimNode {
  readonly member: SimMember;
  /** The offset of this member's clock ticks, in simulation steps. */
  readonly phase: number;
  /**
   * The simulation step at which the pending disk write completes. `flushTicket` identifies that
   * write.
   */
  flushAt: number;
  flushTicket: number;
  /** The number of ticks missed during a pause. */
  missed: number;
  pausedUntil: number;
  /** Whether this member takes frequent snapshots. */
  readonly isEager: boolean;
  /** The last term in which this member was the leader. */
  led: number;
  /** The simulation step at which this member will fail, if it is still the leader. */
  failsAt: number;
}

interface Disturbance {
  /** How often the fault occurs per 10,000 simulation steps. */
  readonly rate: number;
  readonly act: (member: SimMember) => void;
}

class Run {
  readonly #random: Prng;
  readonly #nodes: SimNode[] = [];
  readonly #members: SimMember[] = [];
  #disturbances: readonly Disturbance[] = [];
  readonly #safety = new Safety();
  readonly #wire: SimWire;
  readonly #electionTicks: number;
  #faults: Faults;
  #targeted: TargetedFaults;
  /** A separate random generator for the faults aimed at new leaders and snapshot transfers. */
  readonly #targetedRandom: Prng;
  #now = 0;
  #values = 0;
  #readIds = 0;
  readonly #counts = { reads: 0, crashes: 0, cuts: 0, changes: 0, transfers: 0, installs: 0 };
  #events = 0;

  constructor(options: SimOptions) {
    const random = prng(options.seed);
    this.#random = random;
    this.#faults = { ...drawFaults(random), ...options.faults };
    this.#targetedRandom = prng(options.seed + TARGETED_SEED);
    this.#targeted = options.targeted ?? drawTargetedFaults(this.#targetedRandom);
    this.#wire = new SimWire(random, this.#targetedRandom, this.#faults, this.#targeted);
    this.#electionTicks = random.pick([3, 5, 10]);
    const count = options.members ?? random.pick([1, 3, 3, 4, 5]);
    const voters = Array.from({ length: count }, (_, at) => at + 1);
    for (let id = 1; id <= count + SPARES; id++) {
      const setting = {
        id,
        random: (bound: number): number => random.below(bound),
        electionTicks: this.#electionTicks,
        // The limits are small enough to be reached, but large enough for followers to catch up
        // before the recovery deadline.
        appendBytesMax: random.pick([1, 200, 1 << 20]),
        inflightMessagesMax: random.pick([4, 8, 256]),
        inflightBytesMax: random.pick([200, 1 << 20]),
        unwrittenBytesMax: random.pick([200, 1 << 20]),
        chunkBytes: random.pick([60, 400]),
        slowChunks: true,
        rules: options.rules ?? RULES,
      };
      const member = new SimMember(setting, emptyDisk(id <= count ? voters : []));
      member.observer = this.#safety;
      this.#members.push(member);
      const phase = random.below(TICK);
      const times = { flushAt: 0, missed: 0, pausedUntil: 0, failsAt: Infinity };
      const isEager = this.#targetedRandom.chance(1, 2);
      this.#nodes.push({ member, phase, isEager, flushTicket: 0, led: 0, ...times });
    }
    this.#disturbances = this.#plan();
  }

  disturb(moments: number): void {
    for (let at = 0; at < moments; at++) {
      this.#disturbNow();
      this.#moment();
    }
  }

  /** Ends all faults. Returns the number of ticks until every member has applied a new proposal. */
  heal(): number {
    this.#faults = { ...this.#faults, flush: 1 };
    this.#targeted = NO_TARGETED_FAULTS;
    this.#wire.heal();
    for (const node of this.#nodes) Object.assign(node, { pausedUntil: 0, failsAt: Infinity });
    for (const member of this.#members) if (!member.isUp) member.restart();
    const limit = 10 * this.#electionTicks;
    let value: string | undefined;
    for (let tick = 0; tick < limit; tick++) {
      const leader = this.#leader();
      // Propose again after every election timeout, because a leader change may lose the earlier
      // proposal.
      if (leader !== undefined && (value === undefined || tick % this.#electionTicks === 0)) {
        const next = `healed${tick}`;
        if (this.#propose(leader, next)) value ??= next;
        if (leader.raft.role === "leader") this.#read(leader);
      }
      for (let at = 0; at < TICK; at++) this.#moment();
      if (this.#hasConverged()) return tick;
    }
    throw new Violation(
      `liveness: no agreement within ${limit} ticks of healing: ${this.#describeMembers()}`,
    );
  }

  report(): Omit<SimReport, "healedTicks"> {
    const { last: committed, elections } = this.#safety;
    return { committed, elections, ...this.#counts, events: this.#events };
  }

  /** Returns the leader with the highest term. */
  #leader(): SimMember | undefined {
    return this.#members
      .filter((member) => member.isUp && member.raft.role === "leader")
      .sort((a, b) => b.raft.term - a.raft.term)[0];
  }

  #config(): Configuration | undefined {
    return this.#leader()?.raft.config;
  }

  /**
   * Reports whether all members have the same state, including an entry proposed after the faults
   * ended.
   */
  #hasConverged(): boolean {
    const config = this.#config();
    if (config === undefined) return false;
    const states = this.#members
      .filter(({ id }) => membersOf(config).includes(id))
      .map(({ state }) => state);
    return states.every((state) => state === states[0] && state.includes("healed"));
  }

  #describeMembers(): string {
    return this.#members
      .map(({ raft: { id, role, term, log }, isUp }) => {
        const config = JSON.stringify(log.config);
        return `${id}:${isUp ? role : "down"} t${term} ${log.first}..${log.last} c${log.commit} ${config}`;
      })
      .join(" ; ");
  }

  #propose(member: SimMember, value: string): boolean {
    this.#resume(this.#nodes[member.id - 1] as SimNode);
    return member.step({ kind: "propose", data: toArray(value as Bytes) })?.ok === true;
  }

  #read(member: SimMember): void {
    this.#resume(this.#nodes[member.id - 1] as SimNode);
    const id = ++this.#readIds;
    this.#safety.readBegan(id);
    if (member.step({ kind: "read", id })?.ok === true) this.#counts.reads++;
  }

  #plan(): readonly Disturbance[] {
    const faults = this.#faults;
    const below = (bound: number): number => this.#random.below(bound);
    return [
      {
        rate: 1_500,
        act: (member) => this.#propose(this.#anyLeader() ?? member, `v${++this.#values}`),
      },
      { rate: 1_000, act: (member) => this.#read(this.#anyLeader() ?? member) },
      { rate: 600, act: () => this.#members.find((each) => !each.isUp)?.restart() },
      { rate: faults.cut, act: () => this.#cutLinks() },
      { rate: faults.crash, act: (member) => this.#crash(member) },
      {
        rate: faults.pause,
        act: ({ id }) => {
          (this.#nodes[id - 1] as SimNode).pausedUntil = this.#now + below(40 * TICK);
        },
      },
      {
        rate: faults.connectionLost,
        act: (member) =>
          member.step({ kind: "connectionLost", member: this.#random.pick(this.#members).id }),
      },
      { rate: faults.campaign, act: (member) => member.step({ kind: "campaign" }) },
      { rate: faults.change, act: () => this.#change(this.#anyLeader()) },
      {
        rate: faults.transfer,
        act: ({ id }) => {
          const admitted = this.#anyLeader()?.step({ kind: "transfer", to: id });
          if (admitted?.ok === true) this.#counts.transfers++;
        },
      },
      {
        rate: faults.snapshot,
        act: (member) => this.#snapshot(member),
      },
    ];
  }

  #disturbNow(): void {
    this.#wire.restoreLinksIfDue(this.#now);
    if (this.#targetedRandom.chance(this.#targeted.snapshots, 10_000)) this.#snapshotEagerly();
    let drawn = this.#random.below(10_000);
    for (const { rate, act } of this.#disturbances) {
      drawn -= rate;
      if (drawn >= 0) continue;
      const node = this.#victim();
      if (node.pausedUntil > this.#now) return;
      this.#resume(node);
      act(node.member);
      return;
    }
  }

  /** Picks a member for a fault. Leaders are favoured, because their failures expose more bugs. */
  #victim(): SimNode {
    const leader = this.#random.chance(1, 3) ? this.#anyLeader() : undefined;
    return leader === undefined
      ? this.#random.pick(this.#nodes)
      : (this.#nodes[leader.id - 1] as SimNode);
  }

  /** Picks a running member that believes it is the leader. It may be a stale leader. */
  #anyLeader(): SimMember | undefined {
    const leaders = this.#nodes.filter(
      ({ member, pausedUntil }) =>
        member.isUp && pausedUntil <= this.#now && member.raft.role === "leader",
    );
    return leaders.length === 0 ? undefined : this.#random.pick(leaders).member;
  }

  #snapshot(member: SimMember): void {
    const keeps = this.#targeted.snapshots > 0 ? LONG_LOG_ENTRIES : 4;
    if (member.isUp) member.snapshot(this.#random.below(keeps));
  }

  /**
   * Picks a random member. If it has `isEager` set, it takes a snapshot and discards all log
   * entries that the snapshot covers.
   */
  #snapshotEagerly(): void {
    const node = this.#targetedRandom.pick(this.#nodes);
    if (!node.isEager || node.pausedUntil > this.#now || !node.member.isUp) return;
    this.#resume(node);
    node.member.snapshot(0);
  }

  #crash(member: SimMember): void {
    if (!member.isUp) return;
    member.crash(this.#random.below(4));
    this.#counts.crashes++;
  }

  /**
   * Isolates a group from the rest: either about half of the members, or a leader and a few others.
   */
  #cutLinks(): void {
    this.#partition(this.#random.chance(1, 2) ? this.#anyLeader() : undefined);
  }

  #partition(leader: SimMember | undefined): void {
    const random = this.#random;
    const outOf = leader === undefined ? 2 : 4;
    const aside = new Set(
      this.#members
        .filter((member) => member === leader || random.chance(1, outOf))
        .map(({ id }) => id),
    );
    const isOneWay = random.chance(1, 2);
    for (const { id: from } of this.#members) {
      for (const { id: to } of this.#members) {
        const isCut = isOneWay
          ? aside.has(from) && !aside.has(to)
          : aside.has(from) !== aside.has(to);
        if (isCut) this.#wire.cut(from, to);
      }
    }
    // Half of the time, notify the members, as a connection reset would.
    const isNotified = random.chance(1, 2);
    for (const { member, pausedUntil } of isNotified ? this.#nodes : []) {
      if (pausedUntil > this.#now) continue;
      for (const { id } of this.#members)
        if (this.#wire.isCut(id, member.id)) member.step({ kind: "connectionLost", member: id });
    }
    this.#wire.cutUntil(this.#now + random.below(60 * TICK));
    this.#counts.cuts++;
  }

  #change(leader: SimMember | undefined): void {
    if (leader === undefined) return;
    const random = this.#random;
    const { config } = leader.raft;
    const changes: Change[] = [];
    const spare = this.#members.find(
      ({ id }) => !membersOf(config).includes(id) && this.#isFresh(id),
    );
    const wanted = random.below(4);
    const learner = random.chance(1, 8) ? undefined : config.learners[0];
    if (learner !== undefined) changes.push({ kind: "promote", member: learner });
    if ((learner === undefined || wanted === 0) && spare !== undefined)
      changes.push({ kind: "addLearner", member: spare.id });
    if (config.voters.length > 2 && wanted > 1)
      changes.push({ kind: "remove", member: random.pick(config.voters) });
    if (changes.length === 0) return;
    const change = random.pick(changes);
    if (leader.step({ kind: "change", change })?.ok === true) this.#counts.changes++;
  }

  /** Reports whether `id` has never been a member. Ids must not be reused. */
  #isFresh(id: number): boolean {
    const found = this.#members.find((member) => member.id === id);
    return found !== undefined && found.raft.log.last === 0;
  }

  #moment(): void {
    this.#now++;
    for (const message of this.#wire.take(this.#now)) {
      const node = this.#nodes[message.to - 1];
      if (node === undefined || !node.member.isUp || node.pausedUntil > this.#now) continue;
      this.#events++;
      this.#resume(node);
      node.member.step({ kind: "message", message });
      this.#collectOutput(node);
    }
    for (const node of this.#nodes) {
      const { member } = node;
      const isTick = this.#now % TICK === node.phase;
      if (node.pausedUntil > this.#now) {
        if (isTick) node.missed++;
        continue;
      }
      if (!member.isUp) continue;
      this.#resume(node);
      if (this.#random.below(this.#targeted.chunk || this.#faults.flush) === 0)
        member.flushChunks();
      if (member.pending?.ticket === node.flushTicket && node.flushAt <= this.#now) {
        if (member.pending.install !== undefined) this.#counts.installs++;
        this.#events++;
        member.flush();
      }
      if (isTick) {
        this.#events++;
        member.step({ kind: "tick", count: 1 });
      }
      this.#collectOutput(node);
    }
  }

  /**
   * Delivers the clock ticks that a member missed during a pause. Raft must receive them before any
   * other input.
   */
  #resume(node: SimNode): void {
    if (node.missed === 0) return;
    const count = node.missed;
    node.missed = 0;
    node.member.step({ kind: "tick", count });
  }

  /**
   * Injects the faults aimed at a new leader: dropped entries, an immediate membership change and
   * an early failure.
   */
  #targetNewLeader(node: SimNode): void {
    const { member } = node;
    const { role, term } = member.raft;
    if (role !== "leader") return;
    if (node.led < term) {
      node.led = term;
      const fails = this.#targetedRandom.chance(this.#targeted.leaderFailure, 100);
      node.failsAt = fails
        ? this.#now + this.#targetedRandom.below(LEADER_FAILURE_TICKS * TICK)
        : Infinity;
      const others = this.#members.map(({ id }) => id);
      this.#wire.chooseDroppingLinks(member.id, others);
      if (this.#targetedRandom.chance(this.#targeted.earlyChange, 100)) this.#change(member);
    }
    if (node.failsAt > this.#now) return;
    node.failsAt = Infinity;
    this.#failLeader(member);
  }

  #failLeader(leader: SimMember): void {
    const dice = this.#targetedRandom.below(4);
    if (dice < 2) return this.#partition(leader);
    this.#crash(leader);
    // Simulate a partial power failure that also crashes other members.
    for (const { member, pausedUntil } of dice === 3 ? this.#nodes : [])
      if (pausedUntil <= this.#now && this.#targetedRandom.chance(1, 2)) this.#crash(member);
  }

  /** Sends the member's outgoing messages and schedules its next flush. */
  #collectOutput(node: SimNode): void {
    const random = this.#random;
    const { member } = node;
    this.#targetNewLeader(node);
    if (member.pending !== undefined && member.pending.ticket !== node.flushTicket) {
      node.flushTicket = member.pending.ticket;
      node.flushAt = this.#now + random.below(this.#faults.flush);
    }
    if (member.out.length > 0) {
      for (const message of member.out) this.#wire.send(message, this.#now);
      member.out = [];
    }
    member.reads = [];
    member.refusedReads = [];
  }
}
