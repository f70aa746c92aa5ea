/** The interface between a load process and a product. */
import type { RowName } from "./plan.ts";

export interface Job {
  /** A random number. The sums over added and handled jobs must be equal. */
  readonly check: number;
  readonly text: string;
}

export interface LoadContext {
  readonly row: RowName;
  readonly url: string;
  /** The number of callers in this process. */
  readonly callers: number;
  /** Returns a job that the caller must add. */
  readonly newJob: () => Job;
  /** The handler of jobs. */
  readonly handle: (job: Job) => void;
  /** The work of `once`. */
  readonly perform: () => unknown;
  /** Called while a lock is held. */
  readonly hold: (lock: number, token: number) => void;
  /** Fails the benchmark. It is for errors that no call throws. */
  readonly fail: (error: unknown) => void;
}

/** A product's connected client, prepared for one row. */
export interface Load {
  /** Makes one call. `caller` is unique among all processes, and is at least 1. */
  call(caller: number): Promise<unknown>;
  /** Called when the callers of this process have finished a round. */
  afterCalls?(): void;
  /**
   * Returns how many of the `operations` of all processes the database does not show as finished.
   * Locks leave no record, so their tokens are checked instead.
   */
  unfinished?(operations: number): Promise<number>;
  close(): Promise<void>;
}

/** No run reaches this limit, so every call is admitted and writes. */
export const LIMIT = 100_000_000;
