/** Lists the steps of a saga. The list is an immutable value, which `work` passes to a worker. */
import { fail } from "../../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import {
  isDuration,
  parseRetry,
  requireHandlerTimeout,
  type RetryOptions,
} from "../../../contract/retry-options.ts";
import { RETRY } from "../../assignment/queue/policy.ts";
import { partOf } from "../../assignment/queue/producer.ts";
import { type Name, nameText } from "../../kit/name.ts";
import type { InputOf, OutputOf } from "../../kit/standard-schema.ts";
import type { FencingToken } from "../../kit/token.ts";
import { parseWhen, type When } from "../../kit/when.ts";
import { type NamedSchemas, type SagaDefinition, stepSchemaOf } from "./definition.ts";
import {
  LOCKS_MAX,
  PARALLEL_MAX,
  type PlannedStep,
  type Preparation,
  type StepAction,
  stepName,
  STEPS_MAX,
} from "./layout.ts";

/** The argument of a step's functions. `R` has the results of the earlier steps, by name. */
export interface StepContext<I = unknown, R = Readonly<Record<string, unknown>>> {
  /** The id of the run. */
  readonly id: string;
  readonly step: string;
  readonly action: StepAction;
  readonly input: I;
  readonly results: R;
  /**
   * The idempotency key of this step in this run. It is the same for all attempts and for the
   * compensation. Pass it to the receiver.
   */
  readonly key: string;
  /** The run's tenant, if it has one. */
  readonly tenant?: string | undefined;
  /** The attempt number, starting at 1. It also increases after a lost claim. */
  readonly attempt: number;
  /** A fencing token. It grows with each attempt, and from a step to its compensation. */
  readonly token: FencingToken;
  /**
   * Aborts if the run turns back (CANCELLED), the attempt times out (TIMEOUT), its claim is lost
   * (LOST) or the worker shuts down (SHUTDOWN). Cancelling a run never aborts a compensation.
   */
  readonly signal: AbortSignal;
}

type Given<I, R, T> = (context: StepContext<I, R>) => T | PromiseLike<T>;

interface Conditional<I, R> {
  /** The step is skipped unless this returns true. The decision is stored, in one round trip. */
  readonly when?: Given<I, R, boolean> | undefined;
}

export interface PivotOptions<I, R, T> extends Conditional<I, R> {
  /** Runs at least once. Its result is stored as JSON. If it throws, it is retried. */
  readonly run: Given<I, R, T>;
  /** The retry policy of `run`. Default: for each field, that of the saga's definition. */
  readonly retry?: RetryOptions | undefined;
  /** The timeout of one attempt, also of the compensation. Default: that of the definition. */
  readonly timeoutMs?: number | undefined;
}

export interface StepOptions<I, R, T> extends PivotOptions<I, R, T> {
  /**
   * Undoes the step. It runs at least once if `run` may have begun, even if `run` threw or timed
   * out. `result` is then undefined, and the step may have had no effect, so undo by `key`.
   */
  readonly compensate?:
    | ((
        context: StepContext<I, R> & { readonly result: NoInfer<JsonOf<T>> | undefined },
      ) => unknown)
    | undefined;
}

export interface SignalOptions<I, R> extends Conditional<I, R> {
  /**
   * After this many ms without the signal, the run continues, and the result is undefined. Default:
   * no limit.
   */
  readonly waitMs?: number | undefined;
  /** After this many ms without the signal, the step fails. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

export interface SagaLockOptions<I, R> extends Conditional<I, R> {
  /** Returns the names of up to 4 locks, such as `[["accounts", input.from]]`. */
  readonly names: Given<I, R, readonly Name[]>;
  /** After this many ms without all locks, the step fails. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

export interface SleepOptions<I, R> extends Conditional<I, R> {
  /**
   * When the pause ends. Give one of `at` and `delayMs`, as a value or as a function of the run.
   */
  readonly at?: Date | Given<I, R, Date> | undefined;
  /** How long to pause, in ms. Give one of `at` and `delayMs`. */
  readonly delayMs?: number | Given<I, R, number> | undefined;
}

