/**
 * Finds the code and the data for the actions that a worker has claimed.
 *
 * Invariants:
 * - I1 A worker refuses an action for which it has no code, no data or a conflict. The action then waits.
 * - I2 If a run has recorded a compensation, a worker without its code never treats it as a no-op.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { toJsonData } from "../../../contract/json-data.ts";
import { queueOf } from "../../assignment/queue/layout.ts";
import { policyOf } from "../../assignment/queue/policy.ts";
import { tenantFor } from "../../assignment/queue/producer.ts";
import type { JobData } from "../../assignment/queue/running-job.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { relatedObject, type PrimitiveObject } from "../../kit/object/object.ts";
import { warn } from "../../kit/object/warn.ts";
import { JobError, unstorableResult } from "../../kit/worker/outcome.ts";
import { type StandardSchema, validateWithSchema } from "../../kit/values/standard-schema.ts";
import { storedResult, tryValidate } from "../../kit/values/typed-values.ts";
import { conflictOf, conflictText } from "./conflicts.ts";
import { SAGA, type SagaDefinition, schemaOf, stepSchemaOf } from "./definition.ts";
import {
  type Earlier,
  earlierOf,
  isFanOut,
  jsonBytes,
  LACKS_CODE,
  mismatchText,
  type RunRef,
  runText,
  sizeProblem,
  stepKeyOf,
} from "./layout.ts";
import type { Assignment } from "./assignment.ts";
import { preparingJob, resultOfJob } from "./job-actions.ts";
import type { StepContext } from "./step-types.ts";
import type { StepCode, StepList } from "./steps.ts";
import {
  freezeUnshared,
  itemBytesOf,
  objectsIn,
  readResults,
  readRun,
  readStepResult,
  SharedData,
} from "./stored-results.ts";

export type WorkerSteps = Pick<StepList, "list" | "definition" | "endHook">;

export interface Action {
  readonly code: (context: never) => unknown;
  /** Throws a `Refusal` if the data is left to another worker. */
  readonly accept?: (data: Data) => Promise<unknown>;
  /** Returns what is reported for the result of `code`. */
  readonly dataOf?: ((result: unknown) => Promise<JobData>) | undefined;
}

type Data = Pick<StepContext, "input" | "results">;
type Stored = Pick<Assignment, "input" | "nonce" | "earlier">;
type Context = Omit<StepContext, "attempt" | "snoozes" | "token" | "signal" | "progress">;

const NOTHING: Action = { code: () => {} };
const NO_DATA: Data = { input: null, results: {} };
const AS_IS = (value: unknown): Promise<JobData> => Promise.resolve({ value });

/** Says why this worker cannot run an action. */
class Refusal extends Error {}

export class Actions {
  readonly steps: ReadonlyMap<string, StepCode>;
  readonly #on: PrimitiveObject;
  readonly #definition: SagaDefinition;
  readonly #endHook: WorkerSteps["endHook"];
  readonly #shared: SharedData;
  /** The steps for which a result was left out. */
  readonly #warnedOf = new Set<string>();

  constructor(on: PrimitiveObject, { list, definition, endHook }: WorkerSteps) {
    this.#endHook = endHook;
    [this.#on, this.#definition, this.#shared] = [on, definition, new SharedData(on)];
    this.steps = new Map(list.map((code) => [code.planned.name, code]));
  }

  async prepare(
    assignment: Assignment,
    needsCode: boolean,
    signal: AbortSignal,
  ): Promise<(Action & { readonly context: Context }) | { readonly problem: string }> {
    const { handOver } = assignment;
    if (handOver !== undefined)
      return {
        ...NOTHING,
        context: contextOf(assignment, NO_DATA),
        ...handOver,
      };
    try {
      const action = needsCode ? await this.#actionOf(assignment) : NOTHING;
      // A step without a compensation needs no data, so a schema cannot hold it up.
      const isOptional = assignment.action === "compensate" || assignment.action === "end";
      if (needsCode && isOptional && action === NOTHING)
        return { ...action, context: contextOf(assignment, NO_DATA) };
      if (assignment.conflict !== undefined) return { problem: assignment.conflict };
      const data = await this.#dataOf(assignment, signal).catch((error: unknown) =>
        // Invalid data may be the reason for the skip, and checking the skip's result needs none.
        needsCode && assignment.action === "skip" ? NO_DATA : Promise.reject(error),
      );
      await action.accept?.(data);
      return { ...action, context: contextOf(assignment, data) };
    } catch (error) {
      if (error instanceof Refusal) return { problem: error.message };
      if (QuorateError.is(error))
        return { problem: `its data could not be read: ${errorText(error)}` };
      throw error;
    }
  }

