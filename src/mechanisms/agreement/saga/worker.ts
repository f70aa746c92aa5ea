/**
 * A saga as the source of the kit's worker loop. The turn that reports a step also claims the next
 * one, so a step costs one round trip. `actions.ts` finds the code and the data of each action.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { partText } from "../../assignment/queue/layout.ts";
import { withRetry } from "../../assignment/queue/policy.ts";
import type { Report } from "../../assignment/queue/reports.ts";
import type { JobData, JobTask } from "../../assignment/queue/running-job.ts";
import type { TurnResult, WorkerStep } from "../../assignment/queue/turn.ts";
import { JobSource } from "../../assignment/queue/job-source.ts";
import { exceedsLimit } from "../../kit/records/batch.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { fencingToken } from "../../kit/holds/token.ts";
import { lastAttemptOf } from "../../kit/worker/attempt-history.ts";
import type * as kit from "../../kit/worker/work-source.ts";
import { startWorker, type Work, WORK_OPTIONS, type WorkOptions } from "../../kit/worker/worker.ts";
import { type Action, Actions, type WorkerSteps } from "./actions.ts";
import { actionText, type PlannedStep } from "./layout.ts";
import { sagaHeartbeats, sagaTurns } from "./procedures.ts";
import type { Assignment } from "./runs.ts";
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
  readonly #plan: readonly PlannedStep[];
  readonly #actions: Actions;

  constructor(on: PrimitiveObject, steps: WorkerSteps, events: kit.WorkerEvents<JobTask>) {
    super(on, steps.definition, events);
    this.#on = on;
    this.#actions = new Actions(on.unordered, steps);
    this.#plan = steps.list.map(({ planned }) => planned);
  }

  protected call(step: WorkerStep, options: CallOptions): Promise<TurnResult> {
    const on = this.#on.unordered.urgent;
    const given = { ...withoutEndedStarts(step), prefix: on.prefix, plan: this.#plan };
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
    const code = this.#actions.steps.get(step.name);
    const part = { index: step.kind === "each" ? item?.index : undefined, round };
    const own = action === "run" ? code?.retry : undefined;
    const retry = withRetry(this.policy.retry, own);
    const hasLimit = own?.attempts !== undefined || this.policy.hasAttempts;
    const mustFinish = assignment.mustFinish === true && !hasLimit;
    return {
      ...task,
      retry,
      traceparent,
      tracedAt: assignment.tracedAt,
      id: text(id as Bytes),
      step: action === "run" ? step.name : `${action} ${step.name}`,
      label: `${actionText(action, step.name, part)} of run ${text(id as Bytes)}`,
      lastAttempt: lastAttemptOf(task.attempt, retry[0] + (task.lost ?? 0), mustFinish),
      mustFinish: mustFinish || undefined,
      timeoutMs: code?.timeoutMs ?? this.policy.timeoutMs,
    };
  }

  async prepare(
    { job, attempt, tokenBase }: JobTask,
    signal: () => AbortSignal,
    onProgress: (progress: Report) => void,
  ): Promise<kit.Prepared<Call, JobData> | { readonly problem: string }> {
    const assignment = job.payload as Assignment | undefined;
    if (assignment === undefined) return { problem: "its run is missing or unreadable" };
    if (assignment.lacksRoom) return { problem: "the store is full, so no further item begins" };
    // Claim 0 marks a stored failure. It goes only to `onError`, so the step's code is not needed.
    const found = await this.#actions.prepare(assignment, job.claim !== 0, signal());
    if ("problem" in found) return found;
    const context = {
      ...found.context,
      ...(job.tenant && { tenant: partText(job.tenant) }),
      attempt,
      token: fencingToken(tokenBase, job.claim),
      signal: signal(),
    };
    const { code, dataOf } = found;
    const rest = { dataOf, keepsResultIfCancelled: true };
    if (!assignment.reportsStart) return { argument: { code, context }, ...rest };
    const reportAndRun: Call["code"] = (given) => {
      onProgress({ job: job.name, claim: job.claim, is: "progress" });
      return code(given);
    };
    return { argument: { code: reportAndRun, context }, ...rest };
  }
}

/** Drops the start of each step whose outcome is in the turn. That saves a write. */
function withoutEndedStarts(step: WorkerStep): WorkerStep {
  // Progress comes first in a turn.
  if (step.do !== "turn" || step.reports[0]?.is !== "progress") return step;
  const ended = new Set(
    step.reports.flatMap(({ is, claim, job }) => (is === "progress" ? [] : claim + job)),
  );
  const reports = step.reports.filter(
    ({ is, claim, job }) => is !== "progress" || !ended.has(claim + job),
  );
  return { ...step, reports };
}
