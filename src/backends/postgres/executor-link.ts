/** Implements `executor/port.ts` with the functions of `executor-sql.ts`, on the commit connection. */
import type { Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { asciiJson } from "../../contract/json-data.ts";
import type { Reply } from "../commands/client.ts";
import { keyValue, hasNotRun, type Row } from "../commands/dialect.ts";
import { escapeBytes, unescapeBytes } from "../commands/escape.ts";
import type { Lane } from "../commands/lane.ts";
import { summarize } from "../commands/notices.ts";
import type * as port from "../executor/port.ts";
import { Interrupted } from "../executor/port.ts";
import { pageOf } from "../executor/read-ahead.ts";
import type { Access } from "./access.ts";
import { TURN_MS } from "./commit-sql.ts";
import { type Connection, DATA, ISOLATION } from "./connection.ts";
import { failureOf, isTransient, sqlState, FAULTS } from "./errors.ts";
import type { Messages } from "./messages.ts";
import { KEY_BYTES_MAX } from "./read-sql.ts";
import { DIALECT } from "./rows.ts";
import { STAGED } from "./transactions/staged.ts";

/** Raised if a withdrawal inserted its row into `replies` first. The round is then rolled back. */
const UNIQUE_VIOLATION = "23505";

interface LinkOptions {
  readonly schema: string;
  readonly label: string;
  readonly clock: Clock;
  readonly caller: string;
  /** Names this client while it is the executor. */
  readonly name: string;
  readonly tokenBase: number;
  readonly connection: Connection;
  /** The lane that owns `connection`. */
  readonly lane: Lane;
  readonly messages: Messages;
  readonly access: Access;
  readonly isNotified: () => boolean;
}

interface SyncReply extends Reply {
  /** The revision before the round's writes. */
  readonly base: number;
  readonly changes:
    | readonly (Row | readonly [deleted: string] | readonly [omitted: string, value: null])[]
    | null;
  readonly pages: readonly (readonly [
    isComplete: boolean,
    rows: readonly Row[],
    largeKey: string | null,
  ])[];
  readonly term: port.Term | null;
  readonly posts: readonly [caller: string, sequence: number, until: number, calls: string][];
  readonly hasWaited: boolean;
  readonly tokenBase: number;
}

interface RoundReply extends SyncReply {
  readonly isCommitted: boolean;
  readonly missing: readonly [leases: number[], staged: number[]] | null;
}

export class ExecutorLink implements port.ExecutorBackend, port.Link {
  readonly caller: string;
  /** Changes when a move loads the store. A round that used an outdated token base is refused. */
  tokenBase: number;
  readonly keyBytesMax: number = KEY_BYTES_MAX;
  readonly #options: LinkOptions;
  /** How long the latest `sync` took that did not wait for the lock, up to `TURN_MS`. */
  #roundTripMs = 0;

  constructor(options: LinkOptions) {
    this.caller = options.caller;
    this.tokenBase = options.tokenBase;
    this.#options = options;
  }

  get skips(): port.ExecutorBackend["skips"] {
    return this.#options.messages.skips;
  }

  get canUseExecutor(): boolean {
    return !this.#options.access.isReadOnly;
  }

  get isNotified(): boolean {
    return this.#options.isNotified();
  }

  requireWritable(): void {
    this.#options.access.requireWritable();
  }

  now(): number {
    return this.#options.messages.time.now();
  }

  isExternal(key: Bytes): boolean {
    return key.startsWith(STAGED);
  }

  withLink<R>(work: (link: port.Link) => Promise<R>): Promise<R> {
    const { lane, connection } = this.#options;
    return lane.lend(async () => {
      if (!connection.isOpen) await this.#attempt(() => connection.open(), false);
      return await work(this);
    });
  }

  async sync(request: port.SyncRequest, takesLock: boolean): Promise<port.Snapshot> {
    const { clock, connection, messages } = this.#options;
    // PostgreSQL counts the round trip as idle time. Without that allowance, a distant client would
    // lose its connection after a short pause.
    const idleMs = TURN_MS + this.#roundTripMs;
    const limit = takesLock ? `set local idle_in_transaction_session_timeout = ${idleMs};` : "";
    const data = { ...this.#encode(request), takesLock };
    connection.keepsTransaction ||= takesLock;
    const send = (limitMs: number): Promise<SyncReply> =>
      messages.send(connection, limit + messages.call("sync"), data, limitMs);
    const sentAt = clock.monotonicMs();
    const reply = await this.#attempt(send, false);
    const tookMs = Math.floor(clock.monotonicMs() - sentAt);
    if (!reply.hasWaited) this.#roundTripMs = Math.min(tookMs, TURN_MS);
    this.tokenBase = reply.tokenBase;
    return snapshotOf(request, reply);
  }

  async commit(request: port.SyncRequest, round: port.Round): ReturnType<port.Link["commit"]> {
    const { connection, messages } = this.#options;
    const fields = { ...this.#encode(request), ...encodeRound(round, request.since) };
    const data = {
      ...fields,
      ...messages.upkeep(),
      tokenBase: this.tokenBase,
      skips: this.skips,
    };
    connection.keepsTransaction = false;
    const send = (limitMs: number): Promise<RoundReply> =>
      messages.send(connection, messages.call("commit_round"), data, limitMs);
    const reply = await this.#attempt(send, true);
    this.tokenBase = reply.tokenBase;
    this.#options.lane.noteWritten();
    return { ...snapshotOf(request, reply), verdict: verdictOf(round, reply) };
  }

  async post(post: port.Post): Promise<port.Term | undefined> {
    const args = [post.sequence, post.until, this.now(), `${DATA}::json::text`];
    const term = await this.#select<port.Term>("post_calls", args, post.calls);
    this.#options.lane.noteWritten();
    return term ?? undefined;
  }

  async inquire({ sequence, until }: port.Message): Promise<port.Inquiry> {
    const found = await this.#select<port.Inquiry>("inquire", [sequence, until]);
    const { answer, isWaiting = false, term } = found ?? {};
    return { answer: answer ?? undefined, isWaiting, term: term ?? undefined };
  }

  async withdraw({ sequence, until }: port.Message): Promise<string | undefined> {
    return (await this.#select<string>("withdraw", [sequence, until])) ?? undefined;
  }

  async resign(): Promise<void> {
    await this.#select("resign", []);
  }

  #encode({ since, scans, rescans, claim }: port.SyncRequest): object {
    return {
      caller: this.caller,
      since,
      scans: scans.map(encodeScan),
      rescans: rescans.map(encodeScan),
      claim: claim && { ...claim, name: asciiJson(this.#options.name).slice(1, -1) },
    };
  }

  /** Calls an SQL function whose first argument is this client, and which returns JSON or nothing. */
  async #select<R>(
    name: string,
    args: readonly (string | number)[],
    json?: string,
  ): Promise<R | null> {
    const { connection, schema } = this.#options;
    const text = `set ${ISOLATION}; select ${schema}.${name}(${[this.caller, ...args].join()}) as reply`;
    const [row] = await this.#attempt((limitMs) => connection.query(text, json, limitMs), true);
    return JSON.parse((row?.["reply"] as string | null) || "null") as R | null;
  }

  async #attempt<R>(send: (limitMs: number) => Promise<R>, changes: boolean): Promise<R> {
    try {
      return await this.#options.lane.attempt(send);
    } catch (error) {
      if (sqlState(error) === UNIQUE_VIOLATION) throw new Interrupted(false, error);
      if (!isTransient(error))
        throw new QuorateError(failureOf(error, this.#options.label, "definite"), error);
      throw new Interrupted(changes && !hasNotRun(FAULTS, error), error);
    }
  }
}

function encodeScan({ from, to, limit, reverse, readsAhead }: port.Scan): unknown {
  return [escapeBytes(from), escapeBytes(to), limit, reverse, readsAhead];
}

function encodeRound(round: port.Round, since: number): object {
  const { guesses, reads, writes } = round;
  return {
    sequence: round.isAnswered ? round.sequence : undefined,
    until: round.until,
    guesses: guesses.keys.length + guesses.ranges.length > 0 ? encodeExpected(guesses) : undefined,
    reads: reads && encodeExpected(reads),
    writes: encodeWrites(writes, since),
    summary: summarize(writes, since),
    // Send an id that exceeds 64 bits as 0. No lease has either id, so it is reported as missing.
    leases: round.leases.map((id) => (BigInt.asIntN(64, id) === id ? String(id) : "0")),
    staged: round.external.map((key) => key.slice(STAGED.length)),
    answers: round.answers.map(({ post, answer }) => [
      post.caller,
      post.sequence,
      post.until,
      answer,
    ]),
  };
}

function encodeExpected({ keys, ranges }: port.Expectation): object {
  return {
    keys: keys.map(({ key, modRevision }) => [escapeBytes(key), modRevision]),
    ranges: ranges.map(({ from, to, count }) => [escapeBytes(from), escapeBytes(to), count]),
  };
}

/** Returns the argument of the SQL function `write_round`. */
function encodeWrites(writes: readonly port.Write[], since: number): unknown {
  const encoded: unknown[][] = [];
  const positions = new Map<Bytes, number>();
  for (const { key, kv, revision } of writes) {
    const position = positions.get(key);
    if (position !== undefined) (encoded[position - 1] as unknown[])[3] = false;
    const previous = position ?? (kv?.version === 1 ? 0 : -1);
    const write: unknown[] = [revision - since, escapeBytes(key), previous, true];
    if (kv !== undefined) {
      const created = kv.createRevision > since ? since - kv.createRevision : kv.createRevision;
      write.push(DIALECT.encodeValue(kv.value), created, kv.version, String(kv.lease));
    }
    positions.set(key, encoded.push(write));
  }
  return encoded;
}

function snapshotOf({ scans, rescans }: port.SyncRequest, reply: SyncReply): port.Snapshot {
  const requested = [...scans, ...rescans];
  return {
    revision: reply.base,
    changes: reply.changes?.map((row) => {
      const key = unescapeBytes(row[0]);
      if (row.length === 2) return { key, kv: "omitted" };
      return { key, kv: row.length === 1 ? undefined : keyValue(DIALECT, row) };
    }),
    pages: reply.pages.map(([isComplete, rows, largeKey], at) =>
      pageOf(
        requested[at] as port.Scan,
        isComplete,
        rows.map((row) => keyValue(DIALECT, row)),
        largeKey ? unescapeBytes(largeKey) : undefined,
      ),
    ),
    term: reply.term ?? undefined,
    posts: reply.posts.map(([caller, sequence, until, calls]) => ({
      caller,
      sequence,
      until,
      calls,
    })),
    hasWaited: reply.hasWaited,
  };
}

function verdictOf(round: port.Round, { isCommitted, missing }: RoundReply): port.Verdict {
  if (missing === null) return { kind: isCommitted ? "committed" : "refused" };
  return {
    kind: "missing",
    leases: round.leases.filter((_, at) => missing[0].includes(at)),
    external: round.external.filter((_, at) => missing[1].includes(at)),
  };
}
