/**
 * Sends messages to PostgreSQL. A message is one call of an SQL function. It
 * takes one round trip and leaves no session state behind.
 *
 * Each reply includes the store's time, from which the client estimates the store's clock. Each
 * commit includes a lower bound for that time, which keeps it running if the server's clock is set
 * back.
 */
import type { Clock } from "../../base/ports/clock.ts";
import { RETENTION_MS } from "./commit-sql.ts";
import type { Connection } from "./connection.ts";
import type { Entry, Results, Send } from "./lane.ts";
import { jsonLiteral } from "./rows.ts";
import { CLOCK_STEP_MS } from "./time-sql.ts";
import type { Notice } from "./notices.ts";

/**
 * The minimum interval between a client's requests to delete old history. The deletion runs as part
 * of a commit.
 */
const TIDY_MS = 100;
/**
 * Overrides the database's default isolation level. A statement must see the changes that were
 * committed while its transaction waited for a lock.
 */
export const ISOLATION = "transaction isolation level read committed";
/** The store's time advances by at least this share of the local monotonic time. */
const RATE_MIN = 0.9;

export interface Reply {
  readonly revision: number;
  readonly time: number;
  /** The earliest expiry time of any lease. */
  readonly nextExpiry: number | null;
  readonly notice?: Notice | null;
}

interface Batch extends Reply {
  readonly results: Results;
}

export class Messages {
  /** True if the last reply showed that the server's clock was set back. A commit repairs that. */
  isClockBehind = false;
  readonly #schema: string;
  readonly #caller: string;
  readonly #clock: Clock;
  readonly #onReply: (reply: Reply) => void;
  #sequence = 0;
  #tidiedAt = -Infinity;
  /** The server's time minus the local monotonic time. */
  #offsetMs = -Infinity;
  /** The offset of the lower bound that `#earliest` returns. */
  #earliestOffsetMs = 0;

  constructor(schema: string, caller: bigint, clock: Clock, onReply: (reply: Reply) => void) {
    this.#schema = schema;
    this.#caller = String(caller);
    this.#clock = clock;
    this.#onReply = onReply;
  }

  /** Returns the server's estimated time, in ms since 1970. The error is at most one round trip. */
  now(): number {
    return Math.floor(this.#clock.monotonicMs() + this.#offsetMs);
  }

  async read(connection: Connection, entries: readonly Entry[], limitMs: number): Promise<Results> {
    const commands = entries.map(({ command }) => command);
    const begin = `set ${ISOLATION}; lock table ${this.#schema}.keys in access share mode;`;
    return (await this.send<Batch>(connection, begin + this.call("read", commands), limitMs))
      .results;
  }

  commit(connection: Connection, entries: readonly Entry[]): Send {
    const commands = entries.map(({ command }) => command);
    const message = { caller: this.#caller, sequence: ++this.#sequence, commands };
    // After this time a retry is unsafe, because the stored reply to the first attempt may have
    // been deleted.
    const repeatUntil = this.now() + RETENTION_MS / 2;
    return async (limitMs, isRepeated) => {
      // JSON turns an infinite deadline into null, which never passes.
      const deadlines = entries.map((entry) =>
        entry.isWanted ? Math.max(0, Math.ceil(entry.deadline + this.#offsetMs)) : 0,
      );
      const attempt = { deadlines, ...this.upkeep(), ...(isRepeated && { repeatUntil }) };
      const text = `set ${ISOLATION};${this.call("commit", { ...message, ...attempt })}`;
      return (await this.send<Batch>(connection, text, limitMs)).results;
    };
  }

  /** Returns the fields with which every commit keeps the time running and deletes old rows. */
  upkeep(): { readonly earliest: number; readonly tidy: boolean } {
    const at = this.#clock.monotonicMs();
    const tidy = at - this.#tidiedAt >= TIDY_MS;
    if (tidy) this.#tidiedAt = at;
    return { earliest: this.#earliest(), tidy };
  }

  /** Returns the statement that calls the SQL function `name`. */
  call(name: string, argument: unknown): string {
    return ` select ${this.#schema}.${name}(${jsonLiteral(argument)}) as reply`;
  }

  /** Returns a time that the store has certainly reached. */
  #earliest(): number {
    return Math.floor(RATE_MIN * this.#clock.monotonicMs() + this.#earliestOffsetMs);
  }

  async send<R extends Reply>(connection: Connection, text: string, limitMs: number): Promise<R> {
    const [sentAt, earliest] = [this.#clock.monotonicMs(), this.#earliest()];
    const [row] = await connection.query(text, undefined, limitMs);
    const reply = JSON.parse(row?.["reply"] as string) as R;
    this.isClockBehind = reply.time < earliest - CLOCK_STEP_MS;
    if (!this.isClockBehind) this.#adjustClock(reply.time, sentAt);
    this.#onReply(reply);
    return reply;
  }

  /**
   * The server read `time`, rounded down, at some point during the round trip. That gives a range
   * of possible clock offsets. The estimate changes only if it is outside this range, so that a
   * slow reply does not make it worse.
   */
  #adjustClock(time: number, sentAt: number): void {
    const now = this.#clock.monotonicMs();
    this.#offsetMs = Math.min(Math.max(this.#offsetMs, time - now), time + 1 - sentAt);
    this.#earliestOffsetMs = Math.max(this.#earliestOffsetMs, time - RATE_MIN * now);
  }
}
