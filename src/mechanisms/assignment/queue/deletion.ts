/**
 * The steps that delete a queue. The caller lists the keys, and each step removes one of them.
 *
 * Invariants:
 * - I1 Jobs end by the transitions of `cancel`, so the queue and its flows are valid after each step.
 * - I2 The queue is paused meanwhile. The value of that key is the deletion's mark, which begins with
 *   the number of the last job to delete. Without a mark, a step changes nothing.
 * - I3 No call is refused for a deletion. The jobs that are added after its mark stay.
 * - I4 Other keys are deleted only while no job was added. The job counter and the policy go last.
 */
import { deleteEnding } from "./endings.ts";
import { detachChildren } from "./flows.ts";
import type { Jobs } from "./jobs.ts";
import { jobAt, jobNumber, keys, ranges, STATE_LETTERS } from "./layout.ts";
import { confirmNotices } from "./notices.ts";
import { dropWorker } from "./worker-records.ts";

export interface SweepStep {
  /** Absent in the first step, which returns it. */
  readonly mark?: string | undefined;
  /** The range that the caller is listing, and what follows it in the key. Absent in the last step. */
  readonly range?: string | undefined;
  readonly rest?: string | undefined;
}

/** What the caller takes next: the `same` key, the next `key` or `range`, or a new `start`. */
type Next = "same" | "key" | "range" | "start";

export interface Swept {
  readonly is: "swept";
  readonly next?: Next;
  readonly mark?: string;
}

const TENANTS = keys.usage("");
const COUNTERS: readonly string[] = [keys.lastNumber, keys.lastDeleted, keys.waiting];

/**
 * The first pass over the jobs cancels parents before their children. The second one ends the jobs
 * whose state entry is damaged.
 */
export const SWEPT_RANGES: readonly string[] = [
  ...[ranges.jobs, STATE_LETTERS.running, ranges.jobs, ranges.families],
  ...[ranges.timed("ending"), ranges.timed("notice"), TENANTS, ""],
];

type Remove = (name: string, reason: string) => void;

/** `remove` cancels a job, or deletes it if it has ended. */
export function sweep(jobs: Jobs, { mark, range, rest = "" }: SweepStep, remove: Remove): Swept {
  jobs.tx.useReserve("locks");
  jobs.isDeleting = true;
  if (mark === undefined) {
    const own = `${jobs.lastNumber} ${jobs.tx.now}`;
    jobs.put(keys.paused, own);
    jobs.stored.setOverride(undefined);
    return { is: "swept", mark: own };
  }
  const stored = jobs.get(keys.paused)?.value;
  if (!stored) return { is: "swept", next: "start" };
  const isUnused = mark.startsWith(`${jobs.lastNumber} `);
  if (range === TENANTS) jobs.tenants.update(rest, { isPaused: 0, rate: [] });
  else if (range)
    return { is: "swept", next: sweepJob(jobs, Number.parseFloat(stored), range, rest, remove) };
  // A later deletion has taken over, and may have jobs left.
  else if (stored !== mark) return { is: "swept", next: "range" };
  else if (range === undefined) finish(jobs, isUnused);
  else if (!isUnused) return { is: "swept", next: "range" };
  else if (rest.startsWith(ranges.workers)) dropWorker(jobs, rest.slice(ranges.workers.length));
  else if (![keys.paused, keys.policy, ...COUNTERS].includes(rest)) jobs.delete(rest);
  return { is: "swept", next: "key" };
}

function finish(jobs: Jobs, isUnused: boolean): void {
  for (const key of [keys.paused, ...(isUnused ? COUNTERS : [])]) jobs.delete(key);
  // The policy's record counts the workers that have registered again.
  if (isUnused && jobs.scan(ranges.workers, 1).length === 0) jobs.delete(keys.policy);
  jobs.wakeIfReady();
}

function sweepJob(jobs: Jobs, upTo: number, range: string, rest: string, remove: Remove): Next {
  const [{ tx, prefix }, name] = [jobs, jobAt(range, rest)];
  if (jobNumber(name) > upTo)
    return range === ranges.jobs || range === ranges.families ? "range" : "key";
  if (jobNumber(name) > lastDeleted(jobs)) jobs.put(keys.lastDeleted, String(jobNumber(name)));
  if (range === ranges.jobs) {
    remove(name, "its queue was deleted");
    if (jobs.scan(STATE_LETTERS.running, 1).length === 0) endCancelled(jobs, name);
  } else if (jobs.get(range + rest) === undefined) return "key";
  else if (range === STATE_LETTERS.running) {
    // A worker that has missed the cancellation learns in its next turn that its claims are lost.
    dropWorker(jobs, rest.slice(0, rest.indexOf("/")));
    jobs.removeClaim(prefix + range + rest, jobs.get(range + rest)?.value);
    endCancelled(jobs, name);
  } else if (range === ranges.families) {
    detachChildren(jobs, rest, true);
    jobs.deadlines.settle.run(tx, { prefix, name: rest, children: "cancel" });
    return "same";
  } else if (range === ranges.timed("notice")) confirmNotices(jobs, [rest]);
  else {
    jobs.delete(range + rest);
    deleteEnding(jobs, name);
  }
  return "key";
}

/** Ends a job that has no state entry, if it exists. */
function endCancelled(jobs: Jobs, name: string): void {
  const job = jobs.job(name);
  if (job !== undefined)
    jobs.end(name, job, { count: 0 }, { is: "cancelled" }, job.end === undefined);
}

function lastDeleted(jobs: Jobs): number {
  return jobs.numbers(keys.lastDeleted)[0] ?? 0;
}

/** Returns the revision at which the job numbers began, or undefined if a deletion has reached the job. */
export function numberedSince(jobs: Jobs, name: string): number | undefined {
  const counter = jobNumber(name) > lastDeleted(jobs) ? jobs.get(keys.lastNumber) : undefined;
  return counter && (counter.createRevision || jobs.tx.commitRevision);
}
