/**
 * What `add`, `replace`, `cancel` and `retry` do in each state of a job. `reports.ts` decides what
 * the outcome of an attempt does. The specification has one table of both, with the replies.
 *
 * Invariants:
 * - I1 At most two unfinished jobs have the same id: a running one that was cancelled or replaced,
 *   and the latest one, which cannot start until the other has ended.
 * - I2 A running job that was cancelled or replaced is never retried.
 */
import type { FoundJob, Jobs } from "./jobs.ts";
import type { JobState } from "./layout.ts";

/**
 * A job's state, including those that users see as another one.
 * - `cancelling`: it runs, and was cancelled.
 * - `replacing`: it runs, and a later job has taken its id.
 * - `setAside`: it is listed as failed because its record was unreadable, but it has not ended.
 */
export type Phase = JobState | "cancelling" | "replacing" | "setAside" | "gone";

/**
 * What happens to a job that wants the id of this one.
 * - `refuse`: it does not get the id.
 * - `take`: it gets the id.
 * - `follow`: it gets the id, and waits until this job has ended.
 * - `remove`: it gets the id, and this job ends as replaced.
 * - `delete`: it gets the id, and this job is deleted, so that no retry brings its payload back.
 */
type IdAction = "refuse" | "take" | "follow" | "remove" | "delete";

interface Actions {
  readonly add: IdAction;
  readonly replace: IdAction;
  readonly cancel: "end" | "abort" | "delete" | "refuse";
  readonly retry: "admit" | "requeue" | "refuse";
}

const WAITING: Actions = { add: "refuse", replace: "remove", cancel: "end", retry: "refuse" };
const LEAVING: Actions = { add: "follow", replace: "follow", cancel: "abort", retry: "refuse" };
const ENDED: Actions = { add: "take", replace: "take", cancel: "refuse", retry: "refuse" };

export const ACTIONS: Readonly<Record<Phase, Actions>> = {
  ready: WAITING,
  parked: WAITING,
  blocked: WAITING,
  delayed: { ...WAITING, retry: "admit" },
  setAside: { ...WAITING, retry: "requeue" },
  running: { ...LEAVING, add: "refuse" },
  cancelling: LEAVING,
  replacing: LEAVING,
  failed: { ...ENDED, replace: "delete", cancel: "delete", retry: "requeue" },
  done: ENDED,
  gone: ENDED,
};

export function phaseOf(jobs: Jobs, found: FoundJob | undefined): Phase {
  if (found === undefined) return "gone";
  const { name, state, job } = found;
  if (state === "failed" && job.end === undefined) return "setAside";
  if (state !== "running") return state;
  if (jobs.isCancelled(name)) return "cancelling";
  return jobs.isReplaced(name, job) ? "replacing" : "running";
}

/**
 * Identifies a job, its payload and its attempt. A release gives the attempt back, but it sets `dueAt`.
 * `found` must come from `inspect`, which reads the attempt of a running job.
 */
export function etagOf({ name, state, job, tries }: FoundJob): string {
  const { addedAt, editedAt = 0, resets = 0 } = job;
  const stage = state === "done" || state === "failed" || state === "running" ? state : "waiting";
  return [name, addedAt, editedAt, resets, tries.count, tries.dueAt ?? 0, stage].join("-");
}
