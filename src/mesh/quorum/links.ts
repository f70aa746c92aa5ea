/**
 * Sends requests to the replicas of one store, and waits for quorums.
 *
 * Invariants:
 * - I1 A quorum counts each replica once.
 * - I2 A strict quorum asks only the owners. A sloppy quorum also asks the next fallback for each
 *   replica that fails, is late, or is in doubt.
 * - I3 The view and recent failures change only whom a member asks, never who owns a key.
 */
import { Malformed } from "../../base/codec.ts";
import { asFailure, fail } from "../../base/errors.ts";
import { decode, encode } from "../codec.ts";
import type { Peers } from "../peers.ts";
import { replyCodec, requestCodec, type Command, type Quorum, type Reply } from "./messages.ts";
import type { Placement } from "./placement.ts";
import { tooLarge } from "./record.ts";

/** A replica is late after this time, or after a quarter of the call's timeout. */
const LATE_MS = 1_000;
/** A replica is in doubt for this long after a request to it has failed. */
const DOUBT_MS = 10_000;
/** The timeout of a request that no caller waits for. */
export const BACKGROUND_TIMEOUT_MS = 5_000;

const REPLY_KINDS = { write: "written", read: "record", merge: "done", forget: "done" } as const;
type ReplyTo<C extends Command> = Extract<Reply, { kind: (typeof REPLY_KINDS)[C["kind"]] }>;

export interface Gathered<T> {
  readonly answers: ReadonlyMap<string, T>;
  /** One line for each replica that has failed. */
  readonly problems: readonly string[];
}

/** Neither promise rejects. `quorum` has too few answers only if all requests have ended. */
export interface Gathering<T> {
  readonly quorum: Promise<Gathered<T>>;
  readonly all: Promise<Gathered<T>>;
}

export class Links {
  readonly peers: Peers;
  readonly placement: Placement;
  /** The store, as errors name it. */
  readonly object: string;
  readonly service: string;
  readonly #failedAtMs = new Map<string, number>();

  constructor(peers: Peers, name: string, placement: Placement) {
    this.peers = peers;
    this.placement = placement;
    this.object = `quorum store ${name}`;
    this.service = `quorum/${name}`;
  }

  /** Throws if the replica does not answer or refuses. A refusal is definite. */
  async ask<C extends Command>(
    to: string,
    key: string,
    command: C,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
  ): Promise<ReplyTo<C>> {
    const body = encode(requestCodec, { placement: this.placement.fingerprint, key, command });
    let reply: Reply;
    try {
      reply = decode(replyCodec, await this.peers.call(to, this.service, body, options));
    } catch (error) {
      if (options.signal?.aborted !== true)
        this.#failedAtMs.set(to, this.peers.clock.monotonicMs());
      throw error;
    }
    this.#failedAtMs.delete(to);
    if (reply.kind === REPLY_KINDS[command.kind]) return reply as ReplyTo<C>;
    if (reply.kind !== "refused") throw new Malformed("the reply does not fit the request");
    if (reply.code === "TOO_LARGE") throw tooLarge(this.object);
    if (reply.code === "UNAVAILABLE") this.#failedAtMs.set(to, this.peers.clock.monotonicMs());
    const remedy = "Check the log of that replica.";
    throw fail(reply.code, { object: this.object, what: reply.what, remedy, outcome: "definite" });
  }

  isMember(name: string): boolean {
    return this.peers.member(name) !== undefined;
  }

  /** Returns the replicas that may coordinate a write, the most promising first. */
  coordinators(key: string, isSloppy: boolean): string[] {
    const names = [
      ...this.#selfFirst(this.placement.owners(key)),
      ...(isSloppy ? this.#selfFirst(this.placement.fallbacks(key)) : []),
    ];
    return names.sort((a, b) => Number(this.#isInDoubt(a)) - Number(this.#isInDoubt(b)));
  }

  /** Calls `ask` for each owner of `key`, and for fallbacks as I2 says. */
  gather<T>(
    key: string,
    { size, isSloppy, timeoutMs }: Quorum,
    ask: (replica: string, timeoutMs: number) => Promise<T>,
  ): Gathering<T> {
    const { clock } = this.peers;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const owners = this.placement.owners(key);
    const spares = isSloppy ? this.coordinators(key, true).filter((f) => !owners.includes(f)) : [];
    const [answers, problems] = [new Map<string, T>(), [] as string[]];
    let reach: (gathered: Gathered<T>) => void = () => {};
    const quorum = new Promise<Gathered<T>>((resolve) => (reach = resolve));

    const askOrReplace = async (replica: string): Promise<void> => {
      const leftMs = deadlineMs - clock.monotonicMs();
      if (leftMs <= 0) return;
      let replacement: Promise<void> | undefined;
      const replace = (): void => {
        const spare = replacement === undefined ? spares.shift() : undefined;
        if (spare !== undefined) replacement = askOrReplace(spare);
      };
      const lateMs = this.#isInDoubt(replica) ? 0 : Math.min(LATE_MS, timeoutMs / 4);
      const cancel = spares.length > 0 ? clock.after(lateMs, replace) : undefined;
      try {
        answers.set(replica, await ask(replica, leftMs));
        if (answers.size === size) reach({ answers: new Map(answers), problems });
      } catch (error) {
        problems.push(problemOf(replica, error));
        replace();
      }
      cancel?.();
      await replacement;
    };
    const all = Promise.all(owners.map(askOrReplace)).then(() => ({ answers, problems }));
    return { quorum: Promise.race([quorum, all]), all };
  }

  #isInDoubt(name: string): boolean {
    const { clock } = this.peers;
    if (clock.monotonicMs() < (this.#failedAtMs.get(name) ?? -Infinity) + DOUBT_MS) return true;
    return this.peers.member(name)?.state !== "alive";
  }

  #selfFirst(names: string[]): string[] {
    const { name } = this.peers.me;
    return names.sort((a, b) => Number(b === name) - Number(a === name));
  }
}

export function problemOf(replica: string, error: unknown): string {
  const { what, details } = asFailure(error, replica);
  const isClosed = details?.["reason"] === "no-handler";
  return `${replica}: ${isClosed ? "the member has not opened this store" : what.slice(0, 200)}`;
}
