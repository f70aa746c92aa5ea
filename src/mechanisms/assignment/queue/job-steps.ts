/** The backend's side of the calls on one job: finding it by id, and `cancel`, `retry` and `deleteJob`. */
import type { Bytes } from "../../../base/bytes.ts";
import { editJob } from "./edit.ts";
import type { HowEnded } from "./endings.ts";
import { expiryOf } from "./expiry.ts";
import { countFailed, replacementOf } from "./failed-ids.ts";
import { block, detachChildren, familyOf, hasLeftovers, notifyParent } from "./flows.ts";
import type { End, FoundJob, Jobs } from "./jobs.ts";
import {
  dueAtOf,
  endedAtOf,
  type Job,
  jobRecord,
  type JobRequest,
  keys,
  payloadRecord,
  SET_ASIDE,
  type Tries,
} from "./layout.ts";
import type { QueueReply } from "./procedures.ts";
import { ACTIONS, phaseOf } from "./states.ts";

export type Ended = "done" | "failed";

/**
 * Finds the latest job with an id, and decides what happens to another job that wants the id.
 * `running` is the job that the other one must wait for. Throws LAYOUT for an unreadable job, so
 * that a job with its id is not lost and cannot replace it.
 */
export function ownerOf(jobs: Jobs, id: string | undefined, call: "add" | "replace") {
  const [name = "", earlier] = jobs.holdersOf(id);
  const found = name === "" ? undefined : jobs.find(name);
  requireReadable(jobs, found);
  const action = ACTIONS[phaseOf(jobs, found)][call];
  return { name, found, action, running: action === "follow" ? name : earlier };
}

/** Throws LAYOUT if a job's record is unreadable, or the payload for which it was set aside. */
function requireReadable(jobs: Jobs, found: FoundJob | undefined): void {
  if (found === undefined) return;
  const { name, job, entry } = found;
  const stored = (part: string) =>
    jobs.get(part) ?? { key: (jobs.prefix + part) as Bytes, value: "" as Bytes };
  if (job.isUnreadable === true) jobRecord.decode(stored(keys.job(name)));
  if (job.payloadBytes !== undefined && entry === SET_ASIDE + name)
    payloadRecord.decode(stored(keys.payload(name)));
}

/** Returns the name of a job. `given` is either `#<name>` or an id that the caller chose. */
export function nameOf(jobs: Jobs, given: string): string {
  if (given.startsWith("#")) return given.slice(1);
  const [latest = "", earlier] = jobs.holdersOf(given);
  return earlier !== undefined && jobs.get(keys.job(latest)) === undefined ? earlier : latest;
}

/** Cancels the job with a number, or both jobs with an id. An etag selects the one job that the caller has seen. */
export function cancelNamed(jobs: Jobs, given: string, reason: string, etag?: string): QueueReply {
  const isOne = given.startsWith("#") || etag !== undefined;
  const [latest = "", earlier] = isOne ? [nameOf(jobs, given)] : jobs.holdersOf(given);
  const reply = cancel(jobs, latest, reason);
  const other = earlier === undefined ? undefined : cancel(jobs, earlier, reason);
  if (other?.is !== "ok") return reply;
  return { ...other, duplicate: other.duplicate === true && reply.is !== "ok" };
}

/** Deletes a job as the end of its retention period would. Its children continue. */
export function deleteEnded(jobs: Jobs, name: string, state: Ended | undefined): QueueReply {
  const found = jobs.find(name);
  const hasEnded = found?.state === "done" || found?.state === "failed";
  if (!hasEnded || found.state !== (state ?? found.state))
    return { is: "none", exists: found !== undefined };
  if (phaseOf(jobs, found) === "setAside") return cancel(jobs, name, "it had failed");
  jobs.removeEntry(found);
  jobs.forget(name, found.job, failureOf(found.job, found.tries));
  return { is: "ok" };
}

