/**
 * A saga as the source of the kit's worker loop. The turn that reports a step also claims the next
 * one, so a step costs one round trip.
 *
 * Invariants:
 * - I1 A worker refuses an action for which it has no code. The action then waits for another.
 * - I2 A compensation that a run has recorded is never replaced by doing nothing.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { withRetry } from "../../assignment/queue/policy.ts";
import { partText } from "../../assignment/queue/layout.ts";
import type { JobData, JobTask } from "../../assignment/queue/running-job.ts";
import type { TurnResult, WorkerStep } from "../../assignment/queue/turn.ts";
import { JobSource } from "../../assignment/queue/worker.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { JobError, unstorableResult } from "../../kit/outcome.ts";
import { type StandardSchema, validateWithSchema } from "../../kit/standard-schema.ts";
import { fencingToken } from "../../kit/token.ts";
import type * as kit from "../../kit/work-source.ts";
import { startWorker, type Work, WORK_OPTIONS, type WorkOptions } from "../../kit/worker.ts";
import { schemaOf, stepSchemaOf } from "./definition.ts";
import {
  actionText,
  isWait,
  jsonBytes,
  mismatchText,
  type PlannedStep,
  sizeProblem,
} from "./layout.ts";
import { sagaTurns } from "./procedures.ts";
import type { Assignment } from "./runs.ts";
import type { StepCode, StepContext, StepList } from "./steps.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import { storedResult, tryValidate } from "../../kit/typed-values.ts";

/** One call of a user's function. */
interface Call {
  readonly code: (context: never) => unknown;
  readonly context: StepContext;
}

type Steps = Pick<StepList, "list" | "definition">;

const CONCURRENCY = 16;

export function startSagaWorker(
  on: PrimitiveObject,
  steps: Steps,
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
  readonly #on: PrimitiveObject;
  readonly #definition: StepList["definition"];
  readonly #plan: readonly PlannedStep[];
  readonly #code: ReadonlyMap<string, StepCode>;

  constructor(on: PrimitiveObject, steps: Steps, events: kit.WorkerEvents<JobTask>) {
    super(on, steps.definition, events);
    [this.#on, this.#definition] = [on, steps.definition];
    this.#plan = steps.list.map(({ planned }) => planned);
    this.#code = new Map(steps.list.map((code) => [code.planned.name, code]));
  }

  protected call(step: WorkerStep, options: CallOptions): Promise<TurnResult> {
    return this.#on.unordered.step(
      sagaTurns,
      { ...step, prefix: this.#on.prefix, plan: this.#plan },
      options,
    );
  }

  /** Each attempt gets the policy in force, so a deployment can correct it for open runs. */
  protected override describe(task: JobTask): JobTask {
    const assignment = task.job.payload as Assignment | undefined;
    if (assignment === undefined) return task;
    const { id, action, step, traceparent } = assignment;
    const code = this.#code.get(step.name);
    const retry = withRetry(this.policy.retry, action === "run" ? code?.retry : undefined);
    return {
      ...task,
      retry,
      traceparent,
      id: text(id as Bytes),
      step: action === "run" ? step.name : `${action} ${step.name}`,
      label: `${actionText(action, step.name)} of run ${text(id as Bytes)}`,
      lastAttempt: retry[0] + (task.lost ?? 0),
      timeoutMs: code?.timeoutMs ?? this.policy.timeoutMs,
    };
  }

  async prepare(
    { job, attempt, tokenBase }: JobTask,
    signal: () => AbortSignal,
  ): Promise<kit.Prepared<Call, JobData> | { readonly problem: string }> {
    const assignment = job.payload as Assignment | undefined;
    if (assignment === undefined) return { problem: "its run is missing or unreadable" };
    const { id, nonce, action, step } = assignment;
    // A stored failure has no claim. It goes to the listener, which needs no code of its step.
    const code = job.claim === 0 ? () => {} : this.#codeOf(assignment);
    if (typeof code === "string") return { problem: code };
    const data = await this.#validate(assignment);
    if ("problem" in data) return data;
    const context = {
      id: text(id as Bytes),
      step: step.name,
      action,
      ...data,
      ...(action === "compensate" && { result: step.result }),
      key: `${nonce}.${step.name}`,
      ...(job.tenant && { tenant: partText(job.tenant) }),
      attempt,
      token: fencingToken(tokenBase, job.claim),
      signal: signal(),
    };
    const schema = action === "run" ? schemaOf(this.#definition.results, step.name) : undefined;
    const dataOf = (result: unknown): Promise<JobData> => storable(step.name, schema, result);
    return { argument: { code, context }, dataOf: action === "compensate" ? undefined : dataOf };
  }

  /** Returns the function for an action, or why this worker has none. */
  #codeOf({ action, step }: Assignment): Call["code"] | string {
    const { name, kind, hasCompensation } = step;
    const code = this.#code.get(name);
    if (action === "skip")
      return () => checkSkip(stepSchemaOf(this.#definition, step), step.result);
    if (action === "compensate") {
      if (code?.compensate !== undefined) return code.compensate;
      return hasCompensation ? `the worker has no compensation for the step ${name}` : () => {};
    }
    // `#validate` checks the signal.
    if (kind === "signal" && action === "run") return () => {};
    const found = action === "prepare" ? code?.prepare : code?.run;
    const isSameKind =
      code?.planned.kind === kind || (!isWait({ kind }) && code?.run !== undefined);
    return found !== undefined && isSameKind
      ? found
      : `the worker has no ${kind ?? "step"} ${name}`;
  }

  async #validate({
    input: stored,
    earlier,
  }: Assignment): Promise<Pick<StepContext, "input" | "results"> | { readonly problem: string }> {
    const mismatch = (what: string, problem: string): { readonly problem: string } => ({
      problem: `${mismatchText(what)}: ${problem}`,
    });
    const input = await validateWithSchema(this.#definition.input, stored);
    if ("problem" in input) return mismatch("the input", input.problem);
    const results: Record<string, unknown> = {};
    for (const { name, kind, result } of earlier) {
      const schema = kind === "signal" ? schemaOf(this.#definition.signals, name) : undefined;
      const parsed = schema ? await validateWithSchema(schema, result) : { value: result };
      if ("problem" in parsed) return mismatch(`the signal ${name}`, parsed.problem);
      results[name] = parsed.value;
    }
    return { input: input.value, results };
  }
}

async function checkSkip(schema: StandardSchema | undefined, result: unknown): Promise<void> {
  const parsed = await tryValidate(schema, result);
  if ("value" in parsed) return;
  const what = `the result that skip has given does not match the schema: ${parsed.problem}`;
  throw new JobError(what, { retry: false });
}

async function storable(
  step: string,
  schema: StandardSchema | undefined,
  result: unknown,
): Promise<JobData> {
  const stored = await storedResult(`results.${step}`, schema, result);
  if ("problem" in stored) throw unstorableResult(stored.problem);
  const problem = sizeProblem(`the result of ${step}`, jsonBytes(stored.value));
  if (problem !== undefined) throw unstorableResult(problem);
  return { value: stored.value };
}
