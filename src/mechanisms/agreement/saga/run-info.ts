/** The public view of runs. */
import { type Bytes, text } from "../../../base/bytes.ts";
import type { FoundJob } from "../../assignment/queue/jobs.ts";
import { partText } from "../../assignment/queue/layout.ts";
import { type AttemptInfo, attemptInfoOf } from "../../kit/attempt-history.ts";
import { dateOf, optionalDate } from "../../kit/date-of.ts";
import { decodeKeyPart } from "../../kit/name.ts";
import type { Refused } from "../../kit/object.ts";
import { withoutUndefined } from "../../kit/results.ts";
import type { OutputOf } from "../../kit/standard-schema.ts";
import type { Mismatch } from "../../kit/typed-values.ts";
import {
  actionOf,
  actionText,
  failuresOf,
  type Run,
  type RunState,
  type Step,
  type StepAction,
  type StepKind,
  type StepState,
  stuckSteps,
} from "./layout.ts";
import type { NamedSchemas } from "./definition.ts";
import type { FoundRun } from "./procedures.ts";

export interface StepInfo {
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
  /** The latest error of the step or of its compensation. */
  readonly error?: string | undefined;
  /** The process that is running the step, such as `billing@pod-7`. */
  readonly by?: string | undefined;
  /** The number of the attempt that `by` is running, starting at 1. */
  readonly attempt?: number | undefined;
  readonly attemptStartedAt?: Date | undefined;
  /** When a wait ends, or when the next attempt starts. */
  readonly dueAt?: Date | undefined;
}

/** The current state of a run. */
export interface RunInfo<T = unknown> {
  readonly id: string;
  readonly state: RunState;
  readonly tenant?: string | undefined;
  /** One line that says what the run is doing or waiting for, or how it ended. */
  readonly why: string;
  /** As the steps receive it. Undefined if the schema refuses it. */
  readonly input?: T | undefined;
  /** The stored input, if the schema of the definition refuses it. */
  readonly mismatch?: { readonly input?: Mismatch } | undefined;
  readonly startedAt: Date;
  readonly endedAt?: Date | undefined;
  /** Why the run has turned back. `step` is absent if no worker had begun the run. */
  readonly cause?: { readonly step?: string | undefined; readonly error: string } | undefined;
  /** Empty until a worker has begun the run. */
  readonly steps: readonly StepInfo[];
  /** The names of the signals that have arrived, and that no step has taken. */
  readonly signals?: readonly string[] | undefined;
  /**
   * The attempts that have ended. The run keeps the first 16 and the latest 16. Those of the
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
  /** `results` has the result of each step, by name. A step that never ran has none. */
  | { readonly ok: true; readonly results: Results }
  /** `step` is absent if the run was cancelled before a worker began it. */
  | (Refused<"compensated" | "needs-attention"> & {
      readonly step?: string;
      readonly error: string;
    })
  /** "not-found": the run is unknown or no longer kept. "timeout": `waitMs` has elapsed. */
  | Refused<"not-found" | "timeout">;

export function infoOf(id: string, found: FoundRun): RunInfo {
  const { run, jobs = [] } = found;
  const { state, input, startedAt, endedAt, cause, signals = [] } = run;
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
    tenant: partText(run.tenant),
    why: whyOf(found),
    input,
    startedAt: dateOf(startedAt),
    endedAt: optionalDate(endedAt),
    cause,
    steps: run.steps.map((step) => stepInfoOf(step, jobOf(step, jobs))),
    signals: signals.length === 0 ? undefined : signals.map(({ name }) => name),
    history: history.map((each) => ({ ...each, ...attemptInfoOf(each) })),
  });
}

/** Returns undefined while the run goes on by itself. `results` has a field for each step that ran. */
export function resultOf(run: Run): SagaRunResult | undefined {
  const { state, steps, cause } = run;
  if (state === "done") {
    const results = steps.filter((step) => step.state === "done" || step.result !== undefined);
    return { ok: true, results: Object.fromEntries(results.map((s) => [s.name, s.result])) };
  }
  if (state !== "compensated" && state !== "needs-attention") return undefined;
  const [stuck] = state === "compensated" ? [] : stuckSteps(run);
  const { step, error = "" } = stuck ? { step: stuck.name, error: stuck.error } : (cause ?? {});
  return { ok: false, reason: state, why: whyOf({ run }), ...(step && { step }), error };
}

function jobOf({ job }: Step, jobs: readonly FoundJob[]): FoundJob | undefined {
  return jobs.find(({ name }) => name === job);
}

function stepInfoOf(step: Step, job: FoundJob | undefined): StepInfo {
  const { name, kind = "step", state, isParallel, hasCompensation, result } = step;
  const running = job?.state === "running" ? job.tries : undefined;
  return withoutUndefined({
    ...{ name, kind, state, isParallel, hasCompensation },
    startedAt: optionalDate(step.startedAt),
    endedAt: optionalDate(step.endedAt),
    compensationStartedAt: optionalDate(step.compensationStartedAt),
    compensationEndedAt: optionalDate(step.compensationEndedAt),
    result,
    error: job?.tries.error ?? step.error,
    by: job?.by,
    attempt: running?.count,
    attemptStartedAt: optionalDate(running?.startedAt),
    dueAt: optionalDate(job?.runAt ?? step.until),
  });
}

function whyOf(found: FoundRun): string {
  const { run, jobs = [] } = found;
  const { state, steps, cause } = run;
  if (state === "done") return "all steps are done";
  const turnedBack = `${cause?.step === undefined ? "" : `at ${cause.step}: `}${cause?.error}`;
  if (state === "compensated") return `turned back ${turnedBack}`;
  if (state === "needs-attention") return failuresOf(run);
  const doing = steps.flatMap((step) => {
    if (step.state === "waiting") return describeWait(step, found.lock);
    return step.job === undefined ? [] : describeJob(step, jobOf(step, jobs));
  });
  return doing.join("; ") || "waits for a worker to begin it";
}

function describeJob(step: Step, job: FoundJob | undefined): string {
  const what = actionText(actionOf(step), step.name);
  if (job === undefined) return `${what} is in progress`;
  const { state, by, tries } = job;
  if (state === "running") return `${what} is running on ${by}, attempt ${tries.count}`;
  if (tries.refusedAt !== undefined) return `${what} waits for another worker: ${tries.error}`;
  if (state === "ready") return `${what} waits for a worker`;
  return `${what} ${state === "delayed" ? "will be retried" : "cannot run"}: ${tries.error}`;
}

function describeWait({ kind, name, until }: Step, lock: FoundRun["lock"]): string {
  const end = until === undefined ? "" : ` until ${dateOf(until).toISOString()}`;
  if (kind === "sleep") return `sleeps in ${name}${end}`;
  if (kind !== "lock" || lock === undefined) return `waits for the ${kind} ${name}${end}`;
  const { prefix = "", id = "" } = lock.holder ?? {};
  const [saga, wanted] = [prefix.split("/").at(-2) ?? "", lock.name].map((part) =>
    decodeKeyPart(text(part as Bytes)),
  );
  return `waits for the lock ${wanted}${end}, held by run ${text(id as Bytes)} of saga ${saga}`;
}
