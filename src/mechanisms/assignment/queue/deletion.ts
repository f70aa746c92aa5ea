/**
 * The steps that delete a queue. The caller lists the keys, and each step removes one of them.
 *
 * Invariants:
 * - I1 Jobs end by the transitions of `cancel`, so the queue and its flows are valid after each step.
 * - I2 The queue is paused meanwhile. The value of that key is the deletion's mark, which begins with
 *   the number of the last job to delete. Without a mark, a step changes nothing.
 * - I3 No call is refused for a deletion. The jobs that are added after its mark stay.
 * - I4 Other keys are deleted only while no job was added. The counters, the history and the policy go last.
 * - I5 A pause or a policy that is set meanwhile stays. Its key is appended to the mark, after a `/`.
 * - I6 A deleted queue keeps one key for `TOMBSTONE_MS`. A new queue with its name continues its job
 *   numbers, so a late call with an old number reaches no new job. A nearly full store keeps none.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { keepThroughDeletion, markOf } from "./deletion-mark.ts";
import { deleteEnding } from "./endings.ts";
import { detachChildren } from "./flows.ts";
import type { Jobs } from "./jobs.ts";
import { hasWorkers, jobAt, jobNumber, keys, ranges, STATE_LETTERS } from "./layout.ts";
import { confirmNotices } from "./notices.ts";
import { dropWorker } from "./worker-records.ts";

export interface SweepStep {
  /** Identifies the deletion (I2). Absent in the first step, which creates and returns the mark. */
  readonly mark?: string | undefined;
  /** The range that the caller is listing, and what follows it in the key. Absent in the last step. */
  readonly range?: string | undefined;
  readonly rest?: string | undefined;
}

/** What the caller sends next: the `same` key again, the next `key` or `range`, or `nothing`. */
type Next = "same" | "key" | "range" | "nothing";

export interface Swept {
  readonly is: "swept";
  readonly next?: Next;
  readonly mark?: string;
}

export const QUEUE_DELETED = "its queue was deleted";
/** Short, because a program may create and delete a queue for each request. */
const TOMBSTONE_MS = 3_600_000;
const TENANTS = keys.usage("");
const COUNTERS: readonly string[] = [keys.lastNumber, keys.lastDeleted, keys.waiting];

/**
 * The first pass over the jobs cancels parents before their children. The second one ends the jobs
 * whose state entry is damaged.
 */
export const SWEPT_RANGES: readonly string[] = [
  ...[ranges.jobs, STATE_LETTERS.running, ranges.jobs, ranges.families],
  ...[ranges.timed("ending"), ranges.timed("notice"), ranges.pauses, TENANTS, ""],
];

type Remove = (name: string, reason: string) => void;

interface Removals {
  /** Cancels a job, or deletes it if it has ended. */
  readonly removeJob: Remove;
  readonly endPause: (name: string) => void;
}

export function sweep(jobs: Jobs, step: SweepStep, { removeJob, endPause }: Removals): Swept {
  const { mark, range, rest = "" } = step;
  jobs.tx.useReserve("locks");
  jobs.isDeleting = true;
  if (mark === undefined) {
    const own = `${jobs.lastNumber} ${jobs.get(keys.lastNumber)?.createRevision} ${jobs.tx.now}`;
    jobs.put(keys.paused, own);
    // During a deployment, only the policy's record knows which definition is the newer one.
    const inUse = jobs.stored.record.definitions?.filter(({ workers }) => workers) ?? [];
    if (inUse.length > 1) keepThroughDeletion(jobs, keys.policy);
    return { is: "swept", mark: own };
  }
  const [stored, ...kept] = markOf(jobs);
  if (!stored) return endWithoutMark(jobs, mark);
  if (kept.includes((range ?? "") + rest)) return { is: "swept", next: "key" };
  const isUnused =
    mark.startsWith(`${jobs.lastNumber} `) && !kept.some((key) => key.startsWith(TENANTS));
  if (range === TENANTS) jobs.tenants.update(rest, { isPaused: 0, rate: [], own: undefined });
  else if (range === ranges.pauses) endPause(rest);
  else if (range)
    return { is: "swept", next: sweepJob(jobs, Number.parseFloat(stored), range, rest, removeJob) };
  // A later deletion has taken over, and may have jobs left.
  else if (stored !== mark) return { is: "swept", next: "range" };
  else if (range === undefined) finish(jobs, isUnused, kept);
  else if (!isUnused) return { is: "swept", next: "range" };
  else if (rest.startsWith(ranges.workers)) dropWorker(jobs, rest.slice(ranges.workers.length));
  else if (
    ![keys.paused, keys.policy, keys.tombstone, ...COUNTERS].includes(rest) &&
    !rest.startsWith(ranges.history)
  )
    jobs.delete(rest);
  return { is: "swept", next: "key" };
}

/** Another deletion has finished, or somebody has resumed the queue. Throws if old jobs are left. */
function endWithoutMark(jobs: Jobs, mark: string): Swept {
  const [[upTo = 0, since], [first]] = [mark.split(" ", 2).map(Number), jobs.scan(ranges.jobs, 1)];
  const isRenumbered = since !== 0 && since !== jobs.get(keys.lastNumber)?.createRevision;
  if (!first || isRenumbered || jobNumber(first.rest) > upTo)
    return { is: "swept", next: "nothing" };
  const what = "was resumed during its deletion, and keeps its remaining jobs";
  throw fail("CANCELLED", { object: "queue", what, remedy: "To remove them, delete it again." });
}

function finish(jobs: Jobs, isUnused: boolean, kept: readonly string[]): void {
  if (isUnused && jobs.lastNumber > 0) putTombstone(jobs);
  for (const key of [keys.paused, ...(isUnused ? COUNTERS : [])]) jobs.delete(key);
  if (isUnused) jobs.history.delete();
  if (kept.includes(keys.paused)) jobs.put(keys.paused, "");
  // Keep the policy's record if workers have registered again, because it counts them.
  const workers = (jobs.prefix + ranges.workers) as Bytes;
  if (isUnused && !kept.includes(keys.policy) && !hasWorkers(jobs.tx, workers))
    jobs.delete(keys.policy);
  jobs.wakeIfReady();
}

function putTombstone(jobs: Jobs): void {
  const { tx, prefix, deadlines, lastNumber } = jobs;
  const [[, earlier], until] = [jobs.numbers(keys.tombstone), Math.ceil(tx.now) + TOMBSTONE_MS];
  if (earlier !== undefined) tx.cancelDeadline(earlier, prefix + keys.tombstone);
  if (tx.room !== "ample") return jobs.delete(keys.tombstone);
  jobs.put(keys.tombstone, `${lastNumber} ${until}`);
  tx.setDeadline(until, prefix + keys.tombstone, deadlines.ripen, { prefix, isTombstone: true });
}

/** A queue that has got new jobs keeps the key, so that `explain` counts only those as added. */
export function expireTombstone(jobs: Jobs): void {
  const [, until = 0] = jobs.numbers(keys.tombstone);
  if (until <= jobs.tx.now && jobs.get(keys.lastNumber) === undefined) jobs.delete(keys.tombstone);
}

function sweepJob(jobs: Jobs, upTo: number, range: string, rest: string, remove: Remove): Next {
  const [{ tx, prefix }, name] = [jobs, jobAt(range, rest)];
  if (jobNumber(name) > upTo)
    return range === ranges.jobs || range === ranges.families ? "range" : "key";
  if (jobNumber(name) > lastDeleted(jobs)) jobs.put(keys.lastDeleted, String(jobNumber(name)));
  if (range === ranges.jobs) {
    remove(name, QUEUE_DELETED);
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
