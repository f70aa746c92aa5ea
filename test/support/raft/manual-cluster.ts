/**
 * A Raft cluster that a test drives by hand. The test delivers, drops or duplicates messages,
 * flushes disks and advances clocks. By default, election timeouts are fixed at their minimum.
 */
import { assert, must } from "../../../src/base/assert.ts";
import { toArray, type Bytes } from "../../../src/base/bytes.ts";
import type { Durable } from "../../../src/store/raft/core.ts";
import type { Admitted, RaftInput } from "../../../src/store/raft/inputs.ts";
import type { Message, MessageBody } from "../../../src/store/raft/messages.ts";
import type { RaftOptions } from "../../../src/store/raft/options.ts";
import { RULES, type Rules } from "../../../src/store/raft/rules.ts";
import { Safety } from "./safety.ts";
import { emptyDisk, SimMember, type Observer } from "./sim-member.ts";

/** Selects messages. An absent field matches any value. */
export interface MessageFilter {
  readonly from?: number | undefined;
  readonly to?: number | undefined;
  readonly kind?: MessageBody["kind"] | undefined;
}

export interface ManualOptions extends Partial<Omit<RaftOptions, "id">> {
  readonly rules?: Rules | undefined;
}

const ROUNDS_MAX = 200;

export class ManualCluster {
  readonly members: Map<number, SimMember> = new Map();
  readonly safety: Safety = new Safety();
  /** The messages in flight. */
  wire: Message[] = [];
  readonly #options: ManualOptions;
  readonly #observer: Observer;
  readonly #cut = new Set<string>();

  constructor(voters: readonly number[], options: ManualOptions = {}, observer?: Observer) {
    this.#options = options;
    this.#observer = observer ?? this.safety;
    for (const id of voters) this.start(id, emptyDisk(voters));
  }

  /** Starts a member from `disk`. Pass `emptyDisk([])` for a member that will join later. */
  start(id: number, disk: Durable): SimMember {
    const { rules = RULES, ...options } = this.#options;
    const member = new SimMember({ random: () => 0, ...options, id, rules }, disk);
    member.observer = this.#observer;
    this.members.set(id, member);
    return member;
  }

  member(id: number): SimMember {
    return must(this.members.get(id), `member ${id} was started`);
  }

  step(id: number, input: RaftInput): Admitted | undefined {
    const admitted = this.member(id).step(input);
    this.collect();
    return admitted;
  }

  propose(id: number, value: string): Admitted | undefined {
    return this.step(id, { kind: "propose", data: toArray(value as Bytes) });
  }

  tick(id: number, count: number): void {
    for (let at = 0; at < count; at++) this.step(id, { kind: "tick", count: 1 });
  }

  /** Moves the members' outgoing messages to `wire`. Messages on cut links are dropped. */
  collect(): void {
    for (const member of this.members.values()) {
      for (const message of member.out.splice(0))
        if (!this.#cut.has(`${message.from}>${message.to}`)) this.wire.push(message);
    }
  }

  /** Removes and returns the matching messages in flight. */
  take(filter: MessageFilter = {}): readonly Message[] {
    const isSelected = (message: Message): boolean => matches(message, filter);
    const taken = this.wire.filter(isSelected);
    this.wire = this.wire.filter((message) => !isSelected(message));
    return taken;
  }

  /** Delivers and returns the matching messages in flight. */
  deliver(filter: MessageFilter = {}): readonly Message[] {
    const taken = this.take(filter);
    for (const message of taken) this.deliverDirectly(message);
    return taken;
  }

  /** Delivers `message` directly to its receiver, bypassing `wire`. */
  deliverDirectly(message: Message): void {
    if (this.members.has(message.to)) this.step(message.to, { kind: "message", message });
  }

  flush(id: number): void {
    this.member(id).flush();
    this.collect();
  }

  flushAll(): void {
    for (const member of this.members.values()) if (member.isUp) member.flush();
    this.collect();
  }

  /** Delivers messages and flushes disks until the cluster is idle. */
  settle(): void {
    for (let round = 0; round < ROUNDS_MAX; round++) {
      this.flushAll();
      if (this.deliver().length > 0) continue;
      const isIdle = [...this.members.values()].every(
        (member) => !member.isUp || member.pending === undefined,
      );
      if (isIdle) return;
    }
    throw new Error("the cluster did not become idle");
  }

  /** Makes member `id` campaign, and runs the cluster until it is idle. */
  elect(id: number): void {
    for (const member of this.members.values())
      if (member.isUp) member.step({ kind: "tick", count: 0 });
    this.step(id, { kind: "campaign" });
    this.settle();
  }

  /**
   * Ticks all running members, and runs the cluster until it is idle after each tick. The
   * heartbeats cause lost messages to be resent.
   */
  beat(ticks = 1): void {
    for (let at = 0; at < ticks; at++) {
      for (const { id, isUp } of this.members.values()) if (isUp) this.tick(id, 1);
      this.settle();
    }
  }

  /** Drops all future messages in this direction. */
  cut(from: number, to: number): void {
    this.#cut.add(`${from}>${to}`);
  }

  isolate(id: number): void {
    for (const other of this.members.keys()) {
      this.cut(id, other);
      this.cut(other, id);
    }
  }

  heal(): void {
    this.#cut.clear();
  }

  leader(): number | undefined {
    const leaders = [...this.members.values()].filter(
      ({ isUp, raft }) => isUp && raft.role === "leader",
    );
    return leaders.sort((a, b) => b.raft.term - a.raft.term)[0]?.id;
  }
}

/** Returns an idle cluster with member 1 as its leader. */
export function electedCluster(
  voters: readonly number[],
  options: ManualOptions = {},
): ManualCluster {
  const cluster = new ManualCluster(voters, options);
  cluster.elect(1);
  assert(cluster.leader() === 1, "member 1 must win the first election");
  return cluster;
}

function matches(message: Message, { from, to, kind }: MessageFilter): boolean {
  return (
    (from === undefined || message.from === from) &&
    (to === undefined || message.to === to) &&
    (kind === undefined || message.kind === kind)
  );
}
