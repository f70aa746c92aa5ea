/**
 * A cluster simulation that checks progress while disks are slow, and not only afterwards. A client
 * writes meanwhile, and the run ends with the usual checks of safety.
 */
import { assert, must } from "../../../src/base/assert.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import { put } from "./fault-free.ts";
import { NO_FAULTS } from "./faults.ts";
import type { Node } from "./node.ts";
import { ClusterRun } from "./run.ts";

const FLUSH_MS = 1_500;
const STEP_MS = 25;
/** The time limit for a write, including an election. A new log segment takes several flushes. */
const PROGRESS_MS = 25 * FLUSH_MS;

export class SlowDisks extends ClusterRun {
  #slow: readonly Node[] = [];
  readonly #jitterMs = this.random.pick([0, FLUSH_MS / 4]);

  constructor(seed: number, members: number) {
    const timing = { timeoutMs: 2_500, replyDelayMs: 1 };
    const shape = { electionMs: 500, snapshotLogBytes: 1 << 20, tailBytes: 1 << 20 };
    super({ seed, members, faults: NO_FAULTS, clients: 0, timing, shape });
  }

  /** Waits until the members have started, and then adds a client. */
  async begin(): Promise<this> {
    await this.commit();
    await this.pass(500);
    this.addClients(1);
    return this;
  }

  slowDown(nodes: readonly Node[]): void {
    this.#slow = nodes;
  }

  /**
   * Slows down all disks from the same write on. If a follower had already flushed the leader's
   * first slow entry, the leader would rightly yield to it.
   */
  async slowDownAll(leader: Node): Promise<void> {
    const { log } = must(leader.raft, "the leader runs");
    while (log.written < log.last) await this.pass(1);
    this.slowDown(this.nodes);
  }

  /** Advances time until a new write is acknowledged. Returns the leader that did so. */
  async commit(): Promise<Node> {
    let [done, isPending]: [Node | undefined, boolean] = [undefined, false];
    await this.until("a write is acknowledged", () => {
      const leader = this.leader();
      if (leader === undefined || isPending || done !== undefined) return done !== undefined;
      isPending = true;
      const onReply = ({ ok }: { ok: boolean }): void => {
        isPending = false;
        if (ok) done = leader;
      };
      leader.driver?.submit(put("slow"), undefined, onReply, SYSTEM);
      return false;
    });
    return must<Node>(done, "a write is acknowledged");
  }

  async until(what: string, holds: () => boolean, limitMs = PROGRESS_MS): Promise<void> {
    for (let waitedMs = 0; !holds(); waitedMs += STEP_MS) {
      assert(waitedMs < limitMs, `not within ${limitMs} ms: ${what}; ${this.describe()}`);
      for (const { disk } of this.#slow)
        disk.slowMs = FLUSH_MS + this.random.below(2 * this.#jitterMs + 1) - this.#jitterMs;
      await this.pass(STEP_MS);
    }
  }

  async finish(): Promise<void> {
    this.network.cut.clear();
    for (const { disk } of this.nodes) disk.slowMs = 0;
    // The disks recover as their last slow writes end. A leader whose write ends last is replaced.
    await this.pass(2 * FLUSH_MS);
    await this.end();
  }
}
