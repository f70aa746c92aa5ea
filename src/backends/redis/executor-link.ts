/** Implements `executor/port.ts` with the operations of `lua/rounds.ts` and `lua/callers.ts`. */
import { must } from "../../base/assert.ts";
import { utf8, type Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { RedisReply } from "../../base/ports/redis.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { keyValue } from "../commands/dialect.ts";
import type { Lane } from "../commands/lane.ts";
import { summarize } from "../commands/notices.ts";
import type { StoreTime } from "../commands/store-time.ts";
import type * as port from "../executor/port.ts";
import { Interrupted } from "../executor/port.ts";
import { pageOf } from "../executor/read-ahead.ts";
import type { Capacity } from "./capacity.ts";
import type { CommitLock, Sent } from "./commit-lock.ts";
import type { Connection, Request } from "./connection.ts";
import { failureOf, isCancelled, isTransient, noRoom } from "./errors.ts";
import { RESERVES } from "./lua/checks.ts";
import { ROUNDS_SUFFIX } from "./lua/rounds.ts";
import { EMPTY_READ } from "./messages.ts";
import { bytesOf, DIALECT, mapPairs, rowOf, type List } from "./replies.ts";

/**
 * After this many rounds in a row that have committed despite other clients' changes, a client
 * stops fetching those changes. If each of n clients read them all, the work would grow as n².
 */
const SKIPS_CHANGES_FROM = 8;
/**
 * A client that skips changes needs pages only if its round is refused. With more scans than this,
 * it sends the round without them, and fetches the pages after a refusal.
 */
const SKIPS_SCANS_ABOVE = 16;

interface LinkOptions {
  readonly label: string;
  /** Names this client while it is the executor. */
  readonly name: string;
  readonly connection: Connection;
  /** The lane of the plain commits. */
  readonly lane: Lane;
  readonly lock: CommitLock;
  readonly capacity: Capacity;
  readonly time: StoreTime;
  readonly isNotified: () => boolean;
}

export class ExecutorLink implements port.ExecutorBackend, port.Link {
  readonly caller: string;
  readonly keyBytesMax: number = DIALECT.keyBytesMax;
  readonly isUnversioned = DIALECT.isUnversioned;
  readonly bypassing: readonly string[] = ["suppression/once/", "selection/contention/"];
  readonly announcesPosts = true;
  readonly #options: LinkOptions;
  #independentRounds = 0;
  /** True from a round for which Redis had no room until its calls run again. */
  #wasRefused = false;

  constructor(options: LinkOptions) {
    this.caller = options.connection.client;
    this.#options = options;
  }

  get tokenBase(): number {
    return must(this.#options.connection.store, "the store").tokenBase;
  }

  get skips(): port.ExecutorBackend["skips"] {
    return must(this.#options.connection.store, "the store").skips;
  }

  /** A user without channels cannot notify others either, so they would miss its posts and answers. */
  get canUseExecutor(): boolean {
    return this.isNotified;
  }

  get isNotified(): boolean {
    return this.#options.isNotified();
  }

  get requireRoom(): port.ExecutorBackend["requireRoom"] {
    const { full } = this.#options.capacity;
    if (full === undefined) return undefined;
    return (purpose) => {
      if (RESERVES[purpose] < full.reserve) throw new QuorateError(noRoom(this.#options.label));
    };
  }

  now(): number {
    return this.#options.time.now();
  }

  isExternal(): boolean {
    return false;
  }

  withLink<R>(work: (link: port.Link) => Promise<R>): Promise<R> {
    const { lane, connection, capacity } = this.#options;
    return lane.lend(async () => {
      if (!connection.isOpen) await this.#prepare(() => connection.open());
      // While Redis is full, calls can fail without a commit, so probe whether it has free memory
      // again. Skip the probe just after Redis has refused a round, because the small probe could
      // fit even though the round does not.
      const probes = capacity.full !== undefined && !this.#wasRefused;
      this.#wasRefused = false;
      if (probes) await this.#prepare((limitMs) => capacity.sendIfRoom(EMPTY_READ, limitMs));
      return await work(this);
    });
  }

  async sync(request: port.SyncRequest, takesLock: boolean): Promise<port.Snapshot> {
    const { lock } = this.#options;
    const message = { ...this.#encode("sync", request), takesLock, needsLock: takesLock };
    const sent = await this.#attempt((limitMs) => lock.send(message, { limitMs }), false);
    return snapshotOf(request, sent);
  }

  async commit(request: port.SyncRequest, round: port.Round): ReturnType<port.Link["commit"]> {
    const { lock, capacity, lane } = this.#options;
    const skipsChanges = this.#independentRounds >= SKIPS_CHANGES_FROM;
    if (skipsChanges && request.scans.length > SKIPS_SCANS_ABOVE)
      request = { ...request, scans: [] };
    const { since } = request;
    const message = Object.assign(this.#encode("round", request), encodeRound(round, since), {
      skipsChanges,
    });
    const send = (limitMs: number): Promise<Sent | undefined> =>
      capacity.full === undefined
        ? capacity.sendIfRoom(message, limitMs)
        : capacity.sendToFull(message, limitMs);
    const sent = await this.#attempt(send, true);
    // Redis has just become full. The calls run again, and those that add data then fail.
    this.#wasRefused = sent === undefined;
    if (sent === undefined) throw new Interrupted(false);
    lock.noteReleased();
    lane.noteWritten();
    const result = { verdict: verdictOf((sent.reply as List)[5]), ...snapshotOf(request, sent) };
    if (result.verdict.kind !== "committed" || round.reads === undefined)
      this.#independentRounds = 0;
    else if (result.revision > since) this.#independentRounds++;
    return result;
  }

  async post(post: port.Post): Promise<port.Term | undefined> {
    const term = termOf(await this.#send("post", post, post.calls));
    this.#options.lane.noteWritten();
    return term;
  }

  async inquire(message: port.Message): Promise<port.Inquiry> {
    const [answer, isWaiting, term] = (await this.#send("inquire", message)) as List;
    return { answer: textOf(answer), isWaiting: isWaiting === 1, term: termOf(term) };
  }

  async withdraw(message: port.Message): Promise<string | undefined> {
    const caller = "calls" in message ? this.caller : this.caller + ROUNDS_SUFFIX;
    return textOf(await this.#send("withdraw", { ...message, caller }));
  }

  async resign(): Promise<void> {
    await this.#send("resign");
  }

  #encode(op: string, { since, scans, rescans, claim }: port.SyncRequest): Request {
    return {
      op,
      caller: this.caller,
      tokenBase: this.tokenBase,
      skips: this.#options.connection.store?.skipsText,
      since,
      scans: scans.map(encodeScan),
      rescans: rescans.map(encodeScan),
      claim: claim && { ...claim, name: utf8(this.#options.name) },
    };
  }

  #send(op: string, message: Partial<port.Post> = {}, text = ""): Promise<RedisReply> {
    const { caller = this.caller, sequence, until } = message;
    const request = { op, caller, sequence, until };
    const { connection } = this.#options;
    return this.#attempt((limitMs) => connection.send(request, { limitMs, text }), true);
  }

  /** Ignores a permanent error. The next request gets it again, and can report it to the calls. */
  async #prepare(send: (limitMs: number) => Promise<unknown>): Promise<void> {
    await this.#attempt(send, false).catch((error: unknown) => {
      if (error instanceof Interrupted) throw error;
    });
  }

  async #attempt<R>(send: (limitMs: number) => Promise<R>, changes: boolean): Promise<R> {
    try {
      return await this.#options.lane.attempt(send);
    } catch (error) {
      if (isTransient(error)) throw new Interrupted(changes && !isCancelled(error), error);
      throw new QuorateError(failureOf(error, this.#options.label, "definite"), error);
    }
  }
}

function encodeScan({ from, to, limit, reverse, readsAhead }: port.Scan): unknown {
  return [from, to, limit, reverse, readsAhead];
}

function encodeRound(round: port.Round, since: number): object {
  const { guesses, reads } = round;
  const writes: unknown[] = [];
  for (const { revision, key, kv } of round.writes) writes.push(revision, key, encodeRow(kv));
  return {
    needsLock: true,
    sequence: round.isAnswered ? round.sequence : undefined,
    until: round.until,
    headroom: round.headroom,
    guesses: guesses.keys.length + guesses.ranges.length > 0 ? encodeExpected(guesses) : undefined,
    reads: reads && encodeExpected(reads),
    writes,
    summary: JSON.stringify(summarize(round.writes, since + round.headroom) ?? [null, null]).slice(
      1,
      -1,
    ),
    leases: round.leases.map(String),
    answers: round.answers.map(({ post, answer }) => [
      post.caller,
      post.sequence,
      answer,
      post.until,
    ]),
  };
}

function encodeRow(kv: KeyValue | undefined): string | false {
  if (kv === undefined) return false;
  return `${kv.createRevision} ${kv.modRevision} ${kv.version} ${kv.lease} ${kv.value}`;
}

function encodeExpected({ keys, ranges }: port.Expectation): object {
  return {
    keys: keys.map(({ key }) => key),
    revisions: keys.map(({ modRevision }) => modRevision),
    ranges: ranges.map(({ from, to, count }) => [from, to, count]),
  };
}

function changeOf(key: Bytes, row: RedisReply): port.Change | port.Omission {
  if (row === 0) return { key, kv: "omitted" };
  return { key, kv: row === null ? undefined : kvOf(key, row) };
}

function snapshotOf(request: port.SyncRequest, { reply, hasWaited }: Sent): port.Snapshot {
  const [revision, changes, pages, term, posts] = reply as [
    number,
    List | null,
    List[],
    List,
    List[],
  ];
  const requested = [...request.scans, ...request.rescans];
  return {
    revision,
    changes: changes === null ? undefined : mapPairs(changes, changeOf),
    pages: pages.map(([isComplete, rows, largeKey], at) =>
      pageOf(
        requested[at] as port.Scan,
        isComplete === 1,
        mapPairs(rows, kvOf),
        largeKey ? bytesOf(largeKey) : undefined,
      ),
    ),
    term: termOf(term),
    posts: posts.map(([caller, sequence, until, calls]) => ({
      caller: bytesOf(caller),
      sequence: sequence as number,
      until: until as number,
      calls: bytesOf(calls),
    })),
    hasWaited,
  };
}

function kvOf(key: Bytes, row: RedisReply): KeyValue {
  return keyValue(DIALECT, rowOf(key, row));
}

function textOf(reply: RedisReply | undefined): string | undefined {
  return reply === null ? undefined : bytesOf(reply);
}

function termOf(reply: RedisReply | undefined): port.Term | undefined {
  if (reply === null) return undefined;
  const [holder, silentMs, lagMs, slowness] = reply as [Uint8Array, number, number, number];
  return { holder: bytesOf(holder), silentMs, lagMs, slowness };
}

function verdictOf(reply: RedisReply | undefined): port.Verdict {
  if (reply === null || reply === 1) return { kind: reply === 1 ? "committed" : "refused" };
  return {
    kind: "missing",
    leases: (reply as List).map((id) => BigInt(bytesOf(id))),
    external: [],
  };
}
