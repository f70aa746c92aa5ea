/** The interface between a client process and a product. */
import type { LoadName, Pace, ProductName } from "../plan.ts";

export interface Job {
  /** When the job was made, on the machine's monotonic clock. */
  readonly atMs: number;
  /** A random number. The sums over added and handled jobs must be equal. */
  readonly check: number;
  readonly tenant: string;
  readonly text: string;
}

/** What one process runs in one round. */
export interface Cell {
  readonly product: ProductName;
  /** The main module, if the product is a build of Quorate. */
  readonly entry: string | undefined;
  readonly url: string;
  /** The name of the queue, limit or other object. Each round has a new one. */
  readonly name: string;
  readonly load: LoadName;
  readonly pace: Pace;
  /** The number of callers in this process. */
  readonly callers: number;
}

export interface Context extends Cell {
  /** Returns a job that the caller must add. */
  readonly newJob: () => Job;
  /** Returns the jobs of one call in bulk. */
  readonly newJobs: () => Job[];
  /** The handler of jobs. */
  readonly handle: (job: Job) => void;
  /** The work of `once`. */
  readonly perform: () => unknown;
  /** Called while a lock is held, with its fencing token if it has one. */
  readonly hold: (token?: number) => void;
  /** Fails the benchmark. It is for errors that no call throws. */
  readonly fail: (error: unknown) => void;
}

/** A product's connected client, prepared for one load. */
export interface Client {
  /** Makes one call. For a job, `key` is its id, or empty. */
  call(key: string): Promise<unknown>;
  /** Called when the callers of this process have finished a run. */
  afterCalls?(): void;
  /** Returns how many of the `operations` of all processes the store does not show as finished. */
  unfinished?(operations: number): Promise<number>;
  close(): Promise<unknown>;
}

export interface Product {
  open(context: Context): Promise<Client>;
}

export const HOT_KEY = "hot";
/** No run reaches this limit, so every call is admitted and writes. */
export const LIMIT = 100_000_000;
/** The jobs that one process runs at once. BullMQ recommends 100 to 300. */
export const CONCURRENCY = 100;

/** Beside the callers, one connection each listens, fetches and completes. */
export const poolSizeOf = ({ callers }: Cell): number => Math.max(10, callers + 3);
