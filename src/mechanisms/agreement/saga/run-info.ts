/** The public view of runs. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { plural } from "../../../base/plural.ts";
import type { FoundJob } from "../../assignment/queue/jobs.ts";
import { type JobInfo, snoozedOf } from "../../assignment/queue/job-info.ts";
import { formatJobNumber, type JobRef, partText, queueOf } from "../../assignment/queue/layout.ts";
import { type AttemptInfo, attemptInfoOf } from "../../kit/worker/attempt-history.ts";
import { dateOf, optionalDate } from "../../kit/values/date-of.ts";
import type { Refused } from "../../kit/object/object.ts";
import { withoutUndefined } from "../../kit/object/results.ts";
import type { OutputOf } from "../../kit/values/standard-schema.ts";
import type { Mismatch } from "../../kit/values/typed-values.ts";
import {
  actionOf,
  actionText,
  failuresOf,
  isActive,
  type Progress,
  type Run,
  type RunState,
  type Step,
  type StepAction,
  type StepKind,
  type StepState,
  stuckSteps,
  type RunRef,
  runText,
  compensatedText,
} from "./layout.ts";
import type { NamedSchemas } from "./definition.ts";
import { type Item, itemActionOf, type ItemState } from "./item-layout.ts";
import { etagOf, type FoundRun } from "./look.ts";
import { isPastPivot } from "./machine.ts";

/** Names a run of any saga in the namespace. */
export interface RunLink {
  readonly saga: string;
  readonly id: string;
}

/** What steps and items have in common. */
interface WorkInfo {
  /** The latest error of the work or of its compensation. */
  readonly error?: string | undefined;
  /** The process that is running it, such as `billing@pod-7`. */
  readonly by?: string | undefined;
  /** The number of the attempt that `by` is running, starting at 1. */
  readonly attempt?: number | undefined;
  readonly attemptStartedAt?: Date | undefined;
  /** When a wait ends, or when the next attempt starts. */
  readonly dueAt?: Date | undefined;
  /** The latest value that it has given to `progress`, until it ends. For a `job` step, that of the job. */
  readonly progress?: unknown;
  /** When the snoozes since its last failure began, and the reason of the latest. */
  readonly snoozed?: JobInfo["snoozed"];
  /** The child run that it has started. */
  readonly child?: RunLink | undefined;
}

export interface StepInfo extends WorkInfo {
  readonly name: string;
  readonly kind: StepKind;
  readonly state: StepState;
  /** True if the step runs beside the one before it. */
  readonly isParallel?: boolean | undefined;
  readonly hasCompensation?: boolean | undefined;
  /** When the run reached the step. Absent while it is pending. */
  readonly startedAt?: Date | undefined;
  /** When the step succeeded, failed for good, or was skipped or cancelled. */
  readonly endedAt?: Date | undefined;
  readonly compensationStartedAt?: Date | undefined;
  readonly compensationEndedAt?: Date | undefined;
  readonly result?: unknown;
  /** The job that a `job` step has added. */
  readonly job?: { readonly queue: string; readonly number: string } | undefined;
  /** How many rounds of a `repeat` step are done. */
  readonly rounds?: number | undefined;
  /** The progress of an `each` step, once it has its list. `listItems` gives the results. */
  readonly items?: ItemsInfo | undefined;
}

export interface ItemsInfo {
  readonly count: number;
  /**
   * The number of items in each state. A state without items is absent. An item is "waiting" while it waits
   * for a worker, a limit, a retry or its child run. It is "pending" until the step's `concurrency` lets it begin.
   */
  readonly states: Readonly<Partial<Record<ItemState, number>>>;
  /** Up to 3 items that are in progress or need attention, and the first 10 that have failed. */
  readonly notable: readonly ItemInfo[];
}

/** An item of an `each` step that has begun. */
export interface ItemInfo extends WorkInfo {
  /** Its position in the list, from 0. */
  readonly index: number;
  readonly state: ItemState;
  readonly item?: unknown;
  readonly result?: unknown;
  /** The stack of its final error. */
  readonly stack?: string | undefined;
}

