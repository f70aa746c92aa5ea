/**
 * Saga definitions. A definition is a plain value that clients and workers share. It has no
 * connection and no steps.
 */
import { fail } from "../../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import { isDuration, type RetryOptions } from "../../../contract/retry-options.ts";
import { QUEUE, type QueueOptions, requirePolicy } from "../../assignment/queue/definition.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import type { Kind } from "../../kit/object/object.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { type HasSchema, requireSchemas, type SchemaFor } from "../../kit/values/typed-values.ts";

export const SAGA: Kind = {
  name: "saga",
  itemName: "run",
  isStaged: true,
  requires: QUEUE.requires,
};

/** The schemas of signals or of results, by the names of their steps. */
export type NamedSchemas = Readonly<Record<string, StandardSchema>>;

/** Gives each field of a type argument the form that a schema's type has. */
export type SchemasOf<T> = unknown extends T
  ? NamedSchemas
  : { readonly [N in keyof T & string]: StandardSchema<T[N], JsonOf<T[N]>> };

/** `T` is the input that the steps receive. */
export interface SagaOptions<T = never> extends Pick<QueueOptions<T>, "weight" | "perTenant"> {
  /** Returns the tenant of a run. The steps of different tenants take turns. */
  readonly tenant?: ((input: T) => string | number) | undefined;
  /**
   * While this many steps wait for a worker or a retry, `start` without `tx` throws OVERLOADED
   * (definite). The steps and compensations of open runs are never refused. Default: no limit.
   */
  readonly maxWaiting?: number | undefined;
  /**
   * The retry policy of all compensations, and of the steps that have none of their own. Default: 5
   * attempts, with a delay that doubles from `minMs` (1,000) up to `maxMs` (60,000). A compensation,
   * the pivot or a later step then needs attention. Unless you give `attempts`, it is still retried.
   */
  readonly retry?: RetryOptions | undefined;
  /** The timeout of one attempt, for the steps that have none of their own. Default: 30,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * The time limit of a whole run, from its start. The run is then compensated. After the pivot it
   * goes on, and `explain` reports trouble. Default: no limit.
   */
  readonly runTimeoutMs?: number | undefined;
  /** How long a worker may be unresponsive before others take its steps. Default: 30,000. */
  readonly claimMs?: number | undefined;
  /** If a due step or a `lock` step waits for longer, `explain` reports trouble. Default: 15 minutes. */
  readonly slowMs?: number | undefined;
  /** How long a finished run is kept, and its id stays taken. At least 1,000. Default: 24 hours. */
  readonly keepMs?: number | undefined;
}

export interface SagaSchemas<
  In = unknown,
  Out = In,
  S extends NamedSchemas = NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
> {
  /** The schema of a run's input, from any library that implements Standard Schema. */
  readonly input?: StandardSchema<In, Out> | undefined;
  /** The schema of each signal that runs accept, by its name. Default: any name and any value. */
  readonly signals?: S | undefined;
  /**
   * The schemas of the results that clients read, by the names of their steps. A result that its
   * schema refuses fails the step without a retry. That of an `each` or `child` step first waits an
   * hour for a worker that accepts it.
   */
  readonly results?: Results | undefined;
}

/** The options of a saga whose types are given as type arguments. */
export interface SagaOptionsFor<T, Results, Signals> extends SagaOptions<JsonOf<T>> {
  readonly input?: SchemaFor<T> | undefined;
  readonly signals?: SchemaFor<Signals, SchemasFor<Signals>> | undefined;
  readonly results?: SchemaFor<Results, Partial<SchemasFor<Results>>> | undefined;
}

type SchemasFor<T> = { readonly [N in keyof T]-?: StandardSchema<unknown, JsonOf<T[N]>> };

/** `In` is the type that `start` accepts. `Out` is the type that the steps receive. */
export interface SagaDefinition<
  In = unknown,
  Out = In,
  S extends NamedSchemas = NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
>
  extends SagaOptions, SagaSchemas<In, Out, S, Results> {
  readonly kind: "saga";
  readonly name: string;
}

/**
 * Defines a saga. Its types come from its schemas, or from `define.saga<Input, Results, Signals>(…)`.
 * Throws INVALID for an invalid name or option.
 */
export function defineSaga<In, Out, S extends NamedSchemas, Results extends NamedSchemas>(
  name: Name,
  options: SagaOptions<NoInfer<Out>> &
    SagaSchemas<In, Out, S, Results> &
    HasSchema<"input" | "signals" | "results">,
): SagaDefinition<In, Out, S, Results>;
export function defineSaga<T = unknown, Results = unknown, Signals = unknown>(
  name: Name,
  options?: SagaOptionsFor<T, Results, Signals>,
): SagaDefinition<T, JsonOf<T>, SchemasOf<Signals>, SchemasOf<Results>>;
export function defineSaga(given: Name, options: SagaOptions = {}): SagaDefinition {
  const name = nameText(given, "saga");
  const object = `saga ${name}`;
  const names = { input: 0, signals: 0, results: 0, retry: 0, timeoutMs: 0, claimMs: 0, keepMs: 0 };
  requireKnownOptions(object, options, {
    ...names,
    tenant: 0,
    weight: 0,
    perTenant: 0,
    maxWaiting: 0,
    runTimeoutMs: 0,
    slowMs: 0,
  });
  const { keepMs, runTimeoutMs } = options;
  const invalid = (what: string, value: unknown, remedy: string): Error =>
    fail("INVALID", { object, what: `${what} is ${formatValue(value)}`, remedy });
  if (keepMs !== undefined && !(isDuration(keepMs) && keepMs >= 1_000))
    throw invalid("keepMs", keepMs, "Give milliseconds, from 1,000 up to 100 years.");
  if (runTimeoutMs !== undefined && !(isDuration(runTimeoutMs) && runTimeoutMs >= 1))
    throw invalid("runTimeoutMs", runTimeoutMs, "Give milliseconds, from 1 up to 100 years.");
  const definition = { ...options, kind: "saga", name } as SagaDefinition;
  requireSchemas(object, { input: definition.input });
  for (const option of ["signals", "results"] as const) {
    const schemas = definition[option] ?? {};
    if (typeof schemas !== "object" || "~standard" in schemas)
      throw invalid(option, schemas, "Give an object with a schema for each name.");
    for (const [step, schema] of Object.entries(schemas))
      requireSchemas(object, { [`${option}.${step}`]: schema });
  }
  const twice = Object.keys(definition.results ?? {}).find((step) =>
    schemaOf(definition.signals, step),
  );
  if (twice !== undefined)
    throw fail("INVALID", {
      object,
      what: `${twice} has a schema in both signals and results`,
      remedy: "Remove it from results. The value of a signal is the result of its step.",
    });
  requirePolicy(object, options);
  return definition;
}

/** Returns the schema of a step's result. The result of a signal step is the signal. */
export function stepSchemaOf(
  { signals, results }: SagaDefinition,
  { name, kind }: { readonly name: string; readonly kind?: string | undefined },
): StandardSchema | undefined {
  return schemaOf(kind === "signal" ? signals : results, name);
}

export function schemaOf(
  schemas: NamedSchemas | undefined,
  name: string,
): StandardSchema | undefined {
  return schemas !== undefined && Object.hasOwn(schemas, name) ? schemas[name] : undefined;
}
