/** Collects what `get` shows of a run. Writes nothing, and reads a bounded number of items. */
import type { Bytes } from "../../../base/bytes.ts";
import { keys } from "../../assignment/queue/layout.ts";
import type { FoundJob } from "../../assignment/queue/jobs.ts";
import { inspect } from "../../assignment/queue/inspect.ts";
import { type Item, OPEN_RANKS } from "./item-layout.ts";
import {
  isActive,
  progressSchema,
  type Run,
  runPart,
  type RunRef,
  type Step,
  stuckSteps,
} from "./layout.ts";
import type { Runs } from "./runs.ts";
import type { Ancestry } from "./sagas.ts";

/** A run with the jobs of its steps. */
export interface FoundRun {
  readonly run: Run;
  readonly jobs?: readonly FoundJob[] | undefined;
  /** The lock that the run waits for, and its holder. */
  readonly lock?: { readonly name: string; readonly holder?: RunRef | undefined } | undefined;
  /** Some failed items, some in progress, and the item of each `child` step. They have no results. */
  readonly items?: readonly (Item & { readonly step: string })[] | undefined;
  readonly ancestry?: Ancestry | undefined;
  /** The job that the active `job` step has added, without its payload and result. */
  readonly handed?: FoundJob | undefined;
  /** Set if a ready step waits for a pause, or for the limits of its tenant. */
  readonly heldBy?: "pause" | "tenant" | undefined;
  /** The revision of the run's record. */
  readonly revision?: number | undefined;
}

const [OPEN_SHOWN, FAILED_SHOWN] = [3, 10];
const DECIDED_STATES = ["failed", "skipped", "compensation-failed", "compensation-skipped"];
/** The items of earlier steps are left out once this much is read. */
const [READS_MAX, BYTES_MAX] = [64, 1_048_576];

export function look(runs: Runs, id: string, run: Run): FoundRun {
  const items = run.steps.toReversed().flatMap((step) => itemsOf(runs, id, run, step));
  const jobs = [{ job: run.firstJob }, ...run.steps, ...items].flatMap(({ job }) => {
    const reply = job === undefined ? undefined : inspect(runs.jobs, job);
    return reply?.is === "found" ? reply.found : [];
  });
  const isQueued = run.state === "waiting" || run.formerLocks !== undefined;
  const wanted = isQueued ? run.locks?.findLast(({ ticket }) => ticket) : undefined;
  const lock = wanted && { name: wanted.name, holder: runs.locksOf(id).holderOf(wanted) };
  const ancestry = run.parent && runs.sagas.ancestryOf(run);
  const heldBy = jobs.some(({ state }) => state === "ready") ? holderOf(runs, run) : undefined;
  const revision = runs.jobs.get(runPart(id))?.modRevision;
  return { run, jobs, lock, items, ancestry, handed: handedJobOf(runs, run), heldBy, revision };
}

function holderOf({ jobs }: Runs, { tenant = "" }: Run): FoundRun["heldBy"] {
  if (jobs.get(keys.paused) !== undefined || jobs.tenants.get(tenant).isPaused) return "pause";
  return jobs.tenants.mayStart(tenant) ? undefined : "tenant";
}

function handedJobOf({ jobs }: Runs, { steps }: Run): FoundJob | undefined {
  const { handed } = steps.find((step) => step.handed && step.state === "running") ?? {};
  if (handed === undefined || !jobs.tx.may("read", handed.prefix as Bytes)) return undefined;
  const reply = inspect(jobs.other(handed.prefix), handed.name, true);
  if (reply.is !== "found" || reply.found.job.parent?.prefix !== jobs.prefix) return undefined;
  return reply.found.job.end === undefined ? reply.found : undefined;
}

/**
 * Identifies a run and its present trouble: its failed steps, its stuck children and the jobs that the
 * workers refuse. After a `~` follows its progress, because an operator can also skip a healthy loop.
 */
export function etagOf({ run, jobs = [], items = [] }: FoundRun): string {
  const [action, stuckChild] = run.cause
    ? (["undo", "compensation-failed"] as const)
    : (["run", "needs-attention"] as const);
  const stuck = run.state === "needs-attention" ? stuckSteps(run) : [];
  const at = Math.max(...stuck.map((step) => step.compensationEndedAt ?? step.endedAt ?? 0));
  const trouble: (string | number)[] = stuck[0]
    ? [action, run.steps.indexOf(stuck[0]), stuck.length, at]
    : [];
  const progress: (string | number)[] = run.endedAt === undefined ? [] : [run.state];
  for (const [index, step] of run.steps.entries()) {
    const { hasChildren, collects, counts, stuckChildren = 0, corrections = 0 } = step.items ?? {};
    if (isActive(step)) progress.push(action, index, corrections);
    else if (!stuck.includes(step)) continue;
    const count = hasChildren ? counts?.[stuckChild] : 0;
    // A decision about a stuck child also covers the failed children, unless the step collects them.
    const failed = collects ? 0 : (counts?.failed ?? 0);
    if (count) trouble.push("child", index, stuckChildren, count, failed);
  }
  // A job keeps `refusedAt` while a worker that accepts it runs it.
  const refused = jobs.filter(
    ({ state, tries }) => state !== "running" && tries.refusedAt !== undefined,
  );
  for (const { name, tries } of refused) {
    // Refusals add to neither count, so these show whether the code has run between two of them.
    const work = [...run.steps, ...items].find(({ job }) => job === name);
    trouble.push("refused", name, work?.claims ?? 0, tries.count);
  }
  // A decision about a refused item also covers the other items that have failed or were refused.
  for (const step of refused.length > 0 ? run.steps.filter(isActive) : [])
    for (const state of step.items === undefined ? [] : DECIDED_STATES)
      trouble.push(step.items?.counts[state] ?? 0);
  return `${[run.nonce, ...trouble].join("-")}~${progress.join("-")}`;
}

/** Also brings the step's progress up to date. */
function itemsOf(runs: Runs, id: string, run: Run, step: Step): NonNullable<FoundRun["items"]> {
  const { used } = runs.jobs;
  const isOpen = isActive(step) || step.state.endsWith("failed");
  const isShown = (step.kind === "child" || step.items?.hasFailures) && used.reads < READS_MAX;
  const items = step.items && (isOpen || isShown) && runs.fanOutOf(id, run, step)?.items;
  if (!items) return [];
  step.items = progressSchema.read(items.record);
  const open = () =>
    isOpen ? items.scan("o", OPEN_SHOWN, isActive(step) ? OPEN_RANKS.running : "") : [];
  const entries =
    step.kind === "child" ? [{ index: 0 }] : [...open(), ...items.scan("f", FAILED_SHOWN)];
  return [...new Set(entries.map(({ index }) => index))].flatMap((index) => {
    const item = used.bytes < BYTES_MAX ? items.get(index) : undefined;
    return item === undefined ? [] : { ...item, result: undefined, step: step.name };
  });
}
