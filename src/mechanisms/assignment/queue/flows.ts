/**
 * Flows: trees of jobs in which a parent waits for its children. A flow can span the queues of one
 * namespace.
 *
 * Invariants:
 * - I1 A parent stores one outcome per child. Its counts are derived from these outcomes, so no
 *   child is counted twice.
 * - I2 A child cannot start or fail its parent until all of the parent's descendants are added.
 * - I3 The root of a partly added flow has a deadline.
 * - I4 A state change crosses at most one parent-child link. Deadlines propagate it
 *   further, so transaction size does not depend on flow size.
 * - I5 A link is valid only if parent and child refer to each other. This matters because users can
 *   forge records, and a user with more permissions may act on them.
 * - I6 A cancelled parent keeps its `Family` until all of its children are cancelled. So a claim can
 *   see the cancellation before it has reached the job.
 * - I7 A deleted parent keeps its `Family` while an ancestor can be cancelled, unless all of its
 *   descendants are done.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Jobs, JobToAdd } from "./jobs.ts";
import {
  addFields,
  CHILD_POLICIES,
  formatJobNumber,
  keys,
  queueOf,
  refFields,
  type Tries,
  triesOf,
  type ChildPolicy,
  type Job,
  type JobRef,
} from "./layout.ts";
import { abridge } from "../../kit/values/error-text.ts";
import * as is from "../../kit/records/schema.ts";

/** The counts that a parent job keeps about its child jobs. */
export interface Family {
  /** The number of children added. `pending` counts the children that have not ended. */
  added: number;
  pending: number;
  /**
   * `failing` counts the children with `onFailure: "fail-parent"` that failed or were cancelled.
   * `starting` is the same count for `onFailure: "start-parent"`.
   */
  failing: number;
  starting: number;
  /** The error to fail the parent with. */
  error?: string | undefined;
  /**
   * The deadline for adding all of the job's descendants, in ms. Undefined once they are all added.
   * The root job fails if its tree is still incomplete at the deadline.
   */
  openUntil?: number | undefined;
  /** The earliest start time of the parent, in ms. */
  readonly runAt: number;
  /**
   * When the parent was added. An older job is not its descendant. It refers to an earlier parent
   * with the same number, whose queue was deleted.
   */
  readonly addedAt?: number | undefined;
  /** The parent's own parent. */
  readonly above?: JobRef | undefined;
  /** Set once a child has ended without being done, or before its own descendants were. */
  hasLeftovers?: true | undefined;
  /** Set once the children must not start. Their outcomes no longer count. */
  readonly isCancelled?: true | undefined;
}

export interface Outcome {
  readonly state: "pending" | "done" | "failed" | "cancelled";
  readonly result?: unknown;
  readonly error?: string | undefined;
}

export const childSchema = is.shape({
  ...refFields,
  onFailure: is.oneOf(...CHILD_POLICIES),
  state: is.oneOf("pending", "done", "failed", "cancelled"),
  result: is.optional(is.json),
  error: is.optional(is.text),
});
export type ChildEntry = is.Read<typeof childSchema>;

/** An item of a flattened job tree. Each parent is followed by its descendants, then by "end". */
export type FlowPart =
  | (JobToAdd & { readonly prefix: string; readonly onFailure: ChildPolicy })
  | "end";

const familySchema = is.struct<Family>({
  added: is.count,
  pending: is.count,
  failing: is.count,
  starting: is.count,
  error: is.optional(is.text),
  openUntil: is.optional(is.number),
  runAt: is.number,
  addedAt: is.optional(is.number),
  above: is.optional(is.shape(refFields)),
  hasLeftovers: is.optional(is.oneOf(true)),
  isCancelled: is.optional(is.oneOf(true)),
});

export const partSchema: is.Schema<FlowPart> = is.either(
  is.oneOf("end"),
  is.struct<Exclude<FlowPart, "end">>({
    ...addFields,
    prefix: is.prefix,
    onFailure: is.oneOf(...CHILD_POLICIES),
  }),
);

