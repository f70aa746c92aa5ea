/** Lists the steps of a saga. The list is an immutable value, which `work` passes to a worker. */
import { fail } from "../../../base/errors.ts";
import { formatValue, invalidValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { toJsonData } from "../../../contract/json-data.ts";
import {
  isDuration,
  parseRetry,
  requireHandlerTimeout,
  type RetryOptions,
  storableRetry,
} from "../../../contract/retry-options.ts";
import {
  definitionOf,
  type QueueDefinition,
  requirePolicy,
} from "../../assignment/queue/definition.ts";
import { type Limits, RETRY } from "../../assignment/queue/policy.ts";
import { partOf } from "../../assignment/queue/producer.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import { parseRate } from "../../kit/values/rate.ts";
import { JobError } from "../../kit/worker/outcome.ts";
import { definitionId } from "../../kit/records/stored-policy.ts";
import { parseWhen, type When } from "../../kit/values/when.ts";
import { type NamedSchemas, type SagaDefinition, stepSchemaOf } from "./definition.ts";
import { ITEM_BYTES_MAX, LIST_BYTES_MAX } from "./item-layout.ts";
import {
  CONCURRENCY_MAX,
  ITEMS_MAX,
  jsonBytes,
  LOCKS_MAX,
  PARALLEL_MAX,
  type PlannedStep,
  type Preparation,
  stepName,
  STEPS_MAX,
} from "./layout.ts";
import type {
  ChildRunOptions,
  Conditional,
  EachOptions,
  EndContext,
  JobStepOptions,
  RepeatOptions,
  SagaLockOptions,
  SignalOptions,
  SleepOptions,
  StepContext,
  StepOptions,
  Steps,
} from "./step-types.ts";

const ITEMS_AT_ONCE = 16;
const FUNCTIONS = [
  "run",
  "compensate",
  "when",
  "names",
  "until",
  "items",
  "input",
  "payload",
  "options",
];

/** Returns an empty list of steps for a saga. Does no I/O. */
export function steps<In, Out, S extends NamedSchemas, Results extends NamedSchemas>(
  definition: SagaDefinition<In, Out, S, Results>,
): Steps<Out, object, S, Results> {
  if ((definition as Partial<SagaDefinition> | undefined)?.kind === "saga")
    return new StepList(definition, []) as unknown as Steps<Out, object, S, Results>;
  const what = `was given ${formatValue(definition)}`;
  throw fail("INVALID", { object: "steps", what, remedy: "Give the result of define.saga." });
}

type Call<T> = (context: StepContext<unknown, object>) => T | PromiseLike<T>;
type AnyChild = ChildRunOptions<unknown, object, unknown, NamedSchemas>;
type AnyList = Omit<EachOptions<unknown, object, unknown, unknown>, keyof AnyStep>;
export type EndHook = (context: EndContext) => unknown;
type AnyLoop = Omit<RepeatOptions<unknown, object, unknown>, keyof AnyStep>;
type AnyJob = JobStepOptions<unknown, object, unknown, unknown>;
type AnyStep = StepOptions<unknown, object, unknown>;

/** A step as a worker runs it. */
export interface StepCode extends Pick<AnyStep, "compensate" | "timeoutMs"> {
  readonly planned: PlannedStep;
  readonly prepare: Call<Preparation>;
  readonly run?: Call<unknown> | undefined;
  readonly retry?: RetryOptions | undefined;
  /** Returns the pause before the next round, or undefined after the last. */
  readonly pauseAfter?:
    | ((round: Parameters<AnyLoop["until"]>[0]) => Promise<number | undefined>)
    | undefined;
  readonly child?: Pick<AnyChild, "saga" | "input"> | undefined;
  readonly job?:
    | (Pick<AnyJob, "payload" | "options"> & { readonly queue: QueueDefinition })
    | undefined;
}

type Code = Omit<StepCode, "planned" | "prepare"> & Pick<PlannedStep, "limits">;

export class StepList {
  readonly definition: SagaDefinition;
  readonly list: readonly StepCode[];
  readonly endHook: EndHook | undefined;

  constructor(definition: SagaDefinition, list: readonly StepCode[], endHook?: EndHook) {
    [this.definition, this.list, this.endHook] = [definition, list, endHook];
  }

  onEnd(hook: EndHook): StepList {
    const object = `saga ${this.definition.name}`;
    if (typeof hook !== "function") throw invalidValue(object, "onEnd", hook, "Give a function.");
    if (this.endHook !== undefined)
      throw invalid(object, "has a second onEnd", "Do all that work in one function.");
    return new StepList(this.definition, this.list, hook);
  }

  step(name: string, options: AnyStep): StepList {
    return this.#addRunnable({ name }, options);
  }

  pivot(name: string, options: AnyStep): StepList {
    return this.#addRunnable({ name, kind: "pivot" }, options);
  }

  parallel(given: Readonly<Record<string, AnyStep>>): StepList {
    const all = typeof given === "object" ? Object.entries(given ?? {}) : [];
    if (all.length === 0 || all.length > PARALLEL_MAX)
      throw invalid(
        `saga ${this.definition.name}`,
        `parallel has ${all.length} steps`,
        `Give an object with 1 to ${PARALLEL_MAX} steps by name.`,
      );
    return all.reduce<StepList>(
      (list, [name, step], at) =>
        list.#addRunnable({ name, isParallel: at > 0 || undefined }, step),
      this,
    );
  }

  repeat(name: string, options: AnyStep & AnyLoop): StepList {
    const code = this.#runnable(name, options, { compensate: 0, until: 0, delayMs: 0 });
    const [object, { until, delayMs = 0 }] = [this.#objectOf(name), options];
    if (typeof delayMs !== "function") requireDurations(object, { delayMs });
    const pauseAfter: Code["pauseAfter"] = async (round) => {
      if (await until(round)) return undefined;
      const pauseMs = (typeof delayMs === "function" ? await delayMs(round) : delayMs) ?? null;
      requireDurations(object, { delayMs: pauseMs });
      return pauseMs;
    };
    return this.#add({ name, kind: "repeat" }, options, () => ({}), { ...code, pauseAfter });
  }

  each(name: string, options: AnyList & AnyStep & AnyChild): StepList {
    const names = { items: 0, concurrency: 0, onFailure: 0 };
    const hasChildren = (options?.saga ?? options?.input) !== undefined || undefined;
    const code = hasChildren
      ? this.#starting(name, options, names)
      : this.#runnable(name, options, { ...names, compensate: 0 }, "totalConcurrency");
    const [object, { items, concurrency = ITEMS_AT_ONCE, onFailure = "fail-step" }] = [
      this.#objectOf(name),
      options,
    ];
    if (!(Number.isInteger(concurrency) && concurrency >= 1 && concurrency <= CONCURRENCY_MAX))
      throw invalidValue(object, "concurrency", concurrency, `Give 1 to ${CONCURRENCY_MAX}.`);
    if (onFailure !== "fail-step" && onFailure !== "collect")
      throw invalidValue(object, "onFailure", onFailure, 'Give "fail-step" or "collect".');
    const traits = { collects: onFailure === "collect" || undefined, childSaga: sagaIdOf(code) };
    const prepare: Call<Preparation> = async (context) => ({
      list: { concurrency, hasChildren, ...traits, values: storableList(await items(context)) },
    });
    return this.#add({ name, kind: "each", ...traits }, options, prepare, code);
  }

  child(name: string, options: AnyChild): StepList {
    const code = this.#starting(name, options, {});
    const childSaga = sagaIdOf(code);
    const list = { values: [null], concurrency: 1, hasChildren: true, childSaga };
    return this.#add({ name, kind: "child", childSaga }, options, () => ({ list }), code);
  }

  job(name: string, given: AnyJob): StepList {
    const object = this.#check(name, given, { queue: 0, payload: 0, options: 0, compensate: 0 });
    const { queue, payload, options, compensate } = given;
    if (queue === undefined)
      throw invalid(object, "has no queue", "Give its definition or its name.");
    const job = { queue: definitionOf(queue), payload, options };
    return this.#add({ name, kind: "job" }, given, () => ({}), { job, compensate });
  }

  sleep(name: string, options: SleepOptions<unknown, object>): StepList {
    const object = this.#check(name, options, { at: 0, delayMs: 0 });
    const { at, delayMs } = options;
    if ((at === undefined) === (delayMs === undefined))
      throw invalid(object, "needs exactly one of at and delayMs", "Give one of them.");
    if (typeof (at ?? delayMs) !== "function") parseWhen(object, options as When);
    return this.#add({ name, kind: "sleep" }, options, async (context) => {
      const given = at ?? delayMs;
      const value = (typeof given === "function" ? await given(context) : given) ?? null;
      return parseWhen(object, (at === undefined ? { delayMs: value } : { at: value }) as When);
    });
  }

  signal(name: string, options: SignalOptions<unknown, object> = {}): StepList {
    const object = this.#check(name, options, { waitMs: 0, timeoutMs: 0 });
    const [{ waitMs, timeoutMs }, { signals }] = [options, this.definition];
    if (signals !== undefined && !Object.hasOwn(signals, name))
      throw invalid(object, "is not a signal of the saga", "Add it to signals in define.saga.");
    if (waitMs !== undefined && timeoutMs !== undefined)
      throw invalid(object, "was given both waitMs and timeoutMs", "Give one of them.");
    requireDurations(object, { waitMs, timeoutMs });
    const wait = { delayMs: waitMs ?? timeoutMs, isOptional: waitMs !== undefined };
    return this.#add({ name, kind: "signal" }, options, () => wait);
  }

  lock(name: string, options: SagaLockOptions<unknown, object>): StepList {
    const object = this.#check(name, options, { names: 0, timeoutMs: 0 });
    const { names, timeoutMs } = options;
    requireDurations(object, { timeoutMs });
    const on = { invalid: (what: string, remedy: string) => invalid(object, what, remedy) };
    return this.#add({ name, kind: "lock" }, options, async (context) => {
      const given: unknown = await names(context);
      if (!Array.isArray(given) || given.length > LOCKS_MAX)
        throw on.invalid(
          "names returned no list, or a long one",
          `Return up to ${LOCKS_MAX} names.`,
        );
      const locks = given.map((each: Name) => partOf(on, "a lock", nameText(each, object)) ?? "");
      return { locks, delayMs: timeoutMs };
    });
  }

  #addRunnable(planned: PlannedStep, options: AnyStep): StepList {
    const code = this.#runnable(planned.name, options, planned.kind ? {} : { compensate: 0 });
    return this.#add(planned, options, () => ({}), code);
  }

  /** Checks a step that has a `run` function, and the further options `names`. `cap` names its limit for all runs. */
  #runnable(
    name: string,
    options: AnyStep & Partial<Pick<AnyList, "totalConcurrency">>,
    names: object,
    cap: "concurrency" | "totalConcurrency" = "concurrency",
  ): Code {
    const own = { run: 0, retry: 0, timeoutMs: 0, rate: 0, [cap]: 0 };
    const object = this.#check(name, options, { ...own, ...names });
    const { run, compensate, retry, timeoutMs, rate, [cap]: concurrency } = options;
    requireHandlerTimeout(object, timeoutMs);
    parseRetry(object, RETRY, retry);
    requirePolicy(object, { rate });
    if (concurrency !== undefined && !(Number.isSafeInteger(concurrency) && concurrency >= 1))
      throw invalidValue(object, cap, concurrency, "Give a positive whole number.");
    if (parseRate(rate)?.count === 0)
      throw invalidValue(object, "rate", rate, 'To start no step, call override({ rate: "0/s" }).');
    const limits: Limits | undefined =
      (rate ?? concurrency) === undefined ? undefined : { rate, concurrency };
    return { run, compensate, retry: retry && storableRetry(retry), timeoutMs, limits };
  }

  /** Checks a step that starts child runs. */
  #starting(name: string, options: AnyChild, names: object): Code {
    const object = this.#check(name, options, { saga: 0, input: 0, ...names });
    const { saga, input } = options;
    if (saga?.kind === "saga") return { child: { saga, input } };
    throw invalidValue(object, "saga", saga, "Give the result of define.saga.");
  }

  #objectOf(step: string): string {
    return `saga ${this.definition.name}, step ${step}`;
  }

  /** Checks what all kinds of steps have in common. Returns the step's name for errors. */
  #check(name: string, options: object, names: object): string {
    const saga = `saga ${this.definition.name}`;
    if (stepName.read(name) === undefined)
      throw invalid(saga, `a step's name is ${formatValue(name)}`, `Give ${stepName.accepts}.`);
    const object = this.#objectOf(name);
    requireKnownOptions(object, options, { ...names, when: 0, retired: 0 });
    for (const field of FUNCTIONS) {
      const isRequired = field in names && field !== "compensate" && field !== "options";
      const given = (options as Readonly<Record<string, unknown>> | undefined)?.[field];
      if (typeof given !== "function" && (given !== undefined || isRequired))
        throw invalid(object, `${field} is ${formatValue(given)}`, "Give a function.");
    }
    return object;
  }

  #add(
    step: PlannedStep,
    { when, retired = false }: Conditional<unknown, object>,
    prepareWait: Call<Preparation>,
    { limits, ...code }: Code = {},
  ): StepList {
    const object = this.#objectOf(step.name);
    if (typeof retired !== "boolean") throw invalidValue(object, "retired", retired, "Give true.");
    const others = this.list.map((each) => each.planned);
    if (others.some(({ name }) => name === step.name))
      throw invalid(object, "is listed twice", "Give each step its own name.");
    const isUnique = !retired && (step.kind === "pivot" || step.kind === "lock");
    if (isUnique && others.some(({ kind, isRetired }) => kind === step.kind && !isRetired))
      throw invalid(object, `is a second ${step.kind} step`, "A saga can have only one.");
    if (others.length === STEPS_MAX)
      throw invalid(object, `is more than ${STEPS_MAX} steps`, "Move some steps to a child saga.");
    const prepare: Call<Preparation> = async (context) =>
      when === undefined || (await when(context))
        ? await prepareWait(context)
        : { isSkipped: true };
    const hasSchema = stepSchemaOf(this.definition, step) && (true as const);
    const planned: PlannedStep = {
      ...step,
      hasCondition: when && true,
      hasCompensation: code.compensate && true,
      hasSchema,
      isRetired: retired || undefined,
      limits,
    };
    return new StepList(
      this.definition,
      [...this.list, { planned, prepare, ...code }],
      this.endHook,
    );
  }
}