export function cancel(jobs: Jobs, name: string, reason: string): QueueReply {
  const found = jobs.find(name);
  const phase = phaseOf(jobs, found);
  const action = ACTIONS[phase].cancel;
  if (found === undefined || action === "refuse")
    return { is: "none", exists: found !== undefined };
  const { job, tries } = found;
  if (action === "abort") {
    jobs.markCancelled(name, reason);
    if (job.isParent === true) detachChildren(jobs, name, true);
    return { is: "ok", duplicate: phase === "cancelling", started: true };
  }
  if (action === "end") endWaiting(jobs, found, { is: "cancelled", reason });
  else {
    jobs.removeEntry(found);
    jobs.forget(name, job, failureOf(job, tries), true);
  }
  return { is: "ok", started: tries.wasClaimed === true };
}

export function endWaiting(jobs: Jobs, found: FoundJob, end: End): void {
  const { name, state, job, tries } = found;
  jobs.removeEntry(found);
  jobs.end(name, job, tries, end, state === "ready" || tries.slot === true);
}

/** Runs when the timer of `startWithinMs` fires. A worker that gives a claimed job back checks again. */
export function expireIfDue(jobs: Jobs, name: string): void {
  const found = jobs.find(name);
  if (found === undefined || ACTIONS[phaseOf(jobs, found)].cancel !== "end") return;
  // A shared deadline has the permissions of one producer. A worker's claim then ends the job.
  const { parent } = found.job;
  if (parent !== undefined && !jobs.tx.may("write", parent.prefix as Bytes)) return;
  const end = expiryOf(jobs, found.job, found.tries);
  if (end !== undefined) endWaiting(jobs, found, end);
}

/** Returns how a job that is kept has ended, unless it is done. */
export function failureOf(job: Job, { error }: Tries): HowEnded | undefined {
  if (job.end?.is !== "failed") return undefined;
  return { is: "failed", why: error, endedAt: endedAtOf(job) ?? 0 };
}

/**
 * Requeues a failed job and resets its attempt count, or ends the delay of a delayed job. Throws
 * LAYOUT if the job is unreadable.
 */
export function retry(
  jobs: Jobs,
  name: string,
  edit?: JobRequest,
  childrenFirst = false,
): QueueReply {
  const found = jobs.find(name);
  requireReadable(jobs, found);
  const action = ACTIONS[phaseOf(jobs, found)].retry;
  if (found === undefined || action === "refuse")
    return { is: "none", exists: found !== undefined };
  const { end, ...job } = found.job;
  if (action === "admit") {
    jobs.removeEntry(found);
    const next = edit ? editJob(jobs, found, edit) : found;
    jobs.admit(name, next.job, {
      ...next.tries,
      dueAt: Math.min(dueAtOf(job, found.tries), jobs.tx.now),
    });
    return { is: "ok" };
  }
  const owner = ownerOf(jobs, job.id, "add");
  if (owner.action === "refuse" && owner.name !== name) return { is: "taken", name: owner.name };
  const replacement = replacementOf(jobs, name, job);
  if (replacement !== undefined) return { is: "taken", name: replacement };
  const family = job.isParent === true ? familyOf(jobs, name) : undefined;
  if (job.isParent === true && family === undefined)
    return { is: "children", why: "its flow was not added completely: add it again" };
  if (family !== undefined && family.failing > 0) {
    const remedy = "retry them first or, if one is gone, add the flow again";
    const why = `${family.failing} of its children failed or were cancelled: ${remedy}`;
    return { is: "children", why };
  }
  if (childrenFirst && hasLeftovers(family)) return { is: "children", why: "they go first" };
  const { history, wasClaimed } = found.tries;
  jobs.removeEntry(found);
  if (edit !== undefined) Object.assign(job, editJob(jobs, found, edit).job);
  else {
    Object.assign(job, { resets: (job.resets ?? 0) + 1 });
    jobs.putJob(name, job);
  }
  const tries = { count: 0, history, wasClaimed, tenant: job.tenant, dueAt: jobs.tx.now };
  if (end !== undefined) {
    countFailed(jobs, job, -1);
    jobs.history.count("added");
  }
  jobs.giveId(name, job.id, owner.running);
  notifyParent(jobs, name, job, { state: "pending" });
  if (family === undefined) jobs.admit(name, job, tries);
  else block(jobs, name, family, tries);
  return { is: "ok" };
}