/**
 * A large job tree is added in several requests. This is the longest allowed gap between two of
 * them.
 */
const OPEN_MS = 30_000;
/** The number of ancestors that a claim checks. Each costs a read, and etcd allows few. */
const ANCESTORS_MAX = 16;
/**
 * How often the `Family` of a deleted parent is checked for removal (I7). This needs polling,
 * because the workers of its ancestors may have no access to its queue.
 */
const LEFTOVERS_CHECK_MS = 3_600_000;

/**
 * Adds the next page of jobs to a job tree. `open` is the stack of parents that still expect
 * children, root first. This function updates `open` in place.
 */
export function addParts(root: Jobs, open: JobRef[], parts: readonly FlowPart[]): void {
  for (const part of parts) {
    const parent = part === "end" ? open.pop() : open.at(-1);
    if (parent === undefined) return;
    const jobs = root.other(parent.prefix);
    const family = familyOf(jobs, parent.name);
    if (family === undefined) {
      // The parent was cancelled while its tree was still being added, so skip its descendants.
      if (part !== "end" && part.job.isParent === true) open.push(parent);
    } else if (part === "end") updateParent(jobs, parent.name, { ...family, openUntil: undefined });
    else {
      const { prefix, job, onFailure } = part;
      const index = family.added++;
      const below = root.other(prefix);
      // The whole flow was admitted before its first child, which may have run by now.
      const admitted = below.withPolicy({ ...job, mayRefuse: false });
      const name = below.create({ ...admitted, parent: { ...parent, index } }, part);
      const entry: ChildEntry = { prefix, name, onFailure, state: "pending" };
      jobs.putJson(keys.child(parent.name, index), entry);
      jobs.putJson(keys.family(parent.name), { ...family, pending: family.pending + 1 });
      if (job.isParent === true) open.push({ prefix, name });
    }
  }
  if (open[0] === undefined) return;
  const [{ name }, openUntil] = [open[0], root.tx.now + OPEN_MS];
  root.putJson(keys.family(name), { ...familyOf(root, name), openUntil });
  root.settleAt(openUntil, name);
}

/** Returns the counts of a new parent, whose children are still to be added. */
export function newFamily(now: number, runAt: number, { parent }: Job): Family {
  const above = parent && { prefix: parent.prefix, name: parent.name };
  const counts = { added: 0, pending: 0, failing: 0, starting: 0 };
  return { ...counts, runAt, addedAt: now, openUntil: now + OPEN_MS, above };
}

/** Makes a parent job wait until its children end. */
export function block(jobs: Jobs, name: string, family: Family, tries: Tries): void {
  jobs.addEntry(keys.blocked(name), name, tries);
  updateParent(jobs, name, family);
}

export function familyOf(jobs: Jobs, name: string): Family | undefined {
  const family = jobs.getJson(keys.family(name), familySchema);
  return family?.isCancelled === true ? undefined : family;
}

export const PARENT_CANCELLED = "its parent was cancelled";

/** Returns a test for jobs that have a cancelled ancestor. It reads each ancestor once. */
export function cancelledAncestorTest(jobs: Jobs): (job: Job) => boolean {
  let known: Map<string, Family | undefined> | undefined;
  return ({ parent, addedAt }) => {
    let above: JobRef | undefined = parent;
    for (let level = 0; above !== undefined && level < ANCESTORS_MAX; level++) {
      const key = above.prefix + above.name;
      if (!(known ??= new Map()).has(key)) known.set(key, readableFamily(jobs, above));
      const family: Family | undefined = known.get(key);
      if ((family?.addedAt ?? 0) > addedAt) return false;
      if (family?.isCancelled === true) return true;
      above = family?.above;
    }
    return false;
  };
}

/** Returns undefined without read permission, which a worker may lack for an ancestor's queue. */
function readableFamily(jobs: Jobs, { prefix, name }: JobRef): Family | undefined {
  if (!jobs.tx.may("read", (prefix + keys.family(name)) as Bytes)) return undefined;
  return jobs.other(prefix).getJson(keys.family(name), familySchema);
}

