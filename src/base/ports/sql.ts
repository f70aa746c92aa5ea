/** The PostgreSQL connection port. Errors from the server have their SQLSTATE in `code`. */

export type SqlRow = Readonly<Record<string, unknown>>;

/** One connection. It keeps the process alive only while a statement is in flight. */
export interface SqlSession {
  /**
   * Runs a query. Without `values`, `text` may contain several statements. Resolves with the last
   * non-empty result set.
   */
  query(text: string, values?: readonly unknown[]): Promise<readonly SqlRow[]>;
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
