/**
 * A backend that lives in the user's SQL database can take part in the user's transactions.
 *
 * Invariants:
 * I1 a staged call runs exactly once, shortly after the transaction has committed, and never if it rolls back.
 * I2 staged calls run in the order of staging, within a transaction and between transactions that do not overlap.
 * I3 of the two calls of a `Settlement`, exactly one runs, even if the process dies.
 * I4 an open transaction delays only calls that use the same idempotency key or guard.
 */
import type { Bytes } from "../base/bytes.ts";
import type { CallOptions } from "./keyspace.ts";
import type { Procedure } from "./procedure.ts";

/** The features that `Keyspace.sql` returns. */
export interface SqlSupport {
  /** Takes part in a user's SQL transaction. Throws INVALID if `tx` is not a transaction. */
  join(tx: unknown, options: JoinOptions): Promise<Joined>;
  /**
   * Waits until the staged calls of all committed transactions have run. Callers resume in the order of their calls.
   * Errors: TIMEOUT, ABORTED (both definite).
   */
  awaitStaged(options?: CallOptions): Promise<void>;
  /** Holds all guards. Backends without SQL store guards as keys. */
  readonly guardTable: GuardTable;
}

type Method = (...args: never[]) => unknown;

/**
 * An open PostgreSQL transaction: a `pg` client after `begin`, or what the transaction callback of postgres.js, Drizzle, Kysely,
 * Knex or Prisma receives. A pool, or a connection outside a transaction, is refused with INVALID.
 */
export type SqlTransaction =
  | { readonly query: Method; readonly escapeLiteral: Method }
  | { readonly unsafe: Method; readonly savepoint: Method }
  | { readonly execute: Method; readonly rollback: Method }
  | { readonly executeQuery: Method; readonly isTransaction: boolean }
  | { readonly raw: Method; readonly commit: Method }
  | { readonly $queryRawUnsafe: Method };

/** A call of a registered procedure that runs later, in any process. Nobody gets its result. If it throws, it is set aside. */
export interface LaterCall {
  readonly procedure: string;
  readonly args: unknown;
}

/** Describes a call. A batch procedure takes a list of one step. */
export function later<A>(procedure: Procedure<A, unknown>, args: A): LaterCall {
  return { procedure: procedure.name, args };
}

export interface Settlement {
  readonly onCommit: LaterCall;
  /** Also after a rollback to an earlier savepoint, once the whole transaction has ended. */
  readonly onRollback: LaterCall;
}

/** What the record of an idempotency key says. "running": another call has claimed it and has no result yet. */
export type OnceClaim =
  | { readonly is: "yours" | "running" | "mismatch" }
  | { readonly is: "done"; readonly result?: unknown };

/** A transaction of the user. Each method is one statement in it, and throws TX_ELSEWHERE (definite) in another database. */
export interface Joined {
  /** Runs `call` after the commit. */
  stage(call: LaterCall): Promise<void>;
  /**
   * Runs a registered `procedure` now, outside the transaction, and stores atomically with it what follows when the transaction ends.
   * `args` gets the id of the transaction. `settle` must be pure; if it returns nothing, nothing follows.
   * Cost: one statement and one commit of the backend.
   */
  prepare<A, R>(
    procedure: Procedure<A, R>,
    args: (transactionId: string) => A,
    settle: (result: R, transactionId: string) => Settlement | undefined,
  ): Promise<R>;
  /** Claims an idempotency key until the transaction ends. Waits up to `waitMs` for another transaction that has claimed it. */
  claim(key: Bytes, print: string, keepMs: number, waitMs: number): Promise<OnceClaim>;
  /** Stores the result of a claimed key. */
  finish(key: Bytes, result: unknown): Promise<void>;
  /** Deletes the record of a claimed key. */
  forget(key: Bytes): Promise<void>;
  /** Locks a guard until the transaction ends, stores the token if it is higher, and returns what the guard has now. */
  raise(key: Bytes, token: number, holder: string): Promise<Admitted>;
  /** Makes the transaction fail as a failed statement does: it can only roll back. Never throws. */
  abort(): Promise<void>;
}

/** The highest token of a guard, and whose it is. */
export interface Admitted {
  readonly token: number;
  readonly holder: string;
}

export interface JoinOptions {
  /** Put before every key: the namespace. */
  readonly prefix: Bytes;
  /** For messages: `queue emails`. */
  readonly object: string;
}

/** The guards of `Joined.raise`, from outside a transaction. Keys include the namespace. A change waits while the guard is locked. */
export interface GuardTable {
  last(key: Bytes, options?: CallOptions): Promise<Admitted | undefined>;
  /** Stores the token if it is higher, and returns what the guard has now. */
  raise(key: Bytes, given: Admitted, options?: CallOptions): Promise<Admitted>;
  /** False if nothing was stored. */
  clear(key: Bytes, options?: CallOptions): Promise<boolean>;
}
