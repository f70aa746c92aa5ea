/**
 * A client of a simulated cluster. It sends one request at a time to the leader, and retries with
 * the same caller id and sequence number until it gets a reply.
 */
import { assert } from "../../../src/base/assert.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import type { CallerStamp, Reply, Request, Response } from "../../../src/contract/requests.ts";
import type { ClientRules } from "./injection.ts";
import type { Node } from "./node.ts";
import type { Recording } from "./recording.ts";
import type { Scheduler } from "./scheduler.ts";

const PAUSE_MS = 20;
/** The error codes after which a retry may succeed. */
const RETRYABLE_CODES: ReadonlySet<string> = new Set([
  "NOT_LEADER",
  "LEADER_CHANGED",
  "OVERLOADED",
  "SHUTDOWN",
]);
/** Requests that are safe to run twice. */
const REPEATABLE: ReadonlySet<string> = new Set(["range", "callerOpen", "leaseKeepAlive"]);

/** The acknowledged results of all clients. */
export class Facts {
  /** The highest revision that any client has seen. */
  revision = 0;
  /** The highest acknowledged value of each key. */
  readonly numbers: Map<string, number> = new Map();
  readonly leases: Set<bigint> = new Set();
  /**
   * `counted` is the number of acknowledged increments. `uncertain` is the number with an unknown
   * outcome.
   */
  counted = 0;
  uncertain = 0;
  acknowledged = 0;
  /**
   * The highest token used for each lock. A use counts only if the client was certain that it held
   * the lock.
   */
  readonly acted: Map<string, number> = new Map();
}

/** The state and settings that all clients share. */
export interface ClientWorld {
  readonly scheduler: Scheduler;
  readonly nodes: readonly Node[];
  readonly facts: Facts;
  readonly recording: Recording;
  readonly rules: ClientRules;
  /** How long a client waits for one reply. */
  readonly timeoutMs: number;
  /** The maximum size of a value. */
  readonly valueBytes: number;
  /** The maximum network delay of a reply. */
  readonly replyDelayMs: number;
}

export class RetryingClient {
  readonly id: number;
  readonly world: ClientWorld;
  readonly random: Prng;
  #caller: bigint;
  #sequence = 0;
  #leader: number | undefined;
  /** If true, the client stays with the last known leader as long as that member replies. */
  isSticky = false;
  isStopped = false;

  constructor(id: number, world: ClientWorld, random: Prng) {
    this.id = id;
    this.world = world;
    this.random = random;
    this.#caller = BigInt(id) * 1_000n;
  }

  get nowMs(): number {
    return this.world.scheduler.nowMs;
  }

  sleep(ms: number): Promise<void> {
    const { scheduler } = this.world;
    return new Promise((resolve) => {
      scheduler.at(scheduler.nowMs + ms, resolve);
    });
  }

  /**
   * Sends a request with a caller id and sequence number, so that the store can detect duplicates.
   * Retries until the reply is final. Returns `undefined` if the client stops before it has
   * registered a caller id.
   */
  async sendStamped(request: Request): Promise<Reply | undefined> {
    while (this.#sequence === 0) {
      const id = ++this.#caller;
      const opened = await this.send({ kind: "callerOpen", id });
      if (opened?.ok === true) this.#sequence = 1;
      else if (this.isStopped) return undefined;
    }
    const sequence = this.#sequence;
    const stamp = { id: this.#caller, sequence, firstUnacked: sequence };
    const reply = await this.send(request, stamp);
    // After an error, make the next request register a new caller id.
    this.#sequence = reply?.ok === true ? sequence + 1 : 0;
    return reply;
  }

  /**
   * Sends a request with `sendStamped`. Returns the response on success, and `undefined` otherwise.
   */
  async execute(request: Request): Promise<Response | undefined> {
    const reply = await this.sendStamped(request);
    return reply?.ok === true ? reply.response : undefined;
  }

  async send(request: Request, stamp?: CallerStamp): Promise<Reply | undefined> {
    const { facts } = this.world;
    const { revision } = facts;
    const reply = await this.#attempts(request, stamp);
    if (reply?.ok !== true) return reply;
    facts.acknowledged++;
    if (request.kind === "range" && request.consistency === "serializable") return reply;
    const seen = reply.response.revision;
    assert(
      seen >= revision,
      `${request.kind} returned revision ${seen} after a client had seen ${revision}`,
    );
    facts.revision = Math.max(facts.revision, seen);
    return reply;
  }

  async #attempts(request: Request, stamp: CallerStamp | undefined): Promise<Reply | undefined> {
    const isRepeatable = stamp !== undefined || REPEATABLE.has(request.kind);
    const isLocal = request.kind === "range" && request.consistency === "serializable";
    for (;;) {
      const node = isLocal ? this.randomNode() : this.#pickTarget();
      const reply = node === undefined ? undefined : await this.#attempt(node, request, stamp);
      if (reply === undefined) this.#leader = undefined;
      else if (reply.ok) {
        if (!isLocal) this.#leader = node?.id;
        return reply;
      } else {
        const { code, details } = reply.failure;
        this.#leader = Number(details?.["leader"] ?? 0) || undefined;
        if (!RETRYABLE_CODES.has(code)) return reply;
      }
      if (!isRepeatable) return undefined;
      await this.sleep(1 + this.random.below(PAUSE_MS));
    }
  }

  /** Returns a random running node. */
  randomNode(): Node | undefined {
    const up = this.world.nodes.filter(({ isUp }) => isUp);
    return up.length === 0 ? undefined : this.random.pick(up);
  }

  #pickTarget(): Node | undefined {
    const leader = this.world.nodes.find(({ isUp, id }) => isUp && id === this.#leader);
    const stays = this.isSticky || !this.random.chance(1, 4);
    return leader !== undefined && stays ? leader : this.randomNode();
  }

  /** Sends the request to one member, once. Returns `undefined` on timeout. */
  #attempt(
    node: Node,
    request: Request,
    stamp: CallerStamp | undefined,
  ): Promise<Reply | undefined> {
    const { scheduler, timeoutMs } = this.world;
    // Delayed replies are a fault. They must end, or a client with a short timeout may never finish.
    const replyDelayMs = this.isStopped ? 1 : this.world.replyDelayMs;
    return new Promise((resolve) => {
      const { driver, incarnation } = node;
      const cancelTimeout = scheduler.at(scheduler.nowMs + timeoutMs, () => resolve(undefined));
      const onReply = (reply: Reply): void => {
        const atMs = scheduler.nowMs + this.random.below(10 * replyDelayMs) / 10;
        scheduler.at(atMs, () => {
          cancelTimeout();
          resolve(reply);
        });
      };
      const submit = (): void => driver?.submit(request, stamp, onReply, SYSTEM);
      scheduler.at(scheduler.nowMs + 0.2, submit, incarnation);
    });
  }
}
