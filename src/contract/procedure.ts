/**
 * A procedure is a synchronous, deterministic function that runs in a transaction. On Quorate's own
 * store, it runs once on the leader. On etcd, PostgreSQL and Redis, it runs in a client and
 * commits optimistically.
 *
 * Rules, which the embedded backend enforces in strict mode:
 * - R1 A procedure does not use `await`, a clock, randomness or state outside the transaction.
 * - R2 Its arguments and result are JSON data.
 * - R3 It makes at most 96 reads and 96 writes. For a batch procedure, both limits are 1,024.
 * - R4 It uses `tx.commitRevision` only in its result.
 * - R5 Anything it does after a `Suspension` is discarded.
 * - R6 It attaches a key only to the lease that the key has, or to the one in its top-level argument
 *   `lease`. A handler checks that argument before it runs the procedure for one namespace.
 * - R7 It pays with `spend` for work that grows faster than what it reads (`budget.ts`).
 */
import type { Bytes } from "../base/bytes.ts";
import type { Skips } from "./epoch.ts";
import type { KeyValue } from "./requests.ts";

/** The maximum number of reads in a procedure, and also the maximum number of writes. */
export const PROCEDURE_KEYS_MAX = 96;
/** The read and write limit of a batch procedure, which combines many calls of one process. */
export const BATCH_KEYS_MAX = 1_024;
/** The maximum size of the keys and values that a procedure reads. Repeated reads count again. */
export const READ_BYTES_MAX: number = 16 << 20;
/** The maximum size of the keys and values that a transaction writes. */
export const WRITE_BYTES_MAX: number = 4 << 20;

/**
 * A placeholder for the transaction's revision, filled in after the commit. It cannot be compared
 * or stored.
 */
export type CommitRevision = number & { readonly __commitRevision: true };

/**
 * The parts of the quota that new data cannot take. Each may also use those before it.
 *
 * - `work`: finishing or changing what is already stored.
 * - `locks`: locks, elections and barriers.
 * - `deadlines`: expiry and sweeps.
 */
export type Reserve = "work" | "locks" | "deadlines";

export interface TxRangeOptions {
  /** The maximum number of keys to return. By default, only the transaction's limits apply. */
  readonly limit?: number | undefined;
  /** Returns the keys in descending order. */
  readonly reverse?: boolean | undefined;
}

/**
 * The transaction that a procedure runs in. Reads see one fixed revision plus the procedure's own
 * writes.
 */
export interface Tx {
  get(key: Bytes): KeyValue | undefined;
  /** Returns the keys in [key, end), sorted by key. */
  range(key: Bytes, end: Bytes, options?: TxRangeOptions): readonly KeyValue[];
  /**
   * Returns the keys in [key, end), sorted by create revision with the oldest first. Keys created
   * by this transaction come last. Locks use this order for their wait queue.
   */
  byAge(
    key: Bytes,
    end: Bytes,
    options?: { readonly limit?: number | undefined },
  ): readonly KeyValue[];
  put(key: Bytes, value: Bytes, options?: { readonly lease?: bigint | undefined }): void;
  delete(key: Bytes): void;
  /**
   * The backend's current time, in ms since 1970. On Quorate's own store it never decreases, and
   * never jumps ahead of the members' clocks. On other backends, each process estimates it. It can
   * then go back between two processes, by a round trip or, on etcd, by the skew of their clocks.
   */
  readonly now: number;
  readonly commitRevision: CommitRevision;
  /**
   * The offset that is added to a revision to form a fencing token, or 0 if the store uses no
   * offset.
   */
  readonly tokenBase: number;
  /** The revisions that the store has skipped, because it may have lost them. See `hasLost`. */
  readonly skips: Skips;
  /** The size of the keys and values that the procedure has read so far. */
  readonly readBytes: number;
  /** The size of the keys and values that this backend accepts in one transaction. */
  readonly writeBytesMax: number;
  /** Set on etcd, where a commit needs one condition for each range and each key that it has read. */
  readonly conditionsMax?: number | undefined;
  /**
   * The store's room for new data, after the writes so far. It is "scarce" shortly before new data is
   * refused. On PostgreSQL and etcd, it is always "ample".
   */
  readonly room: "ample" | "scarce" | "none";
  /** Reports whether the caller may use `key`. A denied access fails the run, even if it is caught. */
  may(access: "read" | "write", key: Bytes): boolean;
  /**
   * Schedules `procedure` to run exactly once with `args`, at `atMs` or soon after. The caller need
   * not stay connected. The caller needs write permission on the key `object`, and `procedure` runs
   * with the permissions that the caller has now.
   */
  setDeadline<A>(
    atMs: number,
    object: string,
    procedure: ProcedureName<A>,
    args: A,
    /**
     * An optional prefix for the keys that `procedure` uses. It does not apply to the key of the
     * deadline itself.
     */
    prefix?: Bytes,
  ): void;
  /** Cancels the deadline that `setDeadline` set for the same time and object. */
  cancelDeadline(atMs: number, object: string): void;
  /** Calls `step`. If it throws, undoes its writes and deadlines, and rethrows the error. */
  atomically<T>(step: () => T): T;
  /**
   * Lets the current step use a reserve of a full store. The step is the innermost call of
   * `atomically`, or else the whole procedure. Without this call, a step that makes the store grow
   * counts as new data and is refused first, with QUOTA. PostgreSQL and etcd have no reserves.
   */
  useReserve(reserve: Reserve): void;
}

/** A named procedure. Any change in its behaviour requires a new version in its name. */
export interface Procedure<A, R> {
  /** The name has the form `mechanism/primitive/verb@version`. */
  readonly name: string;
  run(tx: Tx, args: A): R;
  /**
   * Returns a string that identifies the keys that a call competes for. The etcd backend
   * combines calls with the same string into one commit.
   */
  contention(args: A): string;
  /** Called on etcd if the call's commit keeps conflicting. Returns a narrower `contention` for it. */
  separate?(): string;
  /**
   * True if the argument is a list of operations from many callers. Such a procedure may read and
   * write up to `BATCH_KEYS_MAX` keys.
   */
  readonly isBatch?: true | undefined;
  /**
   * True if the argument is a list of steps that run one after another. The result has an entry for
   * each step that has run: at least the first, and no later one without those before it. The send
   * queue may then combine the steps of several calls.
   */
  readonly hasSteps?: true | undefined;
  /**
   * True if the procedure does not depend on the revisions or ages of keys. It can then read keys
   * that another call creates in the same commit.
   */
  readonly ignoresRevisions?: true | undefined;
  /** Only a deadline may run this procedure. A server refuses calls from clients. */
  readonly isDeadline?: true | undefined;
  /** True for a deadline that starts new work. It fails once the user who set it is deleted. */
  readonly needsUser?: true | undefined;
}

/**
 * Identifies a procedure without including its code. This is enough to schedule it with `tx.setDeadline`.
 */
export type ProcedureName<A> = Omit<Procedure<A, unknown>, "run">;

/** Declares a procedure. */
export function procedure<A, R>(
  name: string,
  run: (tx: Tx, args: A) => R,
  contention: (args: A) => string,
): Procedure<A, R> {
  return { name, run, contention };
}

/** The procedures registered with a server or an embedded backend, by name. */
export type ProcedureSet = ReadonlyMap<string, Procedure<never, unknown>>;

/** Indexes procedures by name. Throws if two have the same name. */
export function procedureSet(procedures: readonly Procedure<never, unknown>[]): ProcedureSet {
  const set = new Map(procedures.map((each) => [each.name, each]));
  if (set.size !== procedures.length) throw new Error("two procedures have the same name");
  return set;
}