/** The current state of a run. */
export interface RunInfo<T = unknown> {
  readonly id: string;
  readonly state: RunState;
  /**
   * Pass it as `ifMatch`. It differs for another run with this id, at each step, and at the run's end.
   * It also changes when trouble begins or ends: the run or a child needs attention, or the workers refuse a step.
   * `signal` and `cancel` ignore healthy progress. Take it from `get` or `list`, because `follow` sees no refusal.
   */
  readonly etag: string;
  readonly tenant?: string | undefined;
  /** Absent if `start` gave none. */
  readonly priority?: number | undefined;
  /** One line that says what the run is doing or waiting for, or how it ended. */
  readonly why: string;
  /** As the steps receive it. Undefined if the schema refuses it. */
  readonly input?: T | undefined;
  /** The stored input, if the schema of the definition refuses it. */
  readonly mismatch?: { readonly input?: Mismatch } | undefined;
  readonly startedAt: Date;
  readonly endedAt?: Date | undefined;
  /** When `runTimeoutMs` ends. Absent once the run has finished. */
  readonly dueAt?: Date | undefined;
  /** The run that has started this one. `index` is set for an item of an `each` step. */
  readonly parent?:
    | (RunLink & { readonly step: string; readonly index?: number | undefined })
    | undefined;
  /** True if this child is done, but will still be compensated if an ancestor compensates. */
  readonly isProvisional?: boolean | undefined;
  /** Why the run has begun to compensate. `step` is absent if no worker had begun the run. */
  readonly cause?: { readonly step?: string | undefined; readonly error: string } | undefined;
  /** Empty until a worker has begun the run. */
  readonly steps: readonly StepInfo[];
  /** The names of the signals that have arrived, and that no step has taken. */
  readonly signals?: readonly string[] | undefined;
  /**
   * The attempts that have ended. The run keeps the first 16 and the latest 16. Of one step's
   * attempts in a row, it has the first and the latest nine. Those of the
   * steps in progress follow them.
   */
  readonly history: readonly StepAttemptInfo[];
}

export interface StepAttemptInfo extends AttemptInfo {
  readonly step: string;
  readonly action: StepAction;
}

/** The results that a definition declares, and the signals that the run has taken. */
export type StepResults<S extends NamedSchemas, Results extends NamedSchemas> = {
  readonly [N in keyof Results]: OutputOf<Results[N]>;
} & { readonly [N in keyof S as string extends N ? never : N]?: OutputOf<S[N]> };

/** How a run ended, or why it cannot go on. */
export type SagaRunResult<Results = Readonly<Record<string, unknown>>> =
  /** `results` has the result of each step, by name. A step that never ran has none. See `RunInfo` for `isProvisional`. */
  | { readonly ok: true; readonly results: Results; readonly isProvisional?: true }
  /** `step` is absent if the run was cancelled before a worker began it. */
  | (Refused<"compensated" | "needs-attention"> & {
      readonly step?: string;
      readonly error: string;
    })
  /** "not-found": the run is unknown or no longer kept. "timeout": `waitMs` has elapsed. */
  | Refused<"not-found" | "timeout">;

export function infoOf(id: string, found: FoundRun): RunInfo {
  const { run, jobs = [] } = found;
  const { state, input, startedAt, endedAt, cause, parent, signals = [] } = run;
  const inProgress = run.steps.flatMap((step) =>
    (jobOf(step, jobs)?.tries.history ?? []).map((each) => ({
      ...each,
      step: step.name,
      action: actionOf(step),
    })),
  );
  const history = [...(run.history ?? []), ...inProgress];
  return withoutUndefined({
    id,
    state,
    etag: etagOf(found),
    tenant: partText(run.tenant),
    priority: run.priority,
    why: whyOf(found),
    input,
    startedAt: dateOf(startedAt),
    endedAt: optionalDate(endedAt),
    dueAt: optionalDate(run.dueAt),
    parent: parent && {
      ...linkOf(parent),
      step: parent.step,
      ...(!parent.isSingle && { index: parent.index }),
    },
    isProvisional: isProvisional(found) || undefined,
    cause,
    steps: run.steps.map((step) => stepInfoOf(step, found)),
    signals: signals.length === 0 ? undefined : signals.map(({ name }) => name),
    history: history.map((each) => ({ ...each, ...attemptInfoOf(each) })),
  });
}

