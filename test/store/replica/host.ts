/**
 * Hosts one replica for a test. The test delivers its messages and decides when its disk writes
 * complete.
 */
import type { HeadOptions } from "../../../src/store/keyspace/head.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import type { Reply } from "../../../src/contract/requests.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import { KeyspaceTime } from "../../../src/store/keyspace/keyspace-time.ts";
import type { Configuration, Message, MessageBody } from "../../../src/store/raft/messages.ts";
import { startRaft, type Raft } from "../../../src/store/raft/raft.ts";
import type { ReplicaInput, ReplicaOutput } from "../../../src/store/replica/inputs.ts";
import { Replica } from "../../../src/store/replica/replica.ts";

const NOW = { monotonicMs: 0, wallMs: 1_700_000_000_000 };
const FOREVER = {
  historyMs: Infinity,
  historyBytes: Infinity,
  historyRevisions: Infinity,
  callerIdleMs: Infinity,
};
const HEAD: HeadOptions = {
  procedures: procedureSet([]),
  quotaBytes: 1 << 30,
  minLeaseTtlMs: 1_000,
  leaseId: () => 1n,
};

export interface HostOptions {
  readonly id: number;
  readonly config: Configuration;
  readonly tailBytes?: number;
  readonly readsMax?: number;
  /**
   * Handles an output of the replica and returns the resulting inputs. By default, writes complete
   * at once.
   */
  readonly onOutput?: (output: ReplicaOutput) => readonly ReplicaInput[];
}

export class Host {
  readonly replica: Replica;
  readonly raft: Raft;
  readonly replies = new Map<number, Reply>();
  /** Sent messages that the test has not yet delivered. */
  sent: Message[] = [];
  readonly #id: number;
  readonly #onOutput: (output: ReplicaOutput) => readonly ReplicaInput[];

  constructor({ id, config, tailBytes = 1 << 20, readsMax, onOutput }: HostOptions) {
    const base = new Base();
    base.members.configure(config);
    this.raft = startRaft(
      { id, random: () => 0, ...(readsMax === undefined ? {} : { readsMax }) },
      {
        hardState: { term: 0, vote: 0 },
        snapshot: { index: 0, term: 0, source: id, config },
        entries: [],
      },
    );
    const time = KeyspaceTime.resume(0, NOW.monotonicMs, NOW.wallMs);
    const parts = { raft: this.raft, base, head: HEAD, time, retention: FOREVER };
    this.replica = new Replica({ ...parts, logged: true, tailBytes });
    this.#id = id;
    this.#onOutput = onOutput ?? completeWrite;
  }

  step(input: ReplicaInput): void {
    const inputs = [input];
    for (let next = inputs.shift(); next !== undefined; next = inputs.shift()) {
      for (const output of this.replica.step(next, NOW)) {
        if (output.kind === "send") this.sent.push(...output.messages);
        else if (output.kind === "reply") this.replies.set(output.id, output.reply);
        else inputs.push(...this.#onOutput(output));
      }
      if (this.replica.hasUnapplied) inputs.unshift({ kind: "apply" });
    }
  }

  /** Delivers a message from the member `from`. The term defaults to the replica's current term. */
  receive(from: number, body: MessageBody, term: number = this.raft.term): void {
    this.step({ kind: "message", message: { from, to: this.#id, term, ...body } as Message });
  }
}

/** Completes a write at once, and ignores other outputs. */
export function completeWrite(output: ReplicaOutput): readonly ReplicaInput[] {
  return output.kind === "write" ? [{ kind: "written", ticket: output.ticket }] : [];
}
