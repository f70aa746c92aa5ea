/**
 * Ends a job that has not started within its `startWithinMs`.
 *
 * Invariant: a job has `startBy` and its timer until a handler may have run. A claim checks the time
 * too, because the timer can be late.
 */
import type { End, Jobs } from "./jobs.ts";
import type { Job, Tries } from "./layout.ts";
import { retentionDeadlineAt } from "./retention.ts";
import { cancelTimer, setTimer } from "./timers.ts";

/** Returns the `startBy` of a new job, if it has one. */
export function setExpiry(jobs: Jobs, name: string, job: Job): number | undefined {
  if (job.startWithinMs === undefined) return undefined;
  const startBy = Math.ceil((job.dueAt ?? job.addedAt) + job.startWithinMs);
  setTimer(jobs, startBy, { do: "expire-job", name }, retentionDeadlineAt(jobs.tx.now, startBy));
  return startBy;
}

/** Call this when a job has started or ended. */
export function clearExpiry(jobs: Jobs, name: string, tries: Tries): Tries {
  if (tries.startBy === undefined) return tries;
  cancelTimer(jobs, tries.startBy, { do: "expire-job", name });
  return { ...tries, startBy: undefined };
}

/** Returns how a job ends that should have started by now, and otherwise undefined. */
export function expiryOf({ tx }: Jobs, job: Job, { startBy = Infinity }: Tries): End | undefined {
  if (startBy > tx.now) return undefined;
  return { is: "cancelled", as: "expired", reason: `not started within ${job.startWithinMs} ms` };
}
