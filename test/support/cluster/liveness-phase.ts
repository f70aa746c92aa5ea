/**
 * The liveness phase of a cluster simulation. A majority of the voters stays healthy. The other
 * nodes, including removed members, suffer partitions, crashes, pauses and disk stalls.
 *
 * Invariants:
 * - I1 The majority acknowledges a write within ten election timeouts.
 * - I2 After that, the faulty nodes cannot depose the majority's leader.
 *
 * Sources: the liveness phase of TigerBeetle's simulator, and Cloudflare's outage from a partial
 * partition (November 2020).
 */
import { assert } from "../../../src/base/assert.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { ELECTION_MS, type Node } from "./node.ts";
import type { ClusterRun } from "./run.ts";

const WATCHED_MS: number = 4 * ELECTION_MS;
/**
 * The simulation picks the healthy majority from members that are at most this many log entries
 * behind the leader.
 */
const NEAR_ENTRIES = 20;
/** The latency of a stalled disk. */
const STALL_MS = 1e7;

export class LivenessPhase {
  readonly #run: ClusterRun;
  readonly #random: Prng;
  #others: readonly Node[] = [];
  #core: readonly Node[] = [];
  /** The nodes that keep their initial partition and get no further faults. */
  readonly #static = new Set<Node>();
  /** The nodes whose disks are stalled. */
  readonly #stalled = new Set<Node>();

  constructor(run: ClusterRun, random: Prng) {
    this.#run = run;
    this.#random = random;
  }

  async run(): Promise<void> {
    const run = this.#run;
    this.#choose();
    if (this.#others.length === 0) return;
    for (const node of this.#others) {
      if (this.#random.chance(1, 2)) this.#static.add(node);
      this.#cutOff(node);
    }
    const disturb = (): void => this.#disturb();
    await run.waitForWrite("the liveness phase began", disturb);
    await this.#pass(HEALING_MS);
    await this.#checkStableLeader();
    await this.#end();
  }

  /** Splits the nodes into a healthy majority of voters and the rest. */
  #choose(): void {
    const run = this.#run;
    const members = run.leader()?.driver?.members() ?? [];
    const voters = members.filter(({ learner }) => !learner);
    // Exclude members that lag far behind. The time limit is counted in election timeouts, and
    // catching up could take longer.
    const least = (run.leader()?.raft?.log.last ?? 0) - NEAR_ENTRIES;
    const usable = run.nodes.filter(
      ({ corruption, id: own, raft }) =>
        corruption === undefined &&
        raft?.isRepairing === false &&
        raft.log.last >= least &&
        voters.some(({ id }) => id === own),
    );
    const needed = Math.floor(voters.length / 2) + 1;
    if (usable.length < needed) return;
    const core = new Set<Node>();
    while (core.size < needed) core.add(this.#random.pick(usable));
    this.#core = [...core];
    this.#others = run.nodes.filter((node) => !core.has(node) && node.corruption === undefined);
  }

  async #pass(ms: number): Promise<void> {
    const until = this.#run.scheduler.nowMs + ms;
    while (this.#run.scheduler.nowMs < until)
      await this.#run.waitForWrite("the previous write of the liveness phase", () =>
        this.#disturb(),
      );
  }

  /** Checks that the majority's leader stays leader. */
  async #checkStableLeader(): Promise<void> {
    const run = this.#run;
    const before = run.leader();
    const term = before?.driver?.memberState().term;
    // A node outside the majority can be the leader if its links work. Skip the check in that case.
    if (before === undefined || !this.#core.includes(before)) return;
    await this.#pass(WATCHED_MS);
    assert(
      before.isLeading && before.driver?.memberState().term === term,
      `${before.id} led a majority in term ${term} and was deposed: ${run.describe()}`,
    );
    await run.waitForWrite("the leader stability check", () => this.#disturb());
  }

  #disturb(): void {
    const { network } = this.#run;
    for (const node of this.#others)
      if (!this.#static.has(node) && this.#random.chance(1, 25)) this.#act(node);
    for (const node of this.#core) if (node.incarnation === undefined) node.start();
    this.#run.collectErrors();
    if (this.#random.chance(1, 20)) network.notifyCuts();
  }

  #act(node: Node): void {
    const random = this.#random;
    switch (random.below(6)) {
      case 0:
        return node.incarnation === undefined ? node.start() : node.crash();
      case 1:
        return node.incarnation?.pause(random.below(1_000));
      case 2:
        this.#stall(node);
        return;
      default:
        return this.#cutOff(node);
    }
  }

  /**
   * Randomly cuts or restores the node's incoming and outgoing links, to all peers or only to some.
   */
  #cutOff(node: Node): void {
    const random = this.#random;
    const { nodes, network } = this.#run;
    const [isDeaf, isMute, isPartial] = [
      random.chance(1, 2),
      random.chance(1, 2),
      random.chance(1, 3),
    ];
    for (const other of nodes) {
      if (other === node) continue;
      const links = [
        [`${other.id}>${node.id}`, isDeaf],
        [`${node.id}>${other.id}`, isMute],
      ] as const;
      for (const [link, isCut] of links) {
        if (isCut && !(isPartial && random.chance(1, 2))) network.cut.add(link);
        else network.cut.delete(link);
      }
    }
  }

  #stall(node: Node): void {
    if (node.disk.slowMs === 0) {
      this.#stalled.add(node);
      node.disk.slowMs = STALL_MS;
    } else this.#endStall(node);
  }

  /** Ends a disk stall. Also crashes the node, because its pending writes would take hours. */
  #endStall(node: Node): void {
    node.disk.slowMs = 0;
    this.#stalled.delete(node);
    node.crash();
  }

  async #end(): Promise<void> {
    const run = this.#run;
    run.network.cut.clear();
    for (const node of this.#others) if (this.#stalled.has(node)) this.#endStall(node);
    await run.pass(1_000);
  }
}

const HEALING_MS: number = 10 * ELECTION_MS;
