/** Connections to PostgreSQL as a port. Errors of the server carry its SQLSTATE in `code`. */

export type SqlRow = Readonly<Record<string, unknown>>;

/** One connection. It does not keep the process alive while no statement is in flight. */
export interface SqlSession {
  /** Without `values`, `text` may hold several statements. Resolves with the rows of the last one that has any. */
  query(text: string, values?: readonly unknown[]): Promise<readonly SqlRow[]>;
  /** Closes the connection at once. */
  close(): void;
}

export interface SqlEvents {
  notified(channel: string, payload: string): void;
  /** The connection has broken. */
  broken(): void;
}

export type SqlConnect = (events: SqlEvents) => Promise<SqlSession>;