/** Reports whether a descendant may still run, now or after a retry. */
export function hasLeftovers(family: Family | undefined): boolean {
  return family !== undefined && (family.pending > 0 || family.hasLeftovers === true);
}

/** Records in the parent that a child has ended or was requeued. */
export function notifyParent(own: Jobs, name: string, job: Job, outcome: Outcome): void {
  const { parent, isParent } = job;
  if (parent === undefined) return;
  const [jobs, key] = [own.other(parent.prefix), keys.child(parent.name, parent.index)];
  const family = familyOf(jobs, parent.name);
  const entry = jobs.getJson(key, childSchema);
  if (family === undefined || entry?.prefix !== own.prefix || entry.name !== name) return;
  const { prefix, onFailure } = entry;
  const count = ({ state }: Outcome, by: number): void => {
    if (state === "pending") family.pending += by;
    else if (state !== "done" && onFailure === "fail-parent") family.failing += by;
    else if (state !== "done" && onFailure === "start-parent") family.starting += by;
  };
  const { failing } = family;
  count(entry, -1);
  count(outcome, 1);
  if (outcome.state !== "done" || (isParent === true && hasLeftovers(familyOf(own, name))))
    family.hasLeftovers = true;
  const what = outcome.state === "failed" ? `failed: ${outcome.error ?? ""}` : "was cancelled";
  if (family.failing > failing)
    family.error = abridge(`child ${formatJobNumber(name)} of ${queueOf(entry)} ${what}`, 2_000);
  jobs.putJson(key, { prefix, name, onFailure, ...outcome });
  updateParent(jobs, parent.name, family);
}

/** Stores the child counts, and unblocks the parent if it no longer needs to wait. */
function updateParent(jobs: Jobs, name: string, family: Family): void {
  jobs.putJson(keys.family(name), family);
  const blocked = family.openUntil === undefined ? jobs.get(keys.blocked(name)) : undefined;
  if (blocked === undefined) return;
  if (family.failing > 0) return jobs.settleAt(jobs.tx.now, name);
  const job = family.pending === 0 || family.starting > 0 ? jobs.job(name) : undefined;
  if (job === undefined) return;
  jobs.delete(keys.blocked(name));
  const tries = { ...triesOf(blocked.value), dueAt: Math.max(family.runAt, jobs.tx.now) };
  if (family.runAt > jobs.tx.now) jobs.delay(name, tries, family.runAt);
  else jobs.admit(name, job, tries);
}

/**
 * Fails a waiting parent job if one of its `fail-parent` children failed, or if its descendants
 * were not all added in time.
 */
export function failIfDue(jobs: Jobs, name: string, { openUntil, failing, error }: Family): void {
  const blocked = jobs.get(keys.blocked(name));
  if (blocked === undefined) return;
  const job = jobs.job(name);
  const isOpen = openUntil !== undefined;
  if (job === undefined || (isOpen ? openUntil > jobs.tx.now : failing === 0)) return;
  jobs.delete(keys.blocked(name));
  if (isOpen) detachChildren(jobs, name, true);
  const why = isOpen ? "the process that added the flow stopped before the last job" : error;
  jobs.end(name, job, { ...triesOf(blocked.value), error: why }, { is: "failed" }, false);
}

/** Detaches the children from a parent. If `cancels` is true, also cancels unfinished children. */
export function detachChildren(jobs: Jobs, name: string, cancels: boolean): void {
  if (jobs.get(keys.family(name)) === undefined) return;
  const family = jobs.getJson(keys.family(name), familySchema);
  if (family?.isCancelled === true) return;
  const above = !cancels && hasLeftovers(family) ? family?.above : undefined;
  if (above !== undefined && readableFamily(jobs, above) !== undefined)
    return jobs.settleAt(jobs.tx.now + LEFTOVERS_CHECK_MS, name);
  if (cancels && family !== undefined)
    jobs.putJson(keys.family(name), { ...family, isCancelled: true });
  else jobs.delete(keys.family(name));
  jobs.settleAt(jobs.tx.now, name, cancels ? "cancel" : "forget");
}
