/**
 * A long-lived PostgreSQL connection that reconnects after it breaks.
 *
 * Invariants:
 * - I1 Statements are sent one at a time.
 * - I2 PostgreSQL cancels a statement at its time limit, before the client gives up on the
 *   connection. A server process that waits for a lock does not notice a closed socket, and would
 *   keep its connection slot.
 * - I3 Keys and values are never part of the SQL text, which logs, traces and other sessions show.
 * - I4 A statement with a parameter takes no lock. It only stores the data for the SQL text, which
 *   follows as one simple query and commits. No timeout interrupts PostgreSQL while it waits for the
 *   rest of an extended query, so a client that stalled there would keep its locks.
 *
 * The client sends no cancel requests. One that arrives during a wait for a synchronous standby
 * would leave a commit that is visible but not replicated.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { SqlConnect, SqlEvents, SqlRow, SqlSession } from "../../base/ports/sql.ts";
import { reasonOf, withTimeout, type Dialer } from "../commands/dialer.ts";
import { ReplyTimer } from "../commands/reply-timer.ts";
import { isCancelled, isTransient } from "./errors.ts";

const CONNECT_MS = 10_000;
/** The default time limit of a statement. */
export const LIMIT_MS = 2_000;
const NETWORK_MS = 500;
/**
 * Overrides the database's default isolation level. A statement must see the changes that were
 * committed while its transaction waited for a lock.
 */
export const ISOLATION = "transaction isolation level read committed";
/** The SQL expression for the `json` of `Connection.query`. Its type is `text`. */
export const DATA = "current_setting('quorate.data')";
const SET_DATA = "select where set_config('quorate.data', $1, true) is null";

interface ConnectionOptions {
  readonly events?: SqlEvents;
}

export class Connection {
  /** While this is set, a query with data does not commit. An error or `release` resets it. */
  keepsTransaction = false;
  readonly #timer: ReplyTimer;
  readonly #connect: SqlConnect;
  readonly #clock: Clock;
  readonly #events: SqlEvents | undefined;
  #session: SqlSession | undefined;
  #opening: Promise<SqlSession> | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #isClosed = false;
  #inTransaction = false;

  constructor(connect: SqlConnect, clock: Clock, options: ConnectionOptions = {}) {
    this.#connect = connect;
    this.#clock = clock;
    this.#events = options.events;
    this.#timer = new ReplyTimer(clock);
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
   * `limitMs`, and wait for a lock for half as long.
   *
   * `json` travels as a parameter, and `text` reads it as `DATA`. The transaction is then "read
   * committed". `text` must cast `DATA` to JSON, which fails if the parameter was not stored.
   */
  query(text: string, json?: string, limitMs: number = LIMIT_MS): Promise<readonly SqlRow[]> {
    const lockMs = Math.ceil(limitMs / 2);
    const limits = `set local statement_timeout = ${Math.ceil(limitMs)}; set local lock_timeout = ${lockMs};`;
    // One statement of the message may wait for a lock, and the next may use its whole limit.
    const timeoutMs = Math.ceil(lockMs + limitMs + NETWORK_MS);
    const rows = this.#last.then(async () => {
      const session = await this.open();
      const sentBytes = (json ?? text).length;
      const request = { socket: session, sentBytes, limitMs: timeoutMs };
      try {
        if (json === undefined)
          return await this.#timer.wait(session.query(limits + text), request);
        const begin = this.#inTransaction ? [] : [{ text: `begin ${ISOLATION}` }];
        const before = [...begin, { text: SET_DATA, values: [json] }];
        const end = this.keepsTransaction ? "" : "; commit";
        this.#inTransaction = true;
        const sent = session.query(limits + text + end, before);
        const found = await this.#timer.wait(sent, request);
        if (end !== "") this.#inTransaction = false;
        return found;
      } catch (error) {
        const isBroken = isTransient(error) && !isCancelled(error);
        if (isBroken) this.drop();
        const hasEnded = !isBroken && this.#inTransaction && !(await this.#rollBack(session));
        this.#inTransaction = this.keepsTransaction = false;
        // PostgreSQL translates "FATAL" and "PANIC". An error that has ended the session may be one
        // of them, so it must count as a lost connection.
        throw hasEnded && !isTransient(error)
          ? new Error(reasonOf(error), { cause: error })
          : error;
      }
    });
    this.#last = rows.catch(() => {});
    return rows;
  }

  /** Rolls back an open transaction. Never rejects. */
  async release(): Promise<void> {
    if (this.#inTransaction) await this.query("rollback").catch(() => {});
    this.#inTransaction = this.keepsTransaction = false;
  }

  /** Closes the current session. The next statement reconnects. */
  drop(): void {
    const session = this.#session;
    this.#session = undefined;
    this.#inTransaction = this.keepsTransaction = false;
    session?.close();
    if (session !== undefined) this.#events?.broken();
  }

  close(): void {
    this.#isClosed = true;
    this.drop();
  }

  /** Returns false, and drops the session, if it does not reply. */
  async #rollBack(session: SqlSession): Promise<boolean> {
    const request = { socket: session, sentBytes: 0, limitMs: 0 };
    try {
      await this.#timer.wait(session.query("rollback"), request);
      return true;
    } catch {
      this.drop();
      return false;
    }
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
    const query: typeof session.query = (text, before) =>
      session.query(text, before).catch((error: unknown) => {
        // A standby or a pooler accepts the login, and then fails each statement.
        if (isTransient(error) && !isCancelled(error)) dialer.noteFailure(error);
        throw error;
      });
    return { ...session, query };
  };
}
