/** The PostgreSQL connection port. Errors from the server have their SQLSTATE in `code`. */

export type SqlRow = Readonly<Record<string, unknown>>;

/** One statement with parameters, which returns no rows. */
export interface SqlStatement {
  readonly text: string;
  readonly values?: string[];
}

/** One connection. It keeps the process alive only while a statement is in flight. */
export interface SqlSession {
  /**
   * Runs the statements `before` and then those of `text`, in one round trip. Resolves with the last
   * non-empty result set, or rejects with the first error. The server receives all of `text` before
   * it runs any of it. It may run `text` even if one of `before` has failed.
   */
  query(text: string, before?: readonly SqlStatement[]): Promise<readonly SqlRow[]>;
  /** Returns the bytes that the socket has received so far. */
  bytesRead?(): number;
  /** Closes the connection at once. */
  close(): void;
}

export interface SqlEvents {
  /** `senderId` is the id of the server process whose session has sent the notification. */
  notified(channel: string, payload: string, senderId: number): void;
  /** Called when the connection breaks. */
  broken(): void;
}

export type SqlConnect = (events: SqlEvents) => Promise<SqlSession>;
