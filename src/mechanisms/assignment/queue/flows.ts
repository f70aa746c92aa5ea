/**
 * Flows: jobs that wait for their children, in any queues of one namespace.
 *
 * Invariants:
 * I1 a parent has one outcome for each child. Its counts follow from these outcomes, so no end is counted twice.
 * I2 a parent neither starts nor fails because of a child before all of its descendants are added.
 * I3 the root of a flow that is partly added has a deadline.
 * I4 a move crosses one link at most. A deadline does the rest, so no transaction grows with the flow.
 * I5 a link counts only if both ends name each other: deadlines run as the system, and records can be forged.
 */
import type { Jobs, JobToAdd } from "./jobs.ts";
import type { ChildPolicy, Job, JobRef } from "./layout.ts";
import { jobName, queueOf, shownName, triesText } from "./layout.ts";

/** What a parent knows about its children as a whole. */
export interface Family {
  /** How many were added, and how many of them have not ended. */
  added: number;
  pending: number;
  /** How many have failed with the policy `fail-parent`, and with `start-parent`. */
  failing: number;
  starting: number;
  /** Why the parent fails. */
  error?: string | undefined;
  /** Set while descendants are being added. The root fails at this instant, ms. */
  openUntil?: number | undefined;
  /** The parent does not start earlier, ms. */
  readonly runAt: number;
}

export interface Outcome {
  readonly state: "pending" | "done" | "failed" | "cancelled";
  readonly result?: unknown;
  readonly error?: string | undefined;
}

export type ChildEntry = JobRef & Outcome & { readonly onFailure: ChildPolicy };

/** A flow is sent as a list: each parent is followed by its descendants, then by "end". */
export type FlowPart =
  | (JobToAdd & { readonly prefix: string; readonly onFailure: ChildPolicy })
  | "end";

/** How long the process that adds a flow may be silent between two pages, ms. */
const OPEN_MS = 30_000;

/** Adds one page of a flow. `open`: the parents whose "end" has not come yet, the root first; it is updated. */
export function addParts(root: Jobs, open: JobRef[], parts: readonly FlowPart[]): void {
  for (const part of parts) {
    const parent = part === "end" ? open.pop() : open.at(-1);
    if (parent === undefined) return;
    const jobs = root.other(parent.prefix);
    const family = familyOf(jobs, parent.name);
    if (family === undefined) {
      // The parent was cancelled between two pages: its descendants are left out.
      if (part !== "end" && part.job.isParent === true) open.push(parent);
    } else if (part === "end") review(jobs, parent.name, { ...family, openUntil: undefined });
    else {
      const { prefix, job, onFailure } = part;
      const index = family.added++;
      const name = root.other(prefix).create({ ...job, parent: { ...parent, index } }, part);
      const entry: ChildEntry = { prefix, name, onFailure, state: "pending" };
      jobs.putJson(entryKey(parent.name, index), entry);
      jobs.putJson(`m${parent.name}`, { ...family, pending: family.pending + 1 });
      if (job.isParent === true) open.push({ prefix, name });
    }
  }
  if (open[0] === undefined) return;
  const [{ name }, openUntil] = [open[0], root.tx.now + OPEN_MS];
  root.putJson(`m${name}`, { ...familyOf(root, name), openUntil });
  root.settleAt(openUntil, name);
}

/** Lets a parent wait for its children. Without `known` it is new, and has none yet. */
export function block(jobs: Jobs, name: string, runAt: number, known?: Family): void {
  const openUntil = jobs.tx.now + OPEN_MS;
  jobs.put(`h${name}`, triesText({ count: 0 }));
  review(jobs, name, known ?? { added: 0, pending: 0, failing: 0, starting: 0, runAt, openUntil });
}

export function familyOf(jobs: Jobs, name: string): Family | undefined {
  return jobs.getJson(`m${name}`) as Family | undefined;
}

/** Records that a child has ended, or was queued again. */
export function tellParent(own: Jobs, name: string, { parent }: Job, outcome: Outcome): void {
  if (parent === undefined) return;
  const [jobs, key] = [own.other(parent.prefix), entryKey(parent.name, parent.index)];
  const family = familyOf(jobs, parent.name);
  const entry = jobs.getJson(key) as ChildEntry | undefined;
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
  const what = outcome.state === "failed" ? `failed: ${outcome.error ?? ""}` : "was cancelled";
  if (family.failing > failing)
    family.error = `child ${shownName(name)} of ${queueOf(entry)} ${what}`.slice(0, 2_000);
  jobs.putJson(key, { prefix, name, onFailure, ...outcome });
  review(jobs, parent.name, family);
}

/** Stores the counts, and unblocks the parent if they allow it. */
function review(jobs: Jobs, name: string, family: Family): void {
  jobs.putJson(`m${name}`, family);
  if (family.openUntil !== undefined || jobs.get(`h${name}`) === undefined) return;
  if (family.failing > 0) return jobs.settleAt(jobs.tx.now, name);
  const job = family.pending === 0 || family.starting > 0 ? jobs.job(name) : undefined;
  if (job === undefined) return;
  jobs.delete(`h${name}`);
  if (family.runAt > jobs.tx.now) jobs.delay(name, { count: 0 }, family.runAt);
  else jobs.admit(name, job, { count: 0 });
}

/** Fails a blocked parent if a child asks for that, or if its flow was never completed. */
export function failIfDue(jobs: Jobs, name: string, { openUntil, failing, error }: Family): void {
  const job = jobs.get(`h${name}`) === undefined ? undefined : jobs.job(name);
  const isOpen = openUntil !== undefined;
  if (job === undefined || (isOpen ? openUntil > jobs.tx.now : failing === 0)) return;
  jobs.delete(`h${name}`);
  if (isOpen) disown(jobs, name, true);
  const why = isOpen ? "the process that added the flow stopped before the last job" : error;
  jobs.end(name, job, { count: 0, error: why }, { is: "failed" }, false);
}

/** Ends the links of a parent to its children. `cancels`: also cancels those that are not done. */
export function disown(jobs: Jobs, name: string, cancels: boolean): void {
  if (familyOf(jobs, name) === undefined) return;
  jobs.delete(`m${name}`);
  jobs.settleAt(jobs.tx.now, name, cancels ? "cancel" : "forget");
}

function entryKey(parent: string, index: number): string {
  return `o${parent}/${jobName(index)}`;
}
