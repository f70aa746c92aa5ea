/**
 * The randomized cluster simulation. It runs real drivers in simulated time and injects seeded
 * faults. The clients check the results that they get.
 *
 * Each seed enables some of these faults:
 * - Network: dropped, duplicated and reordered messages, and one-way partitions.
 * - Nodes: power cuts (also during a write), kills and pauses.
 * - Disks: slow writes, errors and corruption.
 * - Clocks: drift, jumps and coarse timers.
 * - Cluster: membership changes and leadership transfers.
 *
 * Then the faults end. Some runs add a liveness phase in which only a minority has faults
 * (`liveness-phase.ts`). The run ends with `final-checks.ts`.
 *
 * Two rules are checked throughout. A member must never stop with BUG or reject intact data. A
 * leader whose disk is much slower than the others must step down.
 *
 * Sources: TigerBeetle for the two phases, and Groce's swarm testing (ISSTA 2012) for disabling
 * faults at random.
 */
import { assert, AssertionFailure } from "../../../src/base/assert.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import { procedureSet, type Procedure } from "../../../src/contract/procedure.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import type { PeerAddress } from "../../../src/store/driver/peers.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import type { MemberCommand } from "../../../src/store/replica/members.ts";
import { RetryingClient, Facts, type ClientWorld } from "./retrying-client.ts";
import { count, runWriteWorkload } from "./write-workload.ts";
import { FaultInjector } from "./fault-injector.ts";
import { drawClusterFaults, type ClusterFaults } from "./faults.ts";
import { callKeyspace, readKeyspace } from "./keyspace-client.ts";
import { SimNetwork } from "./network.ts";
import { ELECTION_MS, Node, recordOf, type NodeOptions } from "./node.ts";
import { LivenessPhase } from "./liveness-phase.ts";
import { runLockWorkload, type Resource } from "./lock-workload.ts";
import { CLIENT_RULES, type Injection } from "./injection.ts";
import { checkHistory, checkDurability, checkSameMembers, checkSameState } from "./final-checks.ts";
import { Recording } from "./recording.ts";
import { Scheduler } from "./scheduler.ts";
import { watchKeyspace } from "./watcher.ts";

const procedures = procedureSet([count as Procedure<never, unknown>, ...allProcedures]);
/** How often the simulation decides whether to inject a fault. */
const TICK_MS = 10;
/** The simulated duration of the fault phase. */
const DISTURBED_MS = 2_000;
/** A healed cluster must acknowledge a write within ten election timeouts. */
export const HEALED_MS: number = 10 * ELECTION_MS;
/**
 * A promoted learner must have every entry that was committed at least this long ago. Each of its
 * last two rounds may also take three of the leader's writes.
 */
const CAUGHT_UP_MS: number = 3 * ELECTION_MS;
/** Extra time for a member to notice that its disk has stalled. */
const STALL_SLACK_MS = 100;
/**
 * The time limit for all members to catch up after the faults end. A member may need two snapshots,
 * and with chunks of 200 bytes each can take 20 s.
 */
const SETTLED_MS = 90_000;

export interface RunOptions {
  readonly seed: number;
  readonly members?: number | undefined;
  readonly faults?: Partial<ClusterFaults> | undefined;
  /** The number of clients. Random by default. */
  readonly clients?: number | undefined;
  readonly shape?: Partial<Shape> | undefined;
  /** The clients' timeout and the maximum reply delay. Random by default. */
  readonly timing?: Pick<ClientWorld, "timeoutMs" | "replyDelayMs"> | undefined;
  /** The bug to inject into all members or all clients. */
  readonly injection?: Injection | undefined;
}

/** The settings that control snapshot frequency, snapshot transfer and elections. */
export type Shape = Pick<
  NodeOptions,
  "quotaBytes" | "raft" | "tailBytes" | "chunkBytes" | "snapshotLogBytes" | "electionMs"
>;

export interface RunReport {
  readonly acknowledged: number;
  readonly counted: number;
  readonly terms: number;
  readonly crashes: number;
  readonly kills: number;
  readonly cuts: number;
  readonly changes: number;
  readonly transfers: number;
  readonly corruptions: number;
  readonly failures: readonly string[];
  readonly events: number;
  /** The number of events in the recorded history. */
  readonly recorded: number;
  /** The number of items that the history checkers examined, by kind. */
  readonly checked: Readonly<Record<string, number>>;
  readonly healedMs: number;
  /** The checksum of the final state. The same seed gives the same checksum. */
  readonly state: number;
}