  #actionOf(assignment: Assignment): Action | Promise<Action> {
    const { action, step, item, earlier, hook, handed } = assignment;
    if (hook !== undefined) return this.#ending(hook.isExpected);
    const { name, kind, hasCompensation } = step;
    const own = this.steps.get(name);
    const code = own && isSameKind(own, step, item) ? own : undefined;
    const schema = item ? undefined : stepSchemaOf(this.#definition, step);
    if (action === "skip")
      return { code: () => check("the result that skip has given", schema, step.result) };
    if (action === "compensate") {
      if (code?.compensate !== undefined) return { code: code.compensate };
      if (hasCompensation) throw new Refusal(`${LACKS_CODE} compensation for the step ${name}`);
      return NOTHING;
    }
    if (handed !== undefined)
      return {
        code: () => resultOfJob(handed),
        dataOf: (result) => storable(name, schema, result),
      };
    // `#validate` checks the signal.
    if (kind === "signal" && action === "run") return NOTHING;
    if (isFanOut(step) && action === "run" && item === undefined) {
      // An operator who has skipped an item must learn at once that the schema refuses the list.
      if (earlier.at(-1)?.items?.counts["skipped"])
        return { code: ({ results }: Data) => check(`results.${name}`, schema, results[name]) };
      // Other workers may have run the items, with a wider schema.
      return {
        ...NOTHING,
        accept: ({ results }) => accepted(`results.${name}`, schema, results[name]),
      };
    }
    if (code === undefined)
      throw new Refusal(
        `${LACKS_CODE} ${isFanOut(step) || kind === "repeat" || kind === "job" ? `${kind} step` : (kind ?? "step")} ${name}`,
      );
    const { prepare, run = () => {}, pauseAfter, child } = code;
    if (item?.child && child && item.child.prefix !== this.#sagaNamed(child.saga.name).prefix)
      throw new Refusal(conflictText(name, "has another saga"));
    if (item && child)
      return item.child ? this.#fetching(item.child, child.saga) : this.#starting(child);
    if (action === "prepare")
      return {
        code: code.job ? preparingJob(this.#on, prepare, code.job) : prepare,
        dataOf: AS_IS,
      };
    // A schema promises a result, and a round without one would start the loop over.
    const needsResult = kind === "repeat" || stepSchemaOf(this.#definition, step) !== undefined;
    const dataOf = async (result: unknown): Promise<JobData> =>
      needsResult ? await storable(name, schema, result) : this.#storableOrNone(name, result);
    if (pauseAfter === undefined) return { code: run, dataOf };
    let delayMs: number | undefined;
    return {
      code: async (context: StepContext & { readonly round: number }) => {
        const result = await run(context);
        delayMs = await pauseAfter({ ...context, result });
        return result;
      },
      dataOf: async (result) => ({ value: { result: (await dataOf(result)).value, delayMs } }),
    };
  }

  #ending(isExpected: boolean): Action {
    if (this.#endHook !== undefined) return { code: this.#endHook };
    if (isExpected) throw new Refusal(`${LACKS_CODE} onEnd`);
    return NOTHING;
  }

  /** Leaves out a result that is not JSON. The step has succeeded, so it must not be undone. */
  #storableOrNone(step: string, result: unknown): JobData {
    const copy = toJsonData(result, `results.${step}`);
    if ("value" in copy) return withinLimit(step, copy.value);
    if (copy.isTooLarge) throw unstorableResult(copy.problem);
    const { logger = this.#on.layer.standardError } = this.#on.layer;
    const what = `step ${step} is done without its result. Return JSON data, or nothing`;
    if (!this.#warnedOf.has(step)) warn(this.#on, what, copy.problem, logger);
    this.#warnedOf.add(step);
    return { value: undefined };
  }

  /** Returns the action that computes a child's input. Reporting its result creates the child. */
  #starting({ saga, input }: NonNullable<StepCode["child"]>): Action {
    const code = async (context: StepContext): Promise<unknown> => {
      const [on, copy] = [this.#sagaNamed(saga.name), toJsonData(await input(context), "input")];
      if ("problem" in copy) throw new JobError(copy.problem, { retry: false });
      const problem = sizeProblem("the child's input", jsonBytes(copy.value));
      if (problem !== undefined) throw new JobError(problem, { retry: false });
      const parsed = await check(`the input of ${on.object}`, saga.input, copy.value);
      const start = { prefix: on.prefix, id: randomId(on.layer.entropy), policy: policyOf(saga) };
      return { ...start, input: copy.value, ...tenantFor(on, saga, parsed as never, {}) };
    };
    return { code, dataOf: AS_IS };
  }

  /** Copies the results of a child, because it may be deleted before its parent. */
  async #fetching(child: RunRef, { results: declared }: SagaDefinition): Promise<Action> {
    const on = this.#sagaNamed(queueOf(child));
    const run = await readRun(on, child.id);
    const value = run && (await readResults(on, run));
    if (value === undefined) throw new Refusal(`${runText(child)} is missing`);
    // The child's workers may have another version of its definition.
    for (const [name, result] of Object.entries(value))
      await accepted(`results.${name} of ${runText(child)}`, schemaOf(declared, name), result);
    const problem = sizeProblem(`the result of ${runText(child)}`, jsonBytes(value));
    const code = (): unknown => {
      if (problem === undefined) return value;
      throw new JobError(
        `${problem}. Let its steps return less, such as ids, or give it fewer items. An item without a result takes 5 bytes, or 26 with "collect".`,
        {
          retry: false,
        },
      );
    };
    return { code, dataOf: AS_IS };
  }

  #sagaNamed(name: string): PrimitiveObject {
    return relatedObject(this.#on.layer, SAGA, name).unordered;
  }

  async #dataOf(assignment: Assignment, signal: AbortSignal): Promise<Data> {
    const { id, nonce, step, item, rank } = assignment;
    if (item === undefined) return await this.#validate(assignment, step.kind === "repeat");
    const load = () => this.#storedBefore(id, nonce, step.name, rank);
    if (step.kind === "child") {
      const stored = await this.#shared.get(`before ${nonce} ${step.name} ${rank}`, load, signal);
      return await this.#validate(stored, false);
    }
    // Validate once for all items. The input often contains the list, so validating it for each
    // item would take quadratic time.
    const loadFrozen = async (): Promise<[Data, number]> => {
      const [stored, bytes] = await load();
      const data = await this.#validate(stored, true);
      freezeUnshared(data, await this.#validate(stored, true));
      return [data, bytes];
    };
    return await this.#shared.get(`for ${nonce} ${step.name} ${rank}`, loadFrozen, signal);
  }

  /** The data for a listener has no `rank`, and cannot conflict. */
  async #storedBefore(
    id: string,
    nonce: string,
    step: string,
    rank?: number,
  ): Promise<[Stored, number]> {
    const run = await readRun(this.#on, id);
    if (run?.nonce !== nonce) throw new Refusal("its run is missing");
    const plan = [...this.steps.values()].map(({ planned }) => planned);
    const conflict = rank === undefined ? undefined : conflictOf(run, step, { plan, rank });
    if (conflict !== undefined) throw new Refusal(conflict);
    const earlier = earlierOf(
      run.steps.slice(
        0,
        run.steps.findIndex(({ name }) => name === step),
      ),
    );
    const bytes = earlier.reduce((sum, each) => sum + itemBytesOf(each), run.bytes);
    for (const each of objectsIn([run.input, earlier])) Object.freeze(each);
    const loaded: Earlier[] = [];
    for (const each of earlier)
      loaded.push(
        each.items ? { name: each.name, result: await this.#resultsOfItems(nonce, each) } : each,
      );
    return [{ input: run.input, nonce, earlier: loaded }, bytes];
  }

  /**
   * Validates the input and signals, and collects earlier results. Items and rounds share frozen
   * data (`isShared`). Other steps and all schemas get a copy, which they may change.
   */
  async #validate({ input: stored, nonce, earlier }: Stored, isShared: boolean): Promise<Data> {
    const read = (what: string, schema: StandardSchema | undefined, value: unknown) =>
      accepted(what, schema, isShared && schema === undefined ? value : unfrozen(value));
    const input = await read("the input", this.#definition.input, stored);
    const results: Record<string, unknown> = {};
    for (const step of earlier) {
      const { name, kind, result, items } = step;
      const schema = kind === "signal" ? schemaOf(this.#definition.signals, name) : undefined;
      const value = items === undefined ? result : await this.#resultsOfItems(nonce, step);
      results[name] = await read(`the signal ${name}`, schema, value);
    }
    return { input, results };
  }

  #resultsOfItems(nonce: string, step: Earlier): Promise<unknown> {
    return this.#shared.get(`of ${nonce} ${step.name} ${step.items?.corrections}`, async () => {
      const found = await readStepResult(this.#on, nonce, step);
      if (found === undefined) throw new Refusal(`items of step ${step.name} are missing`);
      const value = inOwnForm(found.value, step, this.steps.get(step.name));
      for (const each of objectsIn([value])) Object.freeze(each);
      return [value, itemBytesOf(step)];
    });
  }
}

/** Converts the results of an `each` step to the form that the worker's `onFailure` gives them. */
function inOwnForm(value: unknown, { kind, items }: Earlier, own: StepCode | undefined): unknown {
  if (kind !== "each" || own === undefined || own.planned.collects === items?.collects)
    return value;
  return (value as readonly { readonly result?: unknown }[]).map((each) =>
    own.planned.collects ? { ok: true, result: each } : each.result,
  );
}

/** Returns a copy of JSON data if it is frozen, and otherwise the data itself. */
function unfrozen(value: unknown): unknown {
  const isFrozen = typeof value === "object" && Object.isFrozen(value);
  return isFrozen ? (JSON.parse(JSON.stringify(value)) as unknown) : value;
}

/** A plain step and a pivot count as one kind, so a deployment may change one into the other. */
function isSameKind(
  { planned, child }: StepCode,
  { kind }: Assignment["step"],
  item: Assignment["item"],
): boolean {
  return (planned.kind ?? "pivot") === (kind ?? "pivot") && (!item || !item.hasChildren === !child);
}

function contextOf(assignment: Assignment, data: Data): Context {
  const { id, nonce, action, step, item, round, cause, hook } = assignment;
  const [{ name, kind, result }, isUndoing] = [step, action === "compensate"];
  const key = stepKeyOf({ nonce }, name);
  function* keys(): Generator<string> {
    for (let each = round ?? 0; each > 0; each--) yield `${key}.${each}`;
  }
  return {
    ...{ id: text(id as Bytes), step: name, action, ...data, key },
    ...(isUndoing && { result, cause }),
    ...(hook && { state: hook.state, key: `${key}.${hook.state}`, ...(cause && { cause }) }),
    ...(item &&
      kind === "each" && { item: item.value, index: item.index, key: `${key}.${item.index}` }),
    ...(round && { round, key: `${key}.${round}` }),
    ...(round && (isUndoing ? { keys: { [Symbol.iterator]: keys } } : { previous: result })),
  };
}

/** Returns a schema's output. On a mismatch, throws `Refusal`, so that another worker can try. */
async function accepted(
  what: string,
  schema: StandardSchema | undefined,
  stored: unknown,
): Promise<unknown> {
  const parsed = await validateWithSchema(schema, stored);
  if ("problem" in parsed) throw new Refusal(`${mismatchText(what)}: ${parsed.problem}`);
  return parsed.value;
}

/** Returns the output of a schema, or fails the action for good. */
async function check(
  what: string,
  schema: StandardSchema | undefined,
  value: unknown,
): Promise<unknown> {
  const parsed = await tryValidate(schema, value);
  if ("value" in parsed) return parsed.value;
  throw new JobError(`${what} does not match the schema: ${parsed.problem}`, { retry: false });
}

async function storable(
  step: string,
  schema: StandardSchema | undefined,
  result: unknown,
): Promise<JobData> {
  const stored = await storedResult(`results.${step}`, schema, result);
  if ("problem" in stored) throw unstorableResult(stored.problem);
  return withinLimit(step, stored.value);
}

function withinLimit(step: string, value: unknown): JobData {
  const problem = sizeProblem(`the result of ${step}`, jsonBytes(value));
  if (problem !== undefined) throw unstorableResult(problem);
  return { value };
}
