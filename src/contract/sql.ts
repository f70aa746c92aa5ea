/**
 * Lets a backend in the user's SQL database take part in the user's transactions. A call can be
 * *staged*: it is recorded inside the transaction and runs after the commit.
 *
 * Invariants:
 * - I1 A staged call runs exactly once, shortly after the transaction commits. It never runs if the
 *   transaction rolls back.
 * - I2 The calls of one object run in the order of their commits, and those of one transaction in
 *   the order in which they were staged. Only a `Scope` lets a call pass another.
 * - I3 For each `Settlement`, exactly one of `onCommit` and `onRollback` runs, even if the process
 *   dies.
 * - I4 An open transaction delays only calls that use the same idempotency key or guard.
 */
import type { Bytes } from "../base/bytes.ts";
import type { CallOptions } from "./keyspace.ts";
import type { Procedure } from "./procedure.ts";

/** The most errors that `refusals` returns. */
export const REFUSALS_MAX = 100;

/** The features that `Keyspace.sql` returns. */
export interface SqlSupport {
  /**
   * Takes part in a user's SQL transaction. Throws INVALID if `tx` is not a transaction. A client that
   * reaches the backend over HTTP lacks it.
   */
  readonly join?: Join | undefined;
  /**
   * Waits for the calls that committed transactions have staged for the object `of`, or else for all
   * objects. Callers with the same `of` resume in the order in which they began to wait. Throws
   * TIMEOUT if the timeout elapses, and ABORTED if the signal aborts. Every error is definite. The
   * default timeout starts again while the calls of `of` advance.
   */
  awaitStaged(options?: CallOptions, of?: JoinOptions): Promise<void>;
  /** Returns the errors of the object's staged calls that were set aside, newest first. */
  refusals(of: JoinOptions, options?: CallOptions): Promise<readonly string[]>;
  /**
   * Reads keys as `JoinedTransaction.lock` does, but outside a transaction and without a lock.
   * Returns undefined if an open transaction has locked the first key.
   */
  peek(of: JoinOptions, keys: readonly Bytes[], options?: CallOptions): Promise<Values | undefined>;
  /**
   * The table that stores the highest fencing token of each guard. Without it, guards use keys.
   */
  readonly guardTable?: GuardTable | undefined;
}

export type Join = (tx: unknown, options: JoinOptions) => Promise<JoinedTransaction>;

type Method = (...args: never[]) => unknown;

/**
 * An open PostgreSQL transaction. Pass a `pg` client after `begin`, or the transaction object of
 * postgres.js, Drizzle, Kysely, Knex, Prisma, TypeORM, Sequelize or MikroORM. For any other library,
 * pass a function that runs one statement in the transaction, and returns its rows. A pool, or a
 * connection outside a transaction, is refused with INVALID.
 */
export type SqlTransaction =
  | { readonly query: Method; readonly escapeLiteral: Method }
  | { readonly unsafe: Method; readonly savepoint: Method }
  | { readonly execute: Method; readonly rollback: Method }
  | { readonly executeQuery: Method; readonly isTransaction: boolean }
  | { readonly raw: Method; readonly commit: Method }
  | { readonly $queryRawUnsafe: Method }
  | { readonly toSql: Method; readonly query: Method }
  | { readonly getTreeRepository: Method; readonly withRepository: Method }
  | { readonly commitTransaction: Method; readonly query: Method }
  | { readonly afterCommit: Method }
  | { readonly getTransactionContext: Method }
  | ((
      sql: string,
      values: (string | null)[],
    ) => PromiseLike<readonly object[] | { readonly rows: readonly object[] }>);

/**
 * A procedure call that any process can run later. The procedure must be registered, and its result
 * is discarded. If it throws, the call is marked as failed.
 */
export interface DeferredCall {
  readonly procedure: string;
  readonly args: unknown;
  /** Set if the call takes work away, so that workers must wait for it. */
  readonly isUrgent?: boolean | undefined;
  /** The scope of one item that has an id. */
  readonly scope?: Scope | undefined;
}

/** A job or a run. Each field is in its stored form. */
export type Item = { readonly [Field in "tenant" | "id" | "key"]?: string | undefined };

/** Two calls may run in any order if both have a lane, and they share no mark. */
export interface Scope {
  /** The tenant of the first item. Undefined if any item has none. */
  readonly lane?: string | undefined;
  /** The tenant, id and key of each item, in this order. */
  readonly marks: readonly string[];
}

export function scopeOf(items: readonly Item[]): Scope {
  const all = items.flatMap(({ tenant, id, key }) => [
    tenant && `t${tenant}`,
    id && `i${id}`,
    key && `k${key}`,
  ]);
  const lane = items.every(({ tenant }) => tenant !== undefined) ? items[0]?.tenant : undefined;
  return { lane, marks: all.filter((mark) => mark !== undefined) };
}

/** Creates a `DeferredCall`. For a batch procedure, pass an array with one step. */
export function deferCall<A>(procedure: Procedure<A, unknown>, args: A): DeferredCall {
  return { procedure: procedure.name, args };
}

