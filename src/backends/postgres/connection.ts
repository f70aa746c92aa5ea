/**
 * A long-lived PostgreSQL connection that reconnects after it breaks.
 *
 * Invariants:
 * - I1 Statements are sent one at a time.
 * - I2 PostgreSQL cancels a statement at its time limit, before the client gives up on the
 *   connection. A server process that waits for a lock does not notice a closed socket, and would
 *   keep its connection slot.
 *
 * The client sends no cancel requests. One that arrives during a wait for a synchronous standby
 * would make an unreplicated commit look successful.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { SqlConnect, SqlEvents, SqlRow, SqlSession } from "../../base/ports/sql.ts";
import { SILENCE_MS } from "../commands/dialect.ts";
import { withTimeout, type Dialer } from "../commands/dialer.ts";
import { isCancelled, isTransient } from "./errors.ts";

const CONNECT_MS = 10_000;
/** The default time limit of a statement. */
export const LIMIT_MS = 2_000;
const NETWORK_MS = 500;

export class Connection {
  /** Set by the caller that begins a transaction. Reset when the connection is dropped. */
  inTransaction = false;
  readonly #connect: SqlConnect;
  readonly #clock: Clock;
  readonly #events: SqlEvents | undefined;
  #session: SqlSession | undefined;
  #opening: Promise<SqlSession> | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(connect: SqlConnect, clock: Clock, events?: SqlEvents) {
    this.#connect = connect;
    this.#clock = clock;
    this.#events = events;
  }

  get isOpen(): boolean {
    return this.#session !== undefined;
  }

  /** Returns the current session, and connects first if there is none. */
  async open(): Promise<SqlSession> {
    if (this.#isClosed) throw new Error("the connection has been closed");
    if (this.#session !== undefined) return this.#session;
    this.#opening ??= withTimeout(this.#clock, this.#dial(), CONNECT_MS).finally(() => {
      this.#opening = undefined;
    });
    return await this.#opening;
  }

  /**
   * Runs a statement without retrying. Rejects with the driver's error. The statement may take
   * `limitMs`, and wait for a lock for half as long. With `values`, only the client has a limit.
   */
  query(
    text: string,
    values?: readonly unknown[],
    limitMs: number = LIMIT_MS,
  ): Promise<readonly SqlRow[]> {
    const lockMs = Math.ceil(limitMs / 2);
    const limits = `set local statement_timeout = ${Math.ceil(limitMs)}; set local lock_timeout = ${lockMs};`;
    // One statement of the message may wait for a lock, and the next may use its whole limit.
    const timeoutMs = Math.max(SILENCE_MS, Math.ceil(lockMs + limitMs + NETWORK_MS));
    const rows = this.#last.then(async () => {
      const session = await this.open();
      try {
        const sql = values === undefined ? limits + text : text;
        return await withTimeout(this.#clock, session.query(sql, values), timeoutMs);
      } catch (error) {
        if (isTransient(error) && !isCancelled(error)) this.drop();
        else if (this.inTransaction)
          await withTimeout(this.#clock, session.query("rollback"), SILENCE_MS).catch(() =>
            this.drop(),
          );
        this.inTransaction = false;
        throw error;
      }
    });
    this.#last = rows.catch(() => {});
    return rows;
  }

  /** Rolls back an open transaction. Never rejects. */
  async release(): Promise<void> {
    if (this.inTransaction) await this.query("rollback").catch(() => {});
    this.inTransaction = false;
  }

  /** Closes the current session. The next statement reconnects. */
  drop(): void {
    const session = this.#session;
    this.#session = undefined;
    this.inTransaction = false;
    session?.close();
    if (session !== undefined) this.#events?.broken();
  }

  close(): void {
    this.#isClosed = true;
    this.drop();
  }

  async #dial(): Promise<SqlSession> {
    // The session may break before `#connect` returns it. Its first statement then fails.
    let session: SqlSession | undefined = undefined;
    session = await this.#connect({
      notified: (...notification) => this.#events?.notified(...notification),
      broken: () => {
        if (this.#session === session) this.drop();
      },
    });
    // A connection attempt may still succeed after its timeout. Close the session if it is no
    // longer needed.
    if (this.#isClosed || this.#session !== undefined) session.close();
    else this.#session = session;
    return this.#session ?? session;
  }
}

/** Returns a version of `connect` whose attempts `dialer` limits. */
export function dialing(connect: SqlConnect, dialer: Dialer): SqlConnect {
  return async (events) => {
    const session = await dialer.dial(() => connect(events));
    const query: typeof session.query = (text, values) =>
      session.query(text, values).catch((error: unknown) => {
        // A standby or a pooler accepts the login, and then fails each statement.
        if (isTransient(error) && !isCancelled(error)) dialer.noteFailure(error);
        throw error;
      });
    return { query, close: () => session.close() };
  };
}
