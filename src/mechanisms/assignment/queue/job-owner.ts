/** What a primitive implements to run its work as the jobs of a queue. */
import type { Gate } from "./gates.ts";
import type { End } from "./jobs.ts";
import type { Job, Tries } from "./layout.ts";

/**
 * A primitive that runs its work as jobs, such as a saga. It is called in the transaction of each
 * event, and may create and cancel jobs there.
 */
export interface JobOwner {
  ended(name: string, job: Job, tries: Tries, end: End): void;
  /** The job has used up its attempts, and its worker offers more. Returns true if it gets them. */
  keepsRetrying(name: string, job: Job, tries: Tries): boolean;
  /** A worker has claimed the job, and returned it without starting its handler. */
  returned(name: string, job: Job): void;
  /** An attempt has ended, and the job waits for another. */
  requeued(name: string, job: Job): void;
  /** Called after `returned` if the worker has refused the job. */
  refused(job: Job, error: string | undefined): Rerouting;
  /** Returns another priority for a ready job, if the worker must leave it to others. */
  passOn(job: Job, tries: Tries): number | undefined;
  /** Returns the gate that a ready job must pass, if any. */
  gateOf(name: string, job: Job): Gate | undefined;
  /** Returns the id by which users know the job's work. */
  idOf(job: Job): string;
  /** A turn has applied its reports. It can still claim the jobs that are created now. */
  beforeClaims(): void;
  /** Returns about the data that a worker gets in place of the payload. Writes nothing. */
  dataOf(name: string, payload: unknown): unknown;
}

/** How a refused job waits for another worker. */
export interface Rerouting {
  readonly priority: number;
  /** True if this refusal does not count towards the job's failure. */
  readonly isEndless: boolean;
  /** True if the job is ready again at once, and the refusal is not recorded. */
  readonly isRelease?: boolean;
}
