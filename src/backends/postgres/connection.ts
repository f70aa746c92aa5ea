/**
 * A long-lived PostgreSQL connection that reconnects after it breaks.
 *
 * Invariants:
 * - I1 Statements are sent one at a time.
 * - I2 Every wait has a timeout. After a timeout, the connection is closed and the reply timeout
 *   doubles.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { SqlConnect, SqlEvents, SqlRow, SqlSession } from "../../base/ports/sql.ts";
import { isTransient } from "./errors.ts";

const CONNECT_MS = 10_000;
const REPLY_TIMEOUT_MS = 3_000;
const REPLY_TIMEOUT_MAX_MS = 60_000;

export class Connection {
  /** Set by the caller that begins a transaction. Reset when the connection is dropped. */
  inTransaction = false;
  readonly #connect: SqlConnect;
  readonly #clock: Clock;
  readonly #events: SqlEvents | undefined;
  #session: SqlSession | undefined;
  #opening: Promise<SqlSession> | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #timeoutMs = REPLY_TIMEOUT_MS;
  #isClosed = false;

  constructor(connect: SqlConnect, clock: Clock, events?: SqlEvents) {
    this.#connect = connect;
    this.#clock = clock;
    this.#events = events;
  }

  /** Returns the current session, and connects first if there is none. */
  async open(): Promise<SqlSession> {
    if (this.#isClosed) throw new Error("the connection has been closed");
    if (this.#session !== undefined) return this.#session;
    this.#opening ??= this.#withTimeout(this.#dial(), CONNECT_MS).finally(() => {
      this.#opening = undefined;
    });
    return await this.#opening;
  }

  /** Runs a statement without retrying. Rejects with the driver's error. */
  query(text: string, values?: readonly unknown[], timeoutMs?: number): Promise<readonly SqlRow[]> {
    const rows = this.#last.then(async () => {
      const session = await this.open();
      try {
        const result = await this.#withTimeout(
          session.query(text, values),
          timeoutMs ?? this.#timeoutMs,
        );
        this.#timeoutMs = REPLY_TIMEOUT_MS;
        return result;
      } catch (error) {
        if (this.inTransaction || isTransient(error)) this.drop();
        throw error;
      }
    });
    this.#last = rows.catch(() => {});
    return rows;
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
      notified: (channel, payload) => this.#events?.notified(channel, payload),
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

  #withTimeout<T>(work: Promise<T>, limitMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      const onTimeout = (): void => {
        this.#timeoutMs = Math.min(2 * this.#timeoutMs, REPLY_TIMEOUT_MAX_MS);
        reject(new Error(`no reply within ${limitMs} ms`));
      };
      const cancel = this.#clock.after(limitMs, onTimeout, { idle: true });
      void work.then(resolve, reject).then(cancel);
    });
  }
}