export function isProvisional({ run, ancestry }: FoundRun): boolean {
  return run.state === "done" && ancestry?.mayUndo === true && !isPastPivot(run);
}

/** Returns undefined unless the run is compensated or needs attention. */
export function refusalOf(run: Run): SagaRunResult | undefined {
  const { state, cause } = run;
  if (state !== "compensated" && state !== "needs-attention") return undefined;
  const [stuck] = state === "compensated" ? [] : stuckSteps(run);
  const { step, error = "" } = stuck ? { step: stuck.name, error: stuck.error } : (cause ?? {});
  return { ok: false, reason: state, why: whyOf({ run }), ...(step && { step }), error };
}

function jobOf({ job }: Pick<Step, "job">, jobs: readonly FoundJob[] = []): FoundJob | undefined {
  return jobs.find(({ name }) => name === job);
}

function linkOf(run: RunRef): RunLink {
  return { saga: queueOf(run), id: text(run.id as Bytes) };
}

function workInfoOf(
  work: Pick<Step, "job" | "error" | "until"> & Pick<Item, "child">,
  jobs?: readonly FoundJob[],
): WorkInfo {
  const job = jobOf(work, jobs);
  const running = job?.state === "running" ? job.tries : undefined;
  return {
    error: job?.tries.error ?? work.error,
    by: job?.by,
    attempt: running?.count,
    attemptStartedAt: optionalDate(running?.startedAt),
    dueAt: optionalDate(job?.runAt ?? work.until),
    progress: job?.notes?.progress,
    snoozed: job && snoozedOf(job.tries),
    child: work.child && linkOf(work.child),
  };
}

export function itemInfoOf(item: Item, jobs?: readonly FoundJob[]): ItemInfo {
  const { index, value, result, stack } = item;
  const state = item.state === "running" && item.isClaimed !== true ? "waiting" : item.state;
  return withoutUndefined({ index, state, item: value, result, ...workInfoOf(item, jobs), stack });
}

/** Counts the running items that no worker has claimed as waiting. */
function statesOf({ counts, claimed = 0 }: Progress): ItemsInfo["states"] {
  const { running = 0, waiting = 0 } = counts;
  const unclaimed = Math.max(0, running - claimed);
  const all = { ...counts, running: running - unclaimed, waiting: waiting + unclaimed };
  return Object.fromEntries(Object.entries(all).filter(([, count]) => count > 0));
}

function jobLinkOf(job: JobRef): NonNullable<StepInfo["job"]> {
  return { queue: queueOf(job), number: formatJobNumber(job.name) };
}

function stepInfoOf(step: Step, { jobs, items = [], handed }: FoundRun): StepInfo {
  const { name, kind = "step", state, isParallel, hasCompensation, result, rounds = 0 } = step;
  const own = items.filter((each) => each.step === name);
  const [only, progress] = kind === "child" ? [own[0]] : [undefined, step.items];
  const notable = own.map((item) => itemInfoOf(item, jobs));
  return withoutUndefined({
    ...{ name, kind, state, isParallel, hasCompensation },
    startedAt: optionalDate(step.startedAt),
    endedAt: optionalDate(step.endedAt),
    compensationStartedAt: optionalDate(step.compensationStartedAt),
    compensationEndedAt: optionalDate(step.compensationEndedAt),
    result,
    rounds: kind === "repeat" ? rounds : undefined,
    items: progress && { count: progress.count, states: statesOf(progress), notable },
    job: step.handed && jobLinkOf(step.handed),
    ...(handed && step.handed && state === "running"
      ? workInfoOf({ job: handed.name }, [handed])
      : workInfoOf({ ...only, ...step }, jobs)),
  });
}

