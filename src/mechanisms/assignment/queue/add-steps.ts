/** The backend's side of `add`: it creates a job, replaces one with the same id, or extends a flow. */
import { fail } from "../../../base/errors.ts";
import * as is from "../../kit/records/schema.ts";
import type { Start } from "../../kit/values/when.ts";
import type { FlowSize } from "./backlog.ts";
import { QUEUE_DELETED } from "./deletion.ts";
import { isToBeDeleted } from "./deletion-mark.ts";
import { editJob } from "./edit.ts";
import { replaceFailed } from "./failed-ids.ts";
import { addParts, familyOf, type FlowPart } from "./flows.ts";
import { cancel, endWaiting, ownerOf } from "./job-steps.ts";
import type { FoundJob, Jobs, JobToAdd } from "./jobs.ts";
import { addFields, type JobRef, type JobRequest } from "./layout.ts";
import { keepNotice } from "./notices.ts";
import type { QueueReply } from "./procedures.ts";

export interface Addition extends JobToAdd {
  /** Replaces an existing job with the same id. */
  readonly replace?: boolean | undefined;
  /** Ends the delay at the latest this long after the first of the replaced jobs was added. */
  readonly maxDelayMs?: number | undefined;
}

export const additionFields: is.FieldsOf<Addition> = {
  ...addFields,
  replace: is.optional(is.flag),
  maxDelayMs: is.optional(is.durationMs),
};

export interface AddStep extends Addition {
  readonly do: "add";
  /**
   * For a parent job, the first page of its descendants. Further pages follow in `extend` requests.
   */
  readonly parts?: readonly FlowPart[] | undefined;
  /** The job counts of the flow by queue, including its later pages. */
  readonly sizes?: readonly FlowSize[] | undefined;
}

export function requireFit(jobs: Jobs, sizes: readonly FlowSize[] = []): void {
  for (const size of sizes) jobs.other(size.prefix).backlog.requireFit(size);
}

export function add(jobs: Jobs, step: Omit<AddStep, "do">): QueueReply {
  const { job, replace, sizes } = step;
  let owner = ownerOf(jobs, job.id, replace === true ? "replace" : "add");
  // As a duplicate, the new job would be lost when the deletion reaches the old one.
  if (owner.action === "refuse" && isToBeDeleted(jobs, owner.name)) {
    cancel(jobs, owner.name, QUEUE_DELETED);
    owner = ownerOf(jobs, job.id, "add");
  }
  if (job.isParent === true && owner.action === "refuse") requireComplete(jobs, owner.name);
  if (owner.action === "refuse") return { is: "taken", name: owner.name };
  requireFit(jobs, sizes);
  const waiting = owner.action === "remove" ? owner.found : undefined;
  const { start, firstAddedAt, isOverdue } = debounceOf(jobs, step, waiting);
  if (waiting !== undefined && isOverdue && canTakePlaceOf(waiting, job)) {
    editJob(jobs, waiting, job);
    return { is: "added", name: waiting.name };
  }
  if (waiting !== undefined) endWaiting(jobs, waiting, { is: "cancelled", as: "replaced" });
  if (owner.action === "delete" && owner.found !== undefined)
    keepNotice(jobs, owner.name, owner.found.job, () => void cancel(jobs, owner.name, ""));
  const admitted = jobs.withPolicy(job, waiting?.job);
  const created = firstAddedAt === undefined ? admitted : { ...admitted, firstAddedAt };
  const name = jobs.create(created, start, owner.running);
  if (replace === true && job.id !== undefined) replaceFailed(jobs, name, job.id);
  if (job.isParent !== true) return { is: "added", name };
  return extend(jobs, [{ prefix: jobs.prefix, name }], step);
}

/** Applies `maxDelayMs`. Once a worker has had the replaced job, a new debounce begins. */
function debounceOf(
  { tx: { now } }: Jobs,
  { atMs, delayMs, maxDelayMs }: Addition,
  replaced: FoundJob | undefined,
): { readonly start: Start; readonly firstAddedAt?: number; readonly isOverdue: boolean } {
  if (maxDelayMs === undefined) return { start: { atMs, delayMs }, isOverdue: false };
  const earlier = replaced?.tries.wasClaimed === true ? undefined : replaced?.job;
  const firstAddedAt = earlier?.firstAddedAt ?? earlier?.addedAt ?? now;
  const latest = firstAddedAt + maxDelayMs;
  const start = { atMs: Math.min(atMs ?? now + delayMs, latest), delayMs: 0 };
  return { start, firstAddedAt, isOverdue: earlier !== undefined && latest <= now };
}

/** A new job goes behind the backlog. Under steady replacements, it would never reach the front. */
function canTakePlaceOf({ state, job: old }: FoundJob, job: JobRequest): boolean {
  // The new payload must not inherit the old one's expiry.
  if ((old.startWithinMs ?? job.startWithinMs) !== undefined) return false;
  const isInLine = (state === "ready" || state === "parked") && old.isParent !== true;
  return (
    isInLine && old.key === job.key && old.tenant === job.tenant && old.priority === job.priority
  );
}

/**
 * Throws CONTENTION if the flow is still being added. A second add must not count as a duplicate
 * yet, because the flow fails if its producer has stopped.
 */
function requireComplete(jobs: Jobs, name: string): void {
  if (familyOf(jobs, name)?.openUntil === undefined) return;
  const what = "a flow with this id is still being added";
  const remedy = "Try again. If its producer has stopped, the id is free within 30 s.";
  throw fail("CONTENTION", { object: "queue", what, remedy });
}

export function extend(
  jobs: Jobs,
  open: JobRef[],
  page: Pick<AddStep, "parts" | "sizes">,
): QueueReply {
  const name = open[0]?.name ?? "";
  if (familyOf(jobs, name)?.openUntil === undefined) {
    const what = "the flow was cancelled, or timed out, while it was being added";
    throw fail("CANCELLED", { object: "queue", what, remedy: "Add the flow again." });
  }
  for (const { prefix, children, tenant } of page.sizes ?? [])
    jobs.other(prefix).backlog.requireRoomFor(children, tenant);
  addParts(jobs, open, page.parts ?? []);
  return open.length === 0 ? { is: "added", name } : { is: "open", open };
}
