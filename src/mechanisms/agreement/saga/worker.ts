/**
 * A saga as the source of the kit's worker loop. The turn that reports a step also claims the next
 * one, so a step costs one round trip. `actions.ts` finds the code and the data of each action.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { partText } from "../../assignment/queue/layout.ts";
import { RETRY, withRetry } from "../../assignment/queue/policy.ts";
import type { Report } from "../../assignment/queue/reports.ts";
import { type JobData, type JobTask, progressOf } from "../../assignment/queue/running-job.ts";
import type { TurnResult, WorkerStep } from "../../assignment/queue/turn.ts";
import { JobSource } from "../../assignment/queue/job-source.ts";
import { exceedsLimit } from "../../kit/records/batch.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { fencingToken } from "../../kit/holds/token.ts";
import { lastAttemptOf } from "../../kit/worker/attempt-history.ts";
import type * as kit from "../../kit/worker/work-source.ts";
import { startWorker, type Work, WORK_OPTIONS, type WorkOptions } from "../../kit/worker/worker.ts";
import { type Action, Actions, type WorkerSteps } from "./actions.ts";
import type { WorkerCode } from "./conflicts.ts";
import { actionText } from "./layout.ts";
import { sagaHeartbeats, sagaTurns } from "./procedures.ts";
import type { Assignment } from "./assignment.ts";
import type { StepContext } from "./step-types.ts";

/** One call of a user's function. */
interface Call extends Pick<Action, "code"> {
  readonly context: StepContext;
}

const CONCURRENCY = 16;

export function startSagaWorker(
  on: PrimitiveObject,
  steps: WorkerSteps,
  options: WorkOptions<StepContext>,
): Work {
  requireKnownOptions(on.object, options, WORK_OPTIONS);
  const { concurrency = CONCURRENCY, onError: given } = options;
  const onError: WorkOptions<Call>["onError"] =
    typeof given === "function" ? (error, { context }, more) => given(error, context, more) : given;
  return startWorker(
    on,
    (events: kit.WorkerEvents<JobTask>) => new SagaSource(on, steps, events),
    ({ code, context }: Call) => code(context as never),
    { ...options, concurrency, onError },
  );
}

class SagaSource extends JobSource<Call> {
  protected readonly heartbeats = sagaHeartbeats;
  readonly #on: PrimitiveObject;
  readonly #code: WorkerCode;
  readonly #actions: Actions;

  constructor(on: PrimitiveObject, steps: WorkerSteps, events: kit.WorkerEvents<JobTask>) {
    super(on, steps.definition, events);
    this.#on = on;
    this.#actions = new Actions(on.unordered, steps);
    const plan = steps.list.map(({ planned }) => planned);
    this.#code = steps.endHook === undefined ? { plan } : { plan, hasEndHook: true };
  }

  protected call(step: WorkerStep, options: CallOptions): Promise<TurnResult> {
    const on = this.#on.unordered.urgent;
    const given = { ...withoutEndedProgress(step), prefix: on.prefix, ...this.#code };
    return on.step(sagaTurns, given, options).catch((error: unknown) => {
      // If the turn has several reports, rethrow: the worker loop then splits it.
      if (given.do !== "turn" || given.reports.length > 1 || !exceedsLimit(error)) throw error;
      const want = given.reports.length === 0 ? given.want : 0;
      return on.step(sagaTurns, { ...given, want, defers: true }, options);
    });
  }

  override whyCancelled(task: JobTask): string | undefined {
    return (task.job.payload as Assignment | undefined)?.cancelled ?? super.whyCancelled(task);
  }

  /** Each attempt gets the policy in force, so a deployment can correct it for open runs. */
  protected override describe(task: JobTask): JobTask {
    const assignment = task.job.payload as Assignment | undefined;
    if (assignment === undefined) return task;
    const { id, action, step, traceparent, item, round } = assignment;
    const code = action === "end" ? undefined : this.#actions.steps.get(step.name);
    const part = { index: step.kind === "each" ? item?.index : undefined, round };
    const own = action === "run" ? code?.retry : undefined;
    const retry = withRetry(this.policy.retry, own);
    // Without a limit, work that must finish needs attention after the default number of attempts.
    const isEndless = retry[0] === Number.MAX_SAFE_INTEGER;
    const isGiven = own?.attempts !== undefined || this.policy.hasAttempts;
    const hasLimit = isGiven && !isEndless && action !== "end";
    const mustFinish = assignment.mustFinish === true && !hasLimit;
    const attempts = mustFinish && isEndless ? RETRY.attempts : retry[0];
    return {
      ...task,
      retry: retry.with(0, attempts),
      traceparent,
      tracedAt: assignment.tracedAt,
      id: text(id as Bytes),
      step: action === "run" || action === "end" ? step.name : `${action} ${step.name}`,
      label: `${actionText(action, step.name, part)} of run ${text(id as Bytes)}`,
      lastAttempt: lastAttemptOf(task.attempt, attempts + (task.lost ?? 0), mustFinish),
      mustFinish: mustFinish || undefined,
      timeoutMs: code?.timeoutMs ?? this.policy.timeoutMs,
    };
  }

  async prepare(
    { job, attempt, snoozes = 0, tokenBase }: JobTask,
    signal: () => AbortSignal,
    onProgress: (progress: Report) => void,
  ): Promise<kit.Prepared<Call, JobData> | { readonly problem: string }> {
    const assignment = job.payload as Assignment | undefined;
    if (assignment === undefined) return { problem: "its run is missing or unreadable" };
    if (assignment.lacksRoom) return { problem: "the store is full, so no further item begins" };
    // Claim 0 marks a stored failure. It goes only to `onError`, so the step's code is not needed.
    const found = await this.#actions.prepare(assignment, job.claim !== 0, signal());
    if ("problem" in found) return found;
    let notes: Report = { job: job.name, claim: job.claim, is: "progress" };
    const context = {
      ...found.context,
      ...(job.tenant && { tenant: partText(job.tenant) }),
      attempt,
      snoozes,
      token: fencingToken(tokenBase, job.claim),
      signal: signal(),
      progress: (value: unknown) =>
        onProgress((notes = { ...notes, value: progressOf(this.#on, value) })),
    };
    const onReclaim = (task: JobTask): void => {
      notes = { ...notes, claim: task.job.claim };
      if ("value" in notes) onProgress(notes);
    };
    const { code, dataOf } = found;
    const rest = { dataOf, onReclaim, keepsResultIfCancelled: true };
    if (!assignment.reportsStart) return { argument: { code, context }, ...rest };
    const reportAndRun: Call["code"] = (given) => {
      onProgress(notes);
      return code(given);
    };
    return { argument: { code: reportAndRun, context }, ...rest };
  }
}

/** Drops the start and the progress of each step that ends in the turn. That saves a write. */
function withoutEndedProgress(step: WorkerStep): WorkerStep {
  // Progress comes first in a turn.
  if (step.do !== "turn" || step.reports[0]?.is !== "progress") return step;
  const ended = new Set(
    step.reports.flatMap(({ is, claim, job }) =>
      is === "progress" || is === "snoozed" ? [] : claim + job,
    ),
  );
  const reports = step.reports.filter(
    ({ is, claim, job }) => is !== "progress" || !ended.has(claim + job),
  );
  return { ...step, reports };
}