function whyOf(found: FoundRun): string {
  const { run, jobs } = found;
  const { state, steps } = run;
  if (state === "done")
    return `all steps are done${isProvisional(found) ? ", but its parent can still compensate" : ""}`;
  if (state === "compensated") return compensatedText(run);
  if (state === "needs-attention") return [failuresOf(run), ...describeRetries(found)].join("; ");
  const doing = steps.flatMap((step) => {
    const round = step.kind === "repeat" ? (step.rounds ?? 0) + 1 : undefined;
    const what = actionText(actionOf(step), step.name, { round });
    if (
      step.handed &&
      step.job &&
      actionOf(step) === "run" &&
      (jobOf(step, jobs)?.state ?? "blocked") === "blocked"
    ) {
      const { queue, number } = jobLinkOf(step.handed);
      return `${what} waits for job ${number} of queue ${queue}`;
    }
    if (step.job !== undefined) return describeJob(what, jobOf(step, jobs), found);
    if (!isActive(step)) return [];
    return step.items === undefined ? describeWait(step, found.lock) : describeItems(step, found);
  });
  if (run.isOverdue) doing.push("its time limit has passed");
  const first = jobOf({ job: run.firstJob }, jobs);
  if (first?.state === "parked" || (first && found.heldBy))
    doing.unshift(describeJob("its first step", first, found));
  return doing.join("; ") || "waits for a worker to begin it";
}

function describeRetries({ run, jobs }: FoundRun): readonly string[] {
  return run.steps.flatMap((step) => {
    const job = jobOf(step, jobs);
    if (job === undefined) return [];
    const what = actionText(actionOf(step), step.name);
    return job.state === "delayed" ? `${what} will be retried` : describeJob(what, job);
  });
}

function describeItems(step: Step, found: FoundRun): readonly string[] {
  const { jobs, items = [] } = found;
  const [{ name, kind }, { count = 0, hasChildren } = {}] = [step, step.items];
  const counts = step.items ? statesOf(step.items) : {};
  const what = actionText(actionOf(step), name);
  const states = Object.entries(counts).map(([state, number]) => `${number} ${state}`);
  const progress =
    kind === "each" ? [`${what} has ${plural(count, "item")}: ${states.join(", ")}`] : [];
  const item = items.find((each) => each.step === name && isActive(each));
  if (item === undefined) return kind === "each" ? progress : [`${what} waits for its child`];
  const own = actionText(itemActionOf(item, hasChildren), name, kind === "each" ? item : {});
  const child = item.job === undefined ? item.child : undefined;
  return [
    ...progress,
    child ? `${own} waits for ${runText(child)}` : describeJob(own, jobOf(item, jobs), found),
  ];
}

const WAITS_FOR = {
  worker: "a worker",
  tenant: "the limits of its tenant",
  pause: "the end of a pause",
} as const;

function describeJob(
  what: string,
  job: FoundJob | undefined,
  { heldBy }: Partial<FoundRun> = {},
): string {
  if (job === undefined) return `${what} is in progress`;
  const { state, by, tries } = job;
  if (state === "running") return `${what} is running on ${by}, attempt ${tries.count}`;
  if (tries.refusedAt !== undefined) return `${what} waits for another worker: ${tries.error}`;
  if (state === "ready") return `${what} waits for ${WAITS_FOR[heldBy ?? "worker"]}`;
  if (state === "parked") return `${what} waits for the step's rate or concurrency`;
  const { snoozed } = tries;
  if (snoozed && state === "delayed")
    return `${what} snoozes${snoozed.reason ? `: ${snoozed.reason}` : ""}`;
  return `${what} ${state === "delayed" ? "will be retried" : "cannot run"}: ${tries.error}`;
}

function describeWait({ kind, name, until, rounds }: Step, lock: FoundRun["lock"]): string {
  const end = until === undefined ? "" : ` until ${dateOf(until).toISOString()}`;
  if (kind === "sleep") return `sleeps in ${name}${end}`;
  if (kind === "repeat") return `pauses after round ${rounds} of ${name}${end}`;
  if (kind !== "lock" || lock?.holder === undefined) return `waits for the ${kind} ${name}${end}`;
  return `waits for the lock ${partText(lock.name)}${end}, held by ${runText(lock.holder)}`;
}