function sagaIdOf({ child }: Code): string | undefined {
  return child && definitionId(child.saga.name);
}

/** Returns the JSON form of a list. Throws a final error if it cannot be stored. */
function storableList(given: unknown): readonly unknown[] {
  const refused = (what: string): Error =>
    new JobError(`no item has begun: ${what}`, { retry: false });
  const tooLarge = (what: string, limit: number): Error =>
    refused(
      `${what}, and the limit is ${limit}. List ids, or list chunks and give each to a child run.`,
    );
  if (!Array.isArray(given))
    throw refused(`items returned ${formatValue(given)}, and not an array`);
  if (given.length > ITEMS_MAX) throw tooLarge(`the list has ${given.length} items`, ITEMS_MAX);
  const copy = toJsonData(given, "items");
  if ("problem" in copy) throw refused(copy.problem);
  const [values, bytes] = [copy.value as readonly unknown[], jsonBytes(copy.value)];
  if (bytes > LIST_BYTES_MAX) throw tooLarge(`the list has ${bytes} bytes`, LIST_BYTES_MAX);
  const at =
    bytes > ITEM_BYTES_MAX ? values.findIndex((each) => jsonBytes(each) > ITEM_BYTES_MAX) : -1;
  if (at >= 0) throw tooLarge(`item ${at} has ${jsonBytes(values[at])} bytes`, ITEM_BYTES_MAX);
  return values;
}

function invalid(object: string, what: string, remedy: string): ReturnType<typeof fail> {
  return fail("INVALID", { object, what, remedy });
}

function requireDurations(object: string, durations: Readonly<Record<string, unknown>>): void {
  for (const [name, ms] of Object.entries(durations))
    if (ms !== undefined && !isDuration(ms))
      throw invalid(object, `${name} is ${formatValue(ms)}`, "Give milliseconds, up to 100 years.");
}
