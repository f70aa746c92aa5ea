/**
 * One kept connection, which is made anew when it has broken.
 *
 * Invariants:
 * I1 statements go out one after another.
 * I2 nothing waits without a limit. A connection that does not answer in time is closed, and the next one gets twice as long.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { SqlConnect, SqlEvents, SqlRow, SqlSession } from "../../base/ports/sql.ts";
import { isTransient } from "./errors.ts";

const CONNECT_MS = 10_000;
const ANSWER_MS = 3_000;
const ANSWER_MAX_MS = 60_000;

export class Connection {
  /** Set by the caller that begins a transaction. It ends with the connection. */
  inTransaction = false;
  readonly #connect: SqlConnect;
  readonly #clock: Clock;
  readonly #events: SqlEvents | undefined;
  #session: SqlSession | undefined;
  #opening: Promise<SqlSession> | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #answerMs = ANSWER_MS;
  #isClosed = false;

  constructor(connect: SqlConnect, clock: Clock, events?: SqlEvents) {
    this.#connect = connect;
    this.#clock = clock;
    this.#events = events;
  }

  /** Connects unless it is connected. */
  async open(): Promise<SqlSession> {
    if (this.#isClosed) throw new Error("the connection has been closed");
    if (this.#session !== undefined) return this.#session;
    this.#opening ??= this.#within(this.#dial(), CONNECT_MS).finally(() => {
      this.#opening = undefined;
    });
    return await this.#opening;
  }

  /** One attempt. Rejects with the error of the driver. */
  query(text: string, values?: readonly unknown[], answerMs?: number): Promise<readonly SqlRow[]> {
    const rows = this.#last.then(async () => {
      const session = await this.open();
      try {
        const answer = await this.#within(session.query(text, values), answerMs ?? this.#answerMs);
        this.#answerMs = ANSWER_MS;
        return answer;
      } catch (error) {
        if (this.inTransaction || isTransient(error)) this.drop();
        throw error;
      }
    });
    this.#last = rows.catch(() => {});
    return rows;
  }

  /** Ends the present connection. The next statement makes another. */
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
    // It may break before it is handed over. Then its first statement fails.
    let session: SqlSession | undefined = undefined;
    session = await this.#connect({
      notified: (channel, payload) => this.#events?.notified(channel, payload),
      broken: () => {
        if (this.#session === session) this.drop();
      },
    });
    // An attempt that was given up may succeed after all.
    if (this.#isClosed || this.#session !== undefined) session.close();
    else this.#session = session;
    return this.#session ?? session;
  }

  #within<T>(work: Promise<T>, limitMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      const late = (): void => {
        this.#answerMs = Math.min(2 * this.#answerMs, ANSWER_MAX_MS);
        reject(new Error(`no answer within ${limitMs} ms`));
      };
      const cancel = this.#clock.after(limitMs, late, { idle: true });
      void work.then(resolve, reject).then(cancel);
    });
  }
}