type With<R, N extends string, T> = R & { readonly [K in N]: T };
type Always = { readonly when?: undefined };
/**
 * What the definition requires the step `N` to return. The last branch accepts every value. With
 * `unknown` there, the compiler would widen a returned `"a"` to `string` before it knows `N`.
 */
type Returns<Results, N> = [N] extends [keyof Results]
  ? { [K in keyof Results]: InputOf<Results[K]> }[N]
  : {} | null | undefined | void;
type Declared<I, R, Results> = {
  readonly [N in keyof Results as string extends N ? never : N]?: {
    readonly run: Given<I, R, InputOf<Results[N]>>;
  };
};
type Stage<I, R, T, More = unknown> = { readonly [N in keyof T]: StepOptions<I, R, T[N]> & More };

/** The results that a list of steps must have, so that it fits the definition. */
export type RequiredResults<Results> = string extends keyof Results
  ? unknown
  : { readonly [N in keyof Results]: JsonOf<InputOf<Results[N]>> };

/**
 * The steps of a saga, in order. Each method returns a longer list, and throws INVALID for invalid
 * arguments. A saga has up to 64 steps with different names. A run keeps the names that it began
 * with, and calls the functions that its worker has for them.
 */
export interface Steps<
  I,
  R = object,
  S extends NamedSchemas = NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
> {
  /** @internal Never set. It lets the compiler find a declared result that no step gives. */
  readonly "~results"?: R;
  /** Adds a step. If it fails for good before the pivot, the run is compensated. */
  step<N extends string, T extends Returns<Results, N>>(
    name: N,
    options: StepOptions<I, R, T> & Always,
  ): Steps<I, With<R, N, JsonOf<T>>, S, Results>;
  step<N extends string, T extends Returns<Results, N>>(
    name: N,
    options: StepOptions<I, R, T>,
  ): Steps<I, With<R, N, JsonOf<T> | undefined>, S, Results>;
  /**
   * Adds the step that cannot be undone. If its first attempt throws a `JobError` with
   * `retry: false`, the run is compensated. After any other failure it may have happened, so the
   * run needs attention. The same holds for any failure of a later step.
   */
  pivot<N extends string, T extends Returns<Results, N>>(
    name: N,
    options: PivotOptions<I, R, T> & Always,
  ): Steps<I, With<R, N, JsonOf<T>>, S, Results>;
  pivot<N extends string, T extends Returns<Results, N>>(
    name: N,
    options: PivotOptions<I, R, T>,
  ): Steps<I, With<R, N, JsonOf<T> | undefined>, S, Results>;
  /** Adds up to 8 steps that run side by side. If one makes the run turn back, the others abort. */
  parallel<T>(
    steps: Stage<I, R, T, Always> & Declared<I, R, Results>,
  ): Steps<I, R & { [N in keyof T]: JsonOf<T[N]> }, S, Results>;
  parallel<T>(
    steps: Stage<I, R, T> & Declared<I, R, Results>,
  ): Steps<I, R & { [N in keyof T]: JsonOf<T[N]> | undefined }, S, Results>;
  /** Adds a pause, by the backend's clock. It holds no worker. */
  sleep(name: string, options: SleepOptions<I, R>): Steps<I, R, S, Results>;
  /** Waits for the signal with this name, without holding a worker. Its value is the result. */
  signal<N extends keyof S & string>(
    name: N,
    options?: SignalOptions<I, R> & Always & { readonly waitMs?: undefined },
  ): Steps<I, With<R, N, OutputOf<S[N]>>, S, Results>;
  signal<N extends keyof S & string>(
    name: N,
    options: SignalOptions<I, R>,
  ): Steps<I, With<R, N, OutputOf<S[N]> | undefined>, S, Results>;
  /**
   * Takes semantic locks, and holds them until the run is done or compensated. Runs of all sagas
   * share them, and get them in the order of asking. A saga has one such step, so runs cannot
   * deadlock.
   */
  lock(name: string, options: SagaLockOptions<I, R>): Steps<I, R, S, Results>;
}

