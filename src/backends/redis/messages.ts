/** Sends the batches of the lanes: plain reads, plain commits and rate limits. */
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import type { RedisReply } from "../../base/ports/redis.ts";
import { RETENTION_MS } from "../commands/dialect.ts";
import type { Entry, Results, Send } from "../commands/lane.ts";
import type { StoreTime } from "../commands/store-time.ts";
import type { Capacity } from "./capacity.ts";
import type { CommitLock } from "./commit-lock.ts";
import type { Connection, Request } from "./connection.ts";
import { takeResult } from "./limits/calls.ts";
import { resultOf, type List } from "./replies.ts";

/** These steps change no key, so they need not wait for the commit lock. */
const LEASE_STEPS: ReadonlySet<unknown> = new Set(["grant", "renew"]);

export const EMPTY_READ: Request = { op: "read", commands: [] };

interface MessagesOptions {
  readonly connection: Connection;
  readonly label: string;
  readonly entropy: Entropy;
  readonly time: StoreTime;
  readonly lock: CommitLock;
  readonly capacity: Capacity;
}

export class Messages {
  readonly #options: MessagesOptions;
  /** Each lane that writes needs its own instance, because a caller has one message at a time. */
  readonly #caller: string;
  #sequence = 0;

  constructor(options: MessagesOptions) {
    this.#options = options;
    this.#caller = String(id63(options.entropy));
  }

  async read(entries: readonly Entry[], limitMs: number): Promise<Results> {
    const commands = entries.map(({ command }) => command);
    const reply = await this.#options.connection.send({ op: "read", commands }, { limitMs });
    return this.#resultsOf(entries, reply);
  }

  commit(entries: readonly Entry[]): Send {
    const commands = entries.map(({ command }) => command);
    const steps = commands.flatMap((command) => command.steps.map((step) => step["do"]));
    // An empty commit is sent to end the leases that are due.
    const needsLock = steps.length === 0 || !steps.every((step) => LEASE_STEPS.has(step));
    return this.#write(entries, { op: "commit", commands, needsLock }, async (reply, limitMs) => {
      // The commit stands even if this fails. Any later request deletes the remaining keys.
      if (steps.includes("revoke")) await this.#deleteEndedKeys(limitMs).catch(() => {});
      return this.#resultsOf(entries, reply);
    });
  }

  take(entries: readonly Entry[]): Send {
    const batches = entries.map(({ command }) => command.steps);
    return this.#write(entries, { op: "take", batches }, (reply) =>
      reply.map((each) => takeResult(each, this.#options.label)),
    );
  }

  #write(
    entries: readonly Entry[],
    message: Request,
    read: (reply: List, limitMs: number) => Results | Promise<Results>,
  ): Send {
    const { time, capacity } = this.#options;
    const [caller, sequence] = [this.#caller, ++this.#sequence];
    // After this time a retry is unsafe, because the reply to the first attempt may have been deleted.
    const until = time.now() + RETENTION_MS / 2;
    return async (limitMs, isRepeated) => {
      // JSON turns an infinite deadline into null, which never passes.
      const deadlines = entries.map((entry) => (entry.isWanted ? time.at(entry.deadline) : 0));
      const request = {
        caller,
        sequence,
        deadlines,
        repeatUntil: isRepeated ? until : undefined,
        ...message,
      };
      const { reply } =
        (await capacity.sendIfRoom(request, limitMs)) ??
        (await capacity.sendToFull(request, limitMs));
      return await read(reply as List, limitMs);
    };
  }

  /** Deletes the remaining keys of ended leases. A large lease needs several runs of the script. */
  async #deleteEndedKeys(limitMs: number): Promise<void> {
    while (this.#options.connection.hasEndedLease)
      await this.#options.lock.send({ ...EMPTY_READ, needsLock: true }, { limitMs });
  }

  #resultsOf(entries: readonly Entry[], reply: RedisReply): Results {
    const { label } = this.#options;
    return entries.map(({ command }, at) => resultOf(command, (reply as List)[at] ?? null, label));
  }
}
