/**
 * Sends messages to PostgreSQL. A message is one call of the SQL function `read` or `commit`. It
 * takes one round trip and leaves no session state behind.
 *
 * Each reply includes the server's time, from which the client estimates the server's clock.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Command, Result } from "./commands.ts";
import { RETENTION_MS, lockSql } from "./commit-sql.ts";
import type { Connection } from "./connection.ts";
import type { Send } from "./lane.ts";
import { jsonLiteral } from "./rows.ts";
import type { Notice } from "./watches.ts";

/**
 * The minimum interval between a client's requests to delete old history. The deletion runs as part
 * of a commit.
 */
const TIDY_MS = 100;
/** PostgreSQL disconnects a client that is idle for this long while it holds the commit lock. */
const LOCK_IDLE_TIMEOUT_MS = 500;
/**
 * Overrides the database's default isolation level. A statement must see the changes that were
 * committed while its transaction waited for a lock.
 */
const ISOLATION = "transaction isolation level read committed";

export interface Reply {
  readonly revision: number;
  readonly time: number;
  /** The earliest expiry time of any lease. */
  readonly nextExpiry: number | null;
  readonly results: readonly Result[];
  readonly notice?: Notice | null;
}

export class Messages {
  readonly #schema: string;
  readonly #caller: string;
  readonly #clock: Clock;
  readonly #onReply: (reply: Reply) => void;
  #sequence = 0;
  #tidiedAt = -Infinity;
  /** The server's time minus the local monotonic time. */
  #offsetMs = -Infinity;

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

  read(connection: Connection, commands: readonly Command[]): Promise<readonly Result[]> {
    const begin = `set ${ISOLATION}; lock table ${this.#schema}.keys in access share mode;`;
    return this.#send(connection, begin + this.#call("read", commands));
  }

  /** Reads under the commit lock, and keeps the lock until the next commit on `connection`. */
  readLocked(connection: Connection, command: Command): Promise<readonly Result[]> {
    const begin = connection.inTransaction
      ? ""
      : `begin ${ISOLATION}; set local idle_in_transaction_session_timeout = ${LOCK_IDLE_TIMEOUT_MS}; select ${lockSql(this.#schema)};`;
    connection.inTransaction = true;
    return this.#send(connection, begin + this.#call("read", [command]));
  }

  commit(connection: Connection, commands: readonly Command[]): Send {
    const at = this.#clock.monotonicMs();
    const tidy = at - this.#tidiedAt >= TIDY_MS;
    if (tidy) this.#tidiedAt = at;
    const message = { caller: this.#caller, sequence: ++this.#sequence, tidy, commands };
    // After this time a retry is unsafe, because the stored reply to the first attempt may have
    // been deleted.
    const repeatUntil = this.now() + RETENTION_MS / 2;
    return async (isRepeated) => {
      const call = this.#call("commit", isRepeated ? { ...message, repeatUntil } : message);
      const text = connection.inTransaction ? `${call}; commit` : `set ${ISOLATION};${call}`;
      const results = await this.#send(connection, text);
      connection.inTransaction = false;
      return results;
    };
  }

  #call(name: string, argument: unknown): string {
    return ` select ${this.#schema}.${name}(${jsonLiteral(argument)}) as reply`;
  }

  async #send(connection: Connection, text: string): Promise<readonly Result[]> {
    const sentAt = this.#clock.monotonicMs();
    const [row] = await connection.query(text);
    const reply = JSON.parse(row?.["reply"] as string) as Reply;
    // The server read its clock, rounded down, at some point during the round trip. That gives a
    // range of possible clock offsets. Adjust the estimate only if it is outside this range, so
    // that a slow reply does not make it worse.
    const least = reply.time - this.#clock.monotonicMs();
    this.#offsetMs = Math.min(Math.max(this.#offsetMs, least), reply.time + 1 - sentAt);
    this.#onReply(reply);
    return reply.results;
  }
}
