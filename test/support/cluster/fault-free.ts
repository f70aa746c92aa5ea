/** A simulated cluster without faults or clients, with helpers for scripted tests. */
import { assert } from "../../../src/base/assert.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import type { MemberCommand } from "../../../src/store/replica/members.ts";
import { NO_FAULTS } from "./faults.ts";
import { ELECTION_MS, type Node } from "./node.ts";
import { ClusterRun, type Shape } from "./run.ts";

export const put = (key: string, value = "x"): Request => ({
  kind: "put",
  key: utf8(key),
  value: utf8(value),
});
export const range = (key: string): Request => ({ kind: "range", key: utf8(key) });

export class FaultFreeCluster extends ClusterRun {
  constructor(
    options: {
      readonly seed?: number;
      readonly members?: number;
      readonly shape?: Partial<Shape>;
    } = {},
  ) {
    const { seed = 1, members = 3, shape } = options;
    const shaped = { electionMs: ELECTION_MS, ...shape };
    const timing = { timeoutMs: 700, replyDelayMs: 1 };
    super({ seed, members, clients: 0, faults: NO_FAULTS, shape: shaped, timing });
  }

  /** Advances time until `holds` returns true. Returns the elapsed time in ms. */
  async until(what: string, holds: () => boolean, limitMs = 10_000): Promise<number> {
    const began = this.scheduler.nowMs;
    while (!holds()) {
      assert(
        this.scheduler.nowMs - began < limitMs,
        `timed out after ${limitMs} ms waiting until ${what}; ${this.describe()}`,
      );
      await this.pass(1);
    }
    return this.scheduler.nowMs - began;
  }

  /** Waits until a node other than `except` is the leader and serves reads. Returns that node. */
  async waitForLeader(except?: Node): Promise<Node> {
    let found: Node | undefined;
    await this.until("a leader is elected", () => {
      const node = this.leader();
      found = node === except ? undefined : node;
      return found !== undefined;
    });
    const node = found as Node;
    await this.until("the leader serves reads", () => this.#serves(node));
    return node;
  }

  #served = new WeakMap<Node, boolean>();
  #serves(node: Node): boolean {
    node.driver?.submit(range("none"), undefined, ({ ok }) => this.#served.set(node, ok), SYSTEM);
    const serves = this.#served.get(node) === true;
    if (serves) this.#served.delete(node);
    return serves;
  }

  /** Advances time until `work` settles. */
  async waitFor<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    const done = (): void => {
      isSettled = true;
    };
    work.then(done, done);
    await this.until("the promise settles", () => isSettled);
    return work;
  }

  async ok(node: Node, request: Request): Promise<Reply & { readonly ok: true }> {
    const reply = await this.send(must(node.driver), request);
    if (!reply.ok) throw new Error(`${reply.failure.code}: ${reply.failure.what}`);
    return reply;
  }

  async runCommand(command: MemberCommand): Promise<Reply> {
    let reply: Reply | undefined;
    this.leader()?.driver?.submitMemberCommand(command, (given) => (reply = given), SYSTEM);
    await this.until(`${command.kind} gets a reply`, () => reply !== undefined);
    return reply as unknown as Reply;
  }

  /** Retries a membership command until it succeeds. */
  async retryCommand(command: MemberCommand): Promise<void> {
    for (let at = 0; at < 200; at++) {
      const reply = await this.runCommand(command);
      if (reply.ok) return;
      assert(
        ["CONTENTION", "NOT_LEADER", "LEADER_CHANGED"].includes(reply.failure.code),
        reply.failure.what,
      );
      await this.pass(20);
      await this.waitForLeader();
    }
    throw new Error(`${command.kind} never succeeded`);
  }
}

export function must(driver: Driver | undefined): Driver {
  assert(driver !== undefined, "the node is up");
  return driver;
}