export interface Settlement {
  readonly onCommit: DeferredCall;
  /**
   * Runs if the transaction rolls back, either completely or to a savepoint set before `prepare`.
   * In both cases, it runs only after the whole transaction has ended.
   */
  readonly onRollback: DeferredCall;
}

/** The values of some keys, in the order in which they were asked for. */
export interface Values {
  readonly values: readonly (Bytes | undefined)[];
  /** The backend's time, in ms since 1970. */
  readonly now: number;
  /** A random id of the store. It exists before the first write. */
  readonly storeId: string;
  /** Set by an HTTP handler, which hides the store's id and the namespace's prefix. */
  readonly namespaceId?: string;
}

/** A staged call that stores `value` under `key`. */
export interface StagedWrite {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly call: DeferredCall;
}

/**
 * A user's transaction that the backend has joined. Each method runs one statement in it, and
 * only `prepare` needs another connection. Methods throw TX_ELSEWHERE (definite) if the transaction belongs to another database.
 */
export interface JoinedTransaction {
  /** Identifies the transaction now, so that a late statement cannot join the connection's next one. */
  pin?(): Promise<void>;
  /**
   * Throws INVALID if the user has sent a rollback. Call it right before the user's callback, with no
   * `await` in between: the callback's statements would follow the rollback, and commit by themselves.
   */
  requireNoRollback(): void;
  /**
   * Runs calls of one procedure after the commit, in their order. If one is too large, none is
   * staged. Cost: one statement for each page of calls.
   */
  stage(calls: readonly DeferredCall[]): Promise<void>;
  /**
   * Runs a registered `procedure` now, outside the user's transaction. The call is urgent.
   *
   * `settle` receives the procedure's result and returns two follow-up calls: one for a commit of
   * the user's transaction, and one for a rollback. These calls are stored atomically with the
   * procedure's writes. `settle` must be pure. It returns undefined if no calls are needed.
   *
   * Cost: one statement and one backend commit.
   */
  prepare<A, R>(
    procedure: Procedure<A, R>,
    args: (transactionId: string) => A,
    settle: (result: R, transactionId: string) => Settlement | undefined,
    signal?: AbortSignal,
  ): Promise<R>;
  /**
   * Runs `work`, which needs another connection. If the backend gets none, this aborts `signal`,
   * fails the transaction and throws UNAVAILABLE (definite).
   */
  outside<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T>;
  /**
   * Reads keys of the namespace. If the transaction's snapshot is too old to show a value, the
   * statement fails to serialize, unless `mayBeStale` is set.
   */
  read(keys: readonly Bytes[], mayBeStale?: boolean): Promise<Values>;
  /**
   * Locks the first key until the transaction ends, and then reads. The last write that `finish` has
   * staged under this lock counts, even if its call has not run yet. Returns undefined if another
   * transaction keeps the lock for `waitMs`, or if this one has it and has not called `finish`.
   * Unless the first key has the value `expected`, the lock is released at once.
   */
  lock(
    keys: readonly Bytes[],
    waitMs: number,
    expected: Bytes | undefined,
  ): Promise<Values | undefined>;
  /**
   * Marks the work that began with `lock` as finished for `key`. `write`, if given, takes effect
   * only if the transaction commits. Throws INVALID if the transaction no longer holds the lock.
   */
  finish(key: Bytes, write?: StagedWrite): Promise<void>;
  /**
   * Records a message id for `keepMs`. Returns false if it is already recorded. Waits for another
   * transaction that is recording it.
   */
  remember(key: Bytes, keepMs: number): Promise<boolean>;
  /**
   * Locks a guard until the transaction ends, and stores `token` if it is higher than the stored
   * token. Returns the guard's resulting state.
   */
  raise(key: Bytes, token: number, holder: string): Promise<GuardState>;
  /** Puts the transaction into the failed state, so that it can only roll back. Never throws. */
  abort(): Promise<void>;
}

/** The highest token that a guard has accepted, and the holder of that token. */
export interface GuardState {
  readonly token: number;
  readonly holder: string;
}

export interface JoinOptions {
  /** The namespace prefix of every key. */
  readonly prefix: Bytes;
  /** The kind and name of the object, such as `queue emails`. */
  readonly object: string;
  /** Makes `awaitStaged` wait only up to the object's last urgent call. */
  readonly onlyUrgent?: boolean | undefined;
  /** Makes `awaitStaged` wait only for this many of the object's oldest calls. */
  readonly onlyFirst?: number | undefined;
  /** Lets `awaitStaged` end while only calls remain that this scope may pass. */
  readonly scope?: Scope | undefined;
}

/**
 * Accesses guards from outside a transaction. Keys include the namespace. A write waits while a
 * transaction has the guard locked.
 */
export interface GuardTable {
  last(key: Bytes, options?: CallOptions): Promise<GuardState | undefined>;
  /**
   * Stores the token if it is higher than the stored token. Returns the guard's resulting state.
   */
  raise(key: Bytes, given: GuardState, options?: CallOptions): Promise<GuardState>;
  /** Deletes the guard. Returns false if it did not exist. */
  clear(key: Bytes, options?: CallOptions): Promise<boolean>;
}