/** Returns an empty list of steps for a saga. Does no I/O. */
export function steps<In, Out, S extends NamedSchemas, Results extends NamedSchemas>(
  definition: SagaDefinition<In, Out, S, Results>,
): Steps<Out, object, S, Results> {
  if ((definition as Partial<SagaDefinition> | undefined)?.kind === "saga")
    return new StepList(definition, []) as unknown as Steps<Out, object, S, Results>;
  const what = `was given ${formatValue(definition)}`;
  throw fail("INVALID", { object: "steps", what, remedy: "Give the result of define.saga." });
}

type Call<T> = Given<unknown, object, T>;
type AnyStep = StepOptions<unknown, object, unknown>;

/** A step as a worker runs it. */
export interface StepCode extends Pick<AnyStep, "compensate" | "timeoutMs"> {
  readonly planned: PlannedStep;
  readonly prepare: Call<Preparation>;
  readonly run?: Call<unknown> | undefined;
  readonly retry?: RetryOptions | undefined;
}

export class StepList {
  readonly definition: SagaDefinition;
  readonly list: readonly StepCode[];

  constructor(definition: SagaDefinition, list: readonly StepCode[]) {
    [this.definition, this.list] = [definition, list];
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
    const object = this.#check(name, options, { names: 0, timeoutMs: 0 }, "names");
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
    const names = { run: 0, retry: 0, timeoutMs: 0, ...(!planned.kind && { compensate: 0 }) };
    const object = this.#check(planned.name, options, names, "run");
    const { run, compensate, retry, timeoutMs } = options;
    requireHandlerTimeout(object, timeoutMs);
    parseRetry(object, RETRY, retry);
    const full = { ...planned, hasCompensation: compensate && (true as const) };
    return this.#add(full, options, () => ({}), { run, compensate, retry, timeoutMs });
  }

  /** Checks what all kinds of steps have in common. Returns the step's name for errors. */
  #check(name: string, options: object, names: object, required?: string): string {
    const saga = `saga ${this.definition.name}`;
    if (stepName.read(name) === undefined)
      throw invalid(saga, `a step's name is ${formatValue(name)}`, `Give ${stepName.accepts}.`);
    const object = `${saga}, step ${name}`;
    requireKnownOptions(object, options, { ...names, when: 0 });
    for (const field of ["run", "compensate", "when", "names"]) {
      const given = (options as Readonly<Record<string, unknown>> | undefined)?.[field];
      if (typeof given !== "function" && (given !== undefined || field === required))
        throw invalid(object, `${field} is ${formatValue(given)}`, "Give a function.");
    }
    return object;
  }

  #add(
    step: PlannedStep,
    { when }: Conditional<unknown, object>,
    prepareWait: Call<Preparation>,
    code?: Omit<StepCode, "planned" | "prepare">,
  ): StepList {
    const object = `saga ${this.definition.name}, step ${step.name}`;
    const others = this.list.map((each) => each.planned);
    if (others.some(({ name }) => name === step.name))
      throw invalid(object, "is listed twice", "Give each step its own name.");
    if ((step.kind === "pivot" || step.kind === "lock") && others.some((o) => o.kind === step.kind))
      throw invalid(object, `is a second ${step.kind} step`, "A saga can have only one.");
    if (others.length === STEPS_MAX)
      throw invalid(object, `is more than ${STEPS_MAX} steps`, "Start a second saga from a step.");
    const prepare: Call<Preparation> = async (context) =>
      when === undefined || (await when(context))
        ? await prepareWait(context)
        : { isSkipped: true };
    const hasSchema = stepSchemaOf(this.definition, step) && (true as const);
    const planned = { ...step, hasCondition: when && (true as const), hasSchema };
    return new StepList(this.definition, [...this.list, { planned, prepare, ...code }]);
  }
}

function invalid(object: string, what: string, remedy: string): ReturnType<typeof fail> {
  return fail("INVALID", { object, what, remedy });
}

function requireDurations(object: string, durations: Readonly<Record<string, unknown>>): void {
  for (const [name, ms] of Object.entries(durations))
    if (ms !== undefined && !isDuration(ms))
      throw invalid(object, `${name} is ${formatValue(ms)}`, "Give milliseconds, up to 100 years.");
}
