/**
 * Messages: calls of the SQL functions `read` and `commit`. Each is one round trip, and leaves nothing behind in its session.
 * Their replies also tell the time of the server.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Command, Result } from "./commands.ts";
import { KEPT_MS, lockSql } from "./commit-sql.ts";
import type { Connection } from "./connection.ts";
import type { Send } from "./lane.ts";
import { literal } from "./rows.ts";
import type { Notice } from "./watches.ts";

/** A commit also deletes old history if this client has not asked for that so long, ms. */
const TIDY_MS = 100;
/** PostgreSQL ends the connection of a client that holds the commit lock and is silent so long, ms. */
const SILENT_MS = 500;
/** Whatever the default of the database is: a statement must see what was committed while it waited for a lock. */
const ISOLATION = "transaction isolation level read committed";

export interface Reply {
  readonly revision: number;
  readonly time: number;
  /** When the first lease ends. */
  readonly nextExpiry: number | null;
  readonly results: readonly Result[];
  readonly notice?: Notice | null;
}

export class Messages {
  readonly #schema: string;
  readonly #caller: string;
  readonly #clock: Clock;
  readonly #heard: (reply: Reply) => void;
  #sequence = 0;
  #tidiedAt = -Infinity;
  /** The time of the server less the monotonic time here. */
  #offsetMs = -Infinity;

  constructor(schema: string, caller: bigint, clock: Clock, heard: (reply: Reply) => void) {
    this.#schema = schema;
    this.#caller = String(caller);
    this.#clock = clock;
    this.#heard = heard;
  }

  /** The time of the server, ms since 1970. It is off by at most one round trip. */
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
      : `begin ${ISOLATION}; set local idle_in_transaction_session_timeout = ${SILENT_MS}; select ${lockSql(this.#schema)};`;
    connection.inTransaction = true;
    return this.#send(connection, begin + this.#call("read", [command]));
  }

  commit(connection: Connection, commands: readonly Command[]): Send {
    const at = this.#clock.monotonicMs();
    const tidy = at - this.#tidiedAt >= TIDY_MS;
    if (tidy) this.#tidiedAt = at;
    const message = { caller: this.#caller, sequence: ++this.#sequence, tidy, commands };
    // Later the record of the first copy may be gone.
    const repeatUntil = this.now() + KEPT_MS / 2;
    return async (isRepeated) => {
      const call = this.#call("commit", isRepeated ? { ...message, repeatUntil } : message);
      const text = connection.inTransaction ? `${call}; commit` : `set ${ISOLATION};${call}`;
      const results = await this.#send(connection, text);
      connection.inTransaction = false;
      return results;
    };
  }

  #call(name: string, argument: unknown): string {
    return ` select ${this.#schema}.${name}(${literal(argument)}) as reply`;
  }

  async #send(connection: Connection, text: string): Promise<readonly Result[]> {
    const sentAt = this.#clock.monotonicMs();
    const [row] = await connection.query(text);
    const reply = JSON.parse(row?.["reply"] as string) as Reply;
    // The server read its clock between the two instants, and cut the fraction. A slow reply does not spoil a better estimate.
    const least = reply.time - this.#clock.monotonicMs();
    this.#offsetMs = Math.min(Math.max(this.#offsetMs, least), reply.time + 1 - sentAt);
    this.#heard(reply);
    return reply.results;
  }
}
