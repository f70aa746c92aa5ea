/** Injects random faults into a simulated cluster on each tick. */
import type { Prng } from "../../../src/base/prng.ts";
import type { ClusterFaults } from "./faults.ts";
import { corruptLastBatch, corruptLog, corruptSnapshot } from "./disk-corruption.ts";
import { recordOf, type Node } from "./node.ts";
import type { ClusterRun } from "./run.ts";

/** The chance per tick that a stopped node restarts, out of 10,000. */
const RESTART_RATE = 800;
/** The maximum time that peers take to reconnect to a node after its pause. */
const RECONNECTS_MS = 300;
/** The maximum number of nodes in a run. */
const NODES_MAX = 9;

type Fault = (node: Node) => void;

export class FaultInjector {
  readonly #run: ClusterRun;
  readonly #faults: ClusterFaults;
  readonly #random: Prng;
  readonly #acts: readonly (readonly [number, Fault])[];
  #cutUntil = 0;
  readonly counts = { crashes: 0, kills: 0, cuts: 0, changes: 0, transfers: 0, corruptions: 0 };

  constructor(run: ClusterRun, faults: ClusterFaults, random: Prng) {
    this.#run = run;
    this.#faults = faults;
    this.#random = random;
    this.#acts = this.#plan();
  }

  tick(): void {
    const { network, nodes, scheduler } = this.#run;
    if (scheduler.nowMs >= this.#cutUntil && network.cut.size > 0) network.cut.clear();
    for (const [rate, act] of this.#acts)
      if (this.#random.chance(rate, 10_000)) act(this.#victim());
    this.#run.collectErrors();
    for (const node of nodes)
      if (
        node.incarnation === undefined &&
        !node.isRetired &&
        this.#random.chance(RESTART_RATE, 10_000)
      )
        node.start();
    if (this.#faults.corruption > 0) this.replaceCorrupt();
  }

  /** Picks a random node. Favours the leader, because faults there reveal more bugs. */
  #victim(): Node {
    const leader = this.#random.chance(1, 3) ? this.#run.leader() : undefined;
    return leader ?? this.#random.pick(this.#run.nodes);
  }

  #plan(): readonly (readonly [number, Fault])[] {
    const random = this.#random;
    const faults = this.#faults;
    const { counts } = this;
    return [
      [faults.crash, (node) => this.#crash(node)],
      [faults.crashAll, () => this.#run.nodes.forEach((node) => this.#crash(node))],
      [
        faults.kill,
        (node) => {
          if (node.incarnation !== undefined) counts.kills++;
          node.kill();
        },
      ],
      [faults.cut, () => this.#cutLinks()],
      [faults.reset, ({ id }) => this.#run.network.reset(id, random.pick(this.#run.nodes).id)],
      [faults.pause, (node) => this.#pause(node)],
      [
        faults.slowDisk,
        ({ disk }) => {
          disk.slowMs = disk.slowMs > 0 ? 0 : random.pick([5, 40, 700]);
        },
      ],
      [
        faults.badDisk,
        ({ disk }) => {
          disk.failWith = random.pick(["EIO: i/o error, write", "ENOSPC: no space left on device"]);
          disk.failAfter = random.below(4);
        },
      ],
      [
        faults.jump,
        ({ incarnation }) =>
          incarnation?.jump(random.pick([-86_400_000, -3_600_000, 3_600_000, 86_400_000])),
      ],
      [faults.change, () => this.#change()],
      [
        faults.transfer,
        ({ id }) => {
          counts.transfers++;
          this.#run.submitCommand({ kind: "transfer", to: id });
        },
      ],
      [faults.corruption, (node) => this.#corrupt(node)],
    ];
  }

  #crash(node: Node): void {
    if (node.incarnation === undefined) return;
    this.counts.crashes++;
    if (this.#random.chance(1, 2)) node.crash();
    else node.crashInWrite();
  }

  #pause(node: Node): void {
    const random = this.#random;
    // If a node is already paused, usually skip this pause. With two nodes paused, the rest can
    // seldom elect a leader.
    const isOnly = this.#run.nodes.every(({ incarnation }) => incarnation?.isPaused !== true);
    if (!isOnly && random.chance(7, 8)) return;
    const leader = random.chance(3, 4) ? this.#run.leader() : undefined;
    const { incarnation } = leader ?? node;
    const deafMs = random.chance(3, 4) ? random.below(RECONNECTS_MS) : undefined;
    incarnation?.pause(random.below(random.pick([400, 2_000, 2_000])), deafMs);
  }

  #cutLinks(): void {
    const random = this.#random;
    const { nodes, network, scheduler } = this.#run;
    // Isolate a group from the rest: either about half of the nodes, or the leader and a few
    // others.
    const leader = random.chance(1, 2) ? this.#run.leader() : undefined;
    const outOf = leader === undefined ? 2 : 4;
    const aside = new Set(
      nodes.filter((node) => node === leader || random.chance(1, outOf)).map(({ id }) => id),
    );
    const isOneWay = random.chance(1, 2);
    for (const { id: from } of nodes) {
      for (const { id: to } of nodes) {
        const isCut = isOneWay
          ? aside.has(from) && !aside.has(to)
          : aside.has(from) !== aside.has(to);
        if (isCut) network.cut.add(`${from}>${to}`);
      }
    }
    if (random.chance(1, 2)) network.notifyCuts();
    this.#cutUntil = scheduler.nowMs + random.below(random.pick([400, 2_500]));
    this.counts.cuts++;
  }

  /** Adds, promotes or removes a member. */
  #change(): void {
    const random = this.#random;
    const members = this.#run.leader()?.driver?.members() ?? [];
    const learner = members.find((member) => member.learner);
    if (learner !== undefined && random.chance(3, 4))
      return this.#run.submitCommand({ kind: "promote", id: learner.id });
    if (members.length > 1 && random.chance(members.length - 1, 5))
      return this.#run.submitCommand({ kind: "remove", id: random.pick(members).id });
    this.#addMember();
  }

  #addMember(): void {
    const { nodes } = this.#run;
    if (nodes.length >= NODES_MAX) return;
    const id = nodes.length + 1;
    this.#run.submitCommand({ kind: "add", member: recordOf(id) });
    this.#run.add(id).start();
  }

  /** Crashes a member and corrupts or wipes its disk, if the cluster can tolerate that. */
  #corrupt(node: Node): void {
    const random = this.#random;
    const members = this.#run.leader()?.driver?.members() ?? [];
    const voters = members.filter(({ learner }) => !learner);
    // Losing one disk is safe only if all members are healthy and know the ids of each other's data
    // directories.
    const isHealthy = voters.length >= 3 && members.length === voters.length && this.#allHealthy();
    if (!isHealthy || !voters.some(({ id }) => id === node.id)) return;
    this.counts.corruptions++;
    node.crash();
    const { disk } = node;
    switch (random.below(8)) {
      case 0:
      case 1:
        node.loseDisk();
        node.corruption = "gone";
        break;
      case 2:
        corruptLastBatch(disk, random);
        node.corruption = "damaged";
        break;
      case 3:
      case 4:
        corruptSnapshot(disk, random);
        node.corruption = "damaged";
        break;
      default:
        corruptLog(disk, random);
    }
    node.start();
  }

  /**
   * Reports whether the cluster is fully healthy. Every node with a disk fault must have left the
   * cluster. Every other node must be running, need no repair and know its peers' identities.
   */
  #allHealthy(): boolean {
    const sound = this.#run.nodes.filter(({ corruption }) => corruption === undefined);
    const ids = new Set(sound.map(({ id }) => id));
    return sound.every(({ driver }) => {
      const members = driver?.members() ?? [];
      const isKnown = members.every(({ id, identity }) => ids.has(id) && identity !== "");
      return isKnown && members.length > 0 && driver?.memberState().isRepairing === false;
    });
  }

  /** Shuts down and removes any member whose disk cannot be repaired, then adds a replacement. */
  replaceCorrupt(): void {
    const { nodes, network } = this.#run;
    for (const node of nodes) {
      const isRepaired =
        node.corruption === "damaged" && node.driver?.memberState().isRepairing === false;
      if (isRepaired) node.corruption = undefined;
      const isOut =
        node.corruption !== undefined && (node.refusedToStart || network.refused.has(node.id));
      if (!isOut || node.isRetired) continue;
      node.isRetired = true;
      node.crash();
    }
    const members = this.#run.leader()?.driver?.members() ?? [];
    const gone = nodes.find(
      ({ id, isRetired }) => isRetired && members.some((each) => each.id === id),
    );
    const learner = members.find((member) => member.learner);
    if (gone !== undefined) this.#run.submitCommand({ kind: "remove", id: gone.id });
    else if (learner !== undefined) this.#run.submitCommand({ kind: "promote", id: learner.id });
    else if (members.length > 0 && members.length < 3 && this.counts.corruptions > 0)
      this.#addMember();
  }
}
