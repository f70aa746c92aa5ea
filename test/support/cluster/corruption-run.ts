/**
 * A cluster simulation that adds log corruption to the other faults. It corrupts one stopped member
 * at a time, and only in ways that the other members can repair.
 */
import { corruptLog } from "./disk-corruption.ts";
import type { Node } from "./node.ts";
import { ClusterRun, type RunOptions } from "./run.ts";

/** The chance of a corruption per tick, out of 10,000. */
const RATE = 400;
/**
 * The minimum number of voters for injecting corruption. With only two voters, the intact member
 * would have no quorum, and might lack some of the leader's entries.
 */
const VOTERS_MIN = 3;

export class DamagedRun extends ClusterRun {
  /** The number of corruptions so far. */
  corruptions = 0;
  #victim: Node | undefined;
  #voters = VOTERS_MIN;

  constructor(options: RunOptions) {
    super({ ...options, members: VOTERS_MIN, faults: { corruption: 0, ...options.faults } });
  }

  override async pass(ms: number): Promise<void> {
    await super.pass(ms);
    if (this.#victim?.driver?.memberState().isRepairing === false) this.#victim = undefined;
    this.#voters = this.leader()?.raft?.config.voters.length ?? this.#voters;
    const isDue = this.random.chance(RATE, 10_000) && this.#voters >= VOTERS_MIN;
    const down = this.nodes.filter(({ incarnation }) => incarnation === undefined);
    if (!isDue || this.#victim !== undefined || down.length === 0) return;
    this.#victim = this.random.pick(down);
    corruptLog(this.#victim.disk, this.random);
    this.corruptions++;
  }
}