/** Runs the simulation for one seed. Throws if a check fails. */
export async function runCluster(options: RunOptions): Promise<RunReport> {
  const run = new ClusterRun(options);
  await run.disturb();
  await run.heal();
  return run.end();
}

export class ClusterRun {
  readonly random: Prng;
  readonly scheduler: Scheduler = new Scheduler();
  readonly network: SimNetwork;
  readonly nodes: Node[] = [];
  readonly world: ClientWorld;
  readonly #options: RunOptions;
  readonly #faults: ClusterFaults;
  readonly #clients: { readonly client: RetryingClient; isDone: boolean }[] = [];
  readonly #resources = new Map<string, Resource>();
  readonly #failed: unknown[] = [];
  readonly #failures: string[] = [];
  readonly #shape: Shape;
  readonly #injector: FaultInjector;
  /** Samples of the leader's commit index over time. */
  readonly #commits: { readonly atMs: number; readonly index: number }[] = [];
  #healedMs = 0;

  constructor(options: RunOptions) {
    const random = prng(options.seed);
    this.#options = options;
    this.random = random;
    this.network = new SimNetwork(this.scheduler, random);
    this.scheduler.grainMs = random.pick([0, 0, 0, 25]);
    this.#faults = { ...drawClusterFaults(random), ...options.faults };
    this.#injector = new FaultInjector(this, this.#faults, random);
    this.world = {
      scheduler: this.scheduler,
      nodes: this.nodes,
      facts: new Facts(),
      recording: new Recording(this.scheduler),
      rules: { ...CLIENT_RULES, ...options.injection?.clients },
      timeoutMs: random.pick([60, 150, 700, 2_500]),
      replyDelayMs: random.pick([1, 1, 10, 500]),
      valueBytes: random.pick([400, 400, 4_000]),
      ...options.timing,
    };
    const size = options.members ?? random.pick([1, 2, 3, 3, 3, 4, 5]);
    this.#shape = {
      tailBytes: random.pick([1, 4_000, 1 << 20]),
      chunkBytes: random.pick([200, 5_000, 256 << 10]),
      snapshotLogBytes: random.pick([8 << 10, 32 << 10, 128 << 10, 1 << 20]),
      electionMs: random.pick([60, 120, ELECTION_MS]),
      ...options.shape,
    };
    const initial = Array.from({ length: size }, (_, at) => addressOf(at + 1));
    for (const { id } of initial) this.add(id, initial);
    for (const node of this.nodes) {
      if (options.clients === undefined) node.disk.slowMs = random.pick([0, 0, 0, 4, 15]);
      node.start();
    }
    const { loss, repeat, delayMs } = this.#faults;
    Object.assign(this.network.faults, { loss, repeat, delayMs });
    this.addClients(options.clients ?? random.pick([1, 2, 4]));
    if (options.clients === undefined) this.#addRecorded();
  }

  addClients(count: number): void {
    for (let left = count; left > 0; left--) this.#add(runWriteWorkload);
  }

  /**
   * Adds the clients whose history is checked. The mix is random, so that runs stress different
   * features.
   */
  #addRecorded(): void {
    const { random } = this;
    this.#add(readKeyspace);
    for (let left = random.pick([1, 2, 3]); left > 0; left--) this.#add(callKeyspace);
    for (let left = random.pick([0, 1, 3]); left > 0; left--) this.#add(watchKeyspace);
    for (let left = random.pick([0, 2, 3]); left > 0; left--)
      this.#add((client) => runLockWorkload(client, this.#resources));
  }

  #add(works: (client: RetryingClient) => Promise<void>): void {
    const client = new RetryingClient(
      this.#clients.length + 1,
      this.world,
      prng(this.random.u32()),
    );
    const entry = { client, isDone: false };
    this.#clients.push(entry);
    works(client).then(
      () => {
        entry.isDone = true;
      },
      (error: unknown) => this.#failed.push(error),
    );
  }

  /** Adds a stopped node. Without `initial`, the node will join the existing cluster. */
  add(id: number, initial?: readonly PeerAddress[], clusterId?: bigint): Node {
    const { scheduler, network, random } = this;
    const shape = { ...this.#shape, clusterId, injection: this.#options.injection };
    const node = new Node({ scheduler, network, random, id, initial, procedures, ...shape });
    node.rate = 1 + (random.below(2 * this.#faults.drift + 1) - this.#faults.drift) / 100;
    this.nodes.push(node);
    return node;
  }

  async disturb(): Promise<void> {
    const until = this.scheduler.nowMs + DISTURBED_MS;
    while (this.scheduler.nowMs < until) {
      await this.pass(TICK_MS);
      this.#injector.tick();
    }
  }

  /** Advances simulated time by `ms`. Throws if a client or member has failed a check. */
  async pass(ms: number): Promise<void> {
    const index = this.leader()?.driver?.status().commitIndex;
    if (index !== undefined) this.#commits.push({ atMs: this.scheduler.nowMs, index });
    await this.scheduler.run(this.scheduler.nowMs + ms);
    if (this.#failed.length > 0) throw this.#failed[0];
    for (const { failure, corruption, refusedToStart, id } of this.nodes) {
      assert(failure?.startsWith("BUG") !== true, `member ${id} stopped: ${failure}`);
      const isFound = refusedToStart && corruption === undefined;
      assert(
        !isFound,
        `member ${id} refuses to start although its data should be recoverable: ${failure}`,
      );
    }
    this.#checkStalls();
  }

  /** Checks that no member stays leader while its disk is stalled and the other voters' are not. */
  #checkStalls(): void {
    const stalledMs = 3 * this.#shape.electionMs + STALL_SLACK_MS;
    for (const node of this.nodes) {
      const writesMs = node.pendingWriteMs();
      if (writesMs < stalledMs || !node.isLeading) continue;
      const others = this.others(node).filter(({ id }) => node.raft?.config.voters.includes(id));
      const othersMs = Math.max(...others.map(({ longestWriteMs }) => longestWriteMs));
      assert(
        others.length === 0 || writesMs < stalledMs + 4 * othersMs,
        `member ${node.id} is still the leader after a disk stall of ${writesMs} ms`,
      );
    }
  }

  others(node: Node): readonly Node[] {
    return this.nodes.filter((each) => each !== node);
  }

  /** Moves the errors of failed nodes into the report. */
  collectErrors(): void {
    for (const node of this.nodes) {
      if (node.failure !== undefined) this.#failures.push(`${node.id}: ${node.failure}`);
      node.failure = undefined;
    }
  }

  /** Returns the leader with the highest term, ignoring paused nodes. */
  leader(): Node | undefined {
    return this.nodes
      .filter(({ isLeading, incarnation }) => isLeading && incarnation?.isPaused === false)
      .sort((a, b) => (b.driver?.memberState().term ?? 0) - (a.driver?.memberState().term ?? 0))[0];
  }

  submitCommand(command: MemberCommand): void {
    const leader = this.leader();
    const has = this.#logOf(command);
    const beforeMs = this.scheduler.nowMs - CAUGHT_UP_MS - 6 * (leader?.longestWriteMs ?? 0);
    const due = this.#commits.findLast(({ atMs }) => atMs <= beforeMs)?.index ?? 0;
    const onReply = (reply: Reply): void => {
      if (!reply.ok || command.kind === "transfer") return;
      this.#injector.counts.changes++;
      if (has >= due || command.kind !== "promote") return;
      this.#failed.push(
        new AssertionFailure(
          `member ${command.id} was promoted with ${has} entries, but ${due} were already committed`,
        ),
      );
    };
    leader?.driver?.submitMemberCommand(command, onReply, SYSTEM);
  }

  /**
   * Returns the last log index of the member that the command promotes, or `Infinity` if that is
   * unknown.
   */
  #logOf(command: MemberCommand): number {
    const node = command.kind === "promote" && this.nodes.find(({ id }) => id === command.id);
    if (node === false || node?.raft === undefined || node.raft.isRepairing) return Infinity;
    return node.raft.log.last;
  }

  /** Ends all faults and checks that the cluster soon acknowledges a new write. */
  async heal(): Promise<void> {
    Object.assign(this.network.faults, { loss: 0, repeat: 0, delayMs: this.random.pick([1, 8]) });
    this.network.cut.clear();
    let leftMs = 0;
    for (const { disk, incarnation } of this.nodes) {
      disk.slowMs = 0;
      disk.failAfter = undefined;
      disk.inWrite = undefined;
      const { pausedUntil = 0, deafUntil = 0 } = incarnation ?? {};
      leftMs = Math.max(leftMs, Math.max(pausedUntil, deafUntil) - this.scheduler.nowMs);
    }
    // Wait for the remaining pauses to end.
    await this.pass(leftMs);
    this.#healedMs = await this.waitForWrite("healing", () => this.#restartNodes());
    if (this.#options.clients !== undefined || this.random.chance(1, 2)) return;
    await new LivenessPhase(this, this.random).run();
  }

  #restartNodes(): void {
    this.collectErrors();
    for (const node of this.nodes)
      if (node.incarnation === undefined && !node.isRetired) node.start();
    if (this.#faults.corruption > 0) this.#injector.replaceCorrupt();
  }

  /**
   * Advances time until a new write is acknowledged, and calls `each` on every tick. Returns the
   * elapsed time in ms.
   */
  async waitForWrite(after: string, each: () => void): Promise<number> {
    const began = this.scheduler.nowMs;
    let acknowledged = false;
    while (!acknowledged) {
      each();
      this.leader()?.driver?.submit(
        { kind: "put", key: utf8("healed"), value: utf8("x") },
        undefined,
        (reply) => {
          acknowledged ||= reply.ok;
        },
        SYSTEM,
      );
      await this.pass(TICK_MS);
      const tookMs = this.scheduler.nowMs - began;
      assert(
        tookMs <= HEALED_MS,
        `no write was acknowledged within ${tookMs} ms after ${after}: ${this.describe()}`,
      );
    }
    return this.scheduler.nowMs - began;
  }

  /** Stops the clients, waits for the members to converge and runs the final checks. */
  async end(): Promise<RunReport> {
    for (const { client } of this.#clients) client.isStopped = true;
    const until = this.scheduler.nowMs + SETTLED_MS;
    while (!this.#clients.every(({ isDone }) => isDone) || !this.hasConverged()) {
      await this.pass(TICK_MS);
      this.#restartNodes();
      assert(this.scheduler.nowMs < until, `the members did not converge: ${this.describe()}`);
    }
    const leader = this.leader()?.driver;
    assert(leader !== undefined, "there is a leader");
    const { facts, recording } = this.world;
    await checkDurability((request) => this.send(leader, request), facts);
    const state = await this.checkSameState();
    checkSameMembers(this.members());
    const checked = checkHistory(recording, this.#faults.drift);
    return {
      acknowledged: facts.acknowledged,
      counted: facts.counted,
      terms: leader.memberState().term,
      ...this.#injector.counts,
      failures: this.#failures,
      events: this.scheduler.events,
      recorded: recording.events.length,
      checked,
      healedMs: this.#healedMs,
      state,
    };
  }

  /** Returns the nodes in the leader's current configuration. */
  members(): readonly Node[] {
    const ids = new Set(
      this.leader()
        ?.driver?.members()
        .map(({ id }) => id),
    );
    return this.nodes.filter(({ id }) => ids.has(id));
  }

  /** Reports whether all members have the same commit index. */
  hasConverged(): boolean {
    const members = this.members();
    const applied = members.map(({ driver }) =>
      driver?.memberState().awaitsSnapshot === false ? driver.status().commitIndex : undefined,
    );
    return (
      members.length > 0 && applied.every((index) => index !== undefined && index === applied[0])
    );
  }

  /** Sends a request to one member and advances time until the reply arrives. */
  async send(driver: Driver, request: Request): Promise<Reply> {
    let reply: Reply | undefined;
    driver.submit(request, undefined, (given) => (reply = given), SYSTEM);
    for (let waited = 0; reply === undefined; waited++) {
      await this.pass(1);
      assert(waited < 5_000, `${request.kind} got no reply`);
    }
    return reply;
  }

  /** Checks that the members have identical snapshots, and returns the checksum. */
  checkSameState(): Promise<number> {
    return checkSameState(this.members());
  }

  describe(): string {
    return this.nodes
      .map((node) => {
        const { id, driver, failure, incarnation } = node;
        if (driver === undefined)
          return `${id}: ${incarnation === undefined ? "down" : "opening"} ${failure ?? ""}`;
        const { role, term, leader } = driver.memberState();
        return `${id}: ${role} t${term} leader ${leader} applied ${driver.status().commitIndex}`;
      })
      .join("; ");
  }
}

function addressOf(id: number): PeerAddress {
  return { ...recordOf(id), learner: false };
}
