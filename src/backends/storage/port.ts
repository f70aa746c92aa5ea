/** The interface of a custom backend: an ordered map with transactions and a clock. */

/** A store that `storageBackend` turns into a backend. */
export interface Storage {
  /** Names the store in messages, such as `mysql://db.internal`. Leave passwords out. */
  readonly label: string;
  /** How durable a commit is when `transaction` resolves. The store must always meet this level. */
  readonly durability: "process" | "disk" | "majority";
  /**
   * Runs `work` in a transaction, commits it, and returns the result of `work`.
   *
   * - Transactions take effect one at a time, across all processes. Each sees every transaction
   *   that resolved before it began.
   * - If `work` throws, none of its writes take effect. Rethrow the error.
   * - After a conflict, you may roll back and call `work` again. Never do so after a commit whose
   *   outcome is unknown. Throw instead: the caller gets an indefinite UNAVAILABLE.
   */
  transaction<T>(work: (tx: StorageTransaction) => Promise<T>): Promise<T>;
}

/**
 * One transaction. Keys consist of `0-9` and `a-z`, and values are JSON text. Quorate awaits each
 * call before it makes the next.
 */
export interface StorageTransaction {
  /** The time on the store's own clock, in ms since 1970. Leases and deadlines use this time. */
  readonly nowMs: number;
  /**
   * Returns the first `limit` rows with `from <= key < end`, in the order of their keys. It sees the
   * writes of this transaction. It may stop early, but must return a row if there is one.
   */
  range(from: string, end: string, limit: number): Promise<readonly StorageRow[]>;
  /** Inserts the row, or replaces its value. */
  put(key: string, value: string): Promise<unknown>;
  /** Deletes the row if it exists. */
  delete(key: string): Promise<unknown>;
}

export interface StorageRow {
  readonly key: string;
  readonly value: string;
}
