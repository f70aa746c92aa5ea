/**
 * Queue definitions. A definition is a plain value that producers and workers share. It has no
 * connection and no handler.
 */
import { fail } from "../../../base/errors.ts";
import {
  invalidValue,
  requireKnownOptions,
  type OptionNames,
} from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import { parseRate, type Rate, RATE_REMEDY } from "../../kit/values/rate.ts";
import { nameText, type Name } from "../../kit/values/name.ts";
import type { Kind } from "../../kit/object/object.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import {
  isDuration,
  parseRetry,
  requireHandlerTimeout,
  type RetryOptions,
} from "../../../contract/retry-options.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { type HasSchema, requireSchemas, type SchemaFor } from "../../kit/values/typed-values.ts";
import { requireSlowMs } from "../../kit/methods/slowness.ts";
import { CLAIM_MS_MIN, fromName, FUNCTIONS, RETRY } from "./policy.ts";

export const QUEUE: Kind & { readonly name: "queue" } = {
  name: "queue",
  keyPrefix: "q",
  itemName: "job",
  isStaged: true,
  requires: { consistency: "linearizable" },
};

/** The caps of each tenant. In a saga, they count steps. */
export interface TenantLimits {
  /** The maximum number of running jobs. Those that wait for a retry do not count. Default: no limit. */
  readonly concurrency?: number | undefined;
  /** The maximum rate of job starts. Default: no limit. */
  readonly rate?: Rate | undefined;
  /** Like `maxWaiting` of the queue. Default: no limit. */
  readonly maxWaiting?: number | undefined;
}

/** `T` is the payload type that the handler receives. */
export interface QueueOptions<T> {
  /**
   * Returns the ordering key of a job. Jobs with the same key start in the order they were added.
   * If a job first waits for a delay or for its children, it counts as added when that wait ends.
   * Later jobs may also start while it waits for a running job with its id.
   */
  readonly key?: ((payload: T) => string | number) | undefined;
  /** Limits for each key: the number of concurrent jobs (default 1), and the rate of job starts. */
  readonly perKey?:
    | { readonly concurrency?: number | undefined; readonly rate?: Rate | undefined }
    | undefined;
  /** Returns the tenant of a job. Tenants take turns, regardless of how many jobs each has. */
  readonly tenant?: ((payload: T) => string | number) | undefined;
  /**
   * Returns the weight of a tenant, from 0.1 to 10,000. A tenant with weight 2 starts twice as many
   * jobs as a tenant with the default weight of 1.
   */
  readonly weight?: ((tenant: string) => number) | undefined;
  /** Limits for each tenant. A tenant at its limit delays no other. Default: no limits. */
  readonly perTenant?: TenantLimits | undefined;
  /**
   * While this many jobs wait, `add` throws OVERLOADED (definite). Retries and the jobs of `tx`,
   * schedules and `onSuccess` count, but are never refused. Default: no limit.
   */
  readonly maxWaiting?: number | undefined;
  /** The maximum number of concurrent jobs across all workers. Default: no limit. */
  readonly concurrency?: number | undefined;
  /** The maximum rate of job starts across all workers. Default: no limit. */
  readonly rate?: Rate | undefined;
  /**
   * The retry policy. The delay between attempts doubles from `minMs` up to `maxMs`. Lost claims
   * are counted apart: a job may lose as many claims as it has attempts, and at least three.
   * Default: `{ attempts: 5, minMs: 1000, maxMs: 60000 }`.
   */
  readonly retry?: RetryOptions | undefined;
  /**
   * The timeout of one attempt. On timeout, its signal aborts, and the attempt fails. Its retry and
   * later jobs of its key wait for the handler, up to 5 minutes. Default: no limit.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * How long a worker may be unresponsive before other workers take its jobs. This does not limit
   * how long a job may run. Default: 30,000.
   */
  readonly claimMs?: number | undefined;
  /** If a due job waits for longer, `explain` reports trouble. Default: 15 minutes. */
  readonly slowMs?: number | undefined;
  /** How long `result` can report a done, cancelled or replaced job. Default: 0 (not kept). */
  readonly keepResultMs?: number | undefined;
  /** How long a permanently failed job is kept. Default: 14 days. */
  readonly keepFailedMs?: number | undefined;
}

export interface QueueSchemas<In = unknown, Out = In, ResultIn = unknown, ResultOut = ResultIn> {
  /** The schema of the payload, from any library that implements Standard Schema. */
  readonly payload?: StandardSchema<In, Out> | undefined;
  /** The schema of the handler's result. A result that it refuses fails the job without a retry. */
  readonly result?: StandardSchema<ResultIn, ResultOut> | undefined;
}

/** The options of a queue whose types are given as type arguments. */
export interface QueueOptionsFor<T, Result> extends QueueOptions<JsonOf<T>> {
  readonly payload?: SchemaFor<T> | undefined;
  readonly result?: SchemaFor<Result> | undefined;
}

/**
 * `add` accepts the payload as `In`, and the handler receives it as `Out`. The handler returns
 * `ResultIn`, and readers receive it as `ResultOut`.
 */
export interface QueueDefinition<In = unknown, Out = In, ResultIn = unknown, ResultOut = ResultIn>
  extends QueueOptions<Out>, QueueSchemas<In, Out, ResultIn, ResultOut> {
  readonly kind: "queue";
  readonly name: string;
}

export const LIMIT_OPTIONS: OptionNames<NonNullable<QueueOptions<never>["perKey"]>> = {
  concurrency: true,
  rate: true,
};

const NEEDS = { perKey: "key", weight: "tenant", perTenant: "tenant" } as const;

const NAMES: OptionNames<QueueOptions<never> & QueueSchemas> = {
  claimMs: true,
  slowMs: true,
  keepResultMs: true,
  keepFailedMs: true,
  payload: true,
  result: true,
  key: true,
  perKey: true,
  tenant: true,
  weight: true,
  perTenant: true,
  maxWaiting: true,
  concurrency: true,
  rate: true,
  retry: true,
  timeoutMs: true,
};

/**
 * Defines a queue. Its types come from its schemas, or from `define.queue<Payload, Result>(…)`.
 * Throws INVALID for an invalid name or option.
 */
export function defineQueue<In, Out, ResultIn, ResultOut>(
  name: Name,
  options: QueueOptions<NoInfer<Out>> &
    QueueSchemas<In, Out, ResultIn, ResultOut> &
    HasSchema<"payload" | "result">,
): QueueDefinition<In, Out, ResultIn, ResultOut>;
export function defineQueue<T = unknown, Result = unknown>(
  name: Name,
  options?: QueueOptionsFor<T, Result>,
): QueueDefinition<T, JsonOf<T>, Result, JsonOf<Result>>;
export function defineQueue(name: Name, options: QueueOptions<never> = {}): object {
  const definition = { ...options, kind: "queue", name: nameText(name, "queue") } as const;
  requireKnownOptions(`queue ${definition.name}`, options, NAMES);
  const { payload, result } = definition as QueueSchemas;
  requireSchemas(`queue ${definition.name}`, { payload, result });
  requirePolicy(`queue ${definition.name}`, definition);
  return definition;
}

/**
 * Returns `given` if it is a definition. Otherwise defines a queue with that name and `options`.
 */
export function definitionOf(
  given: Pick<QueueDefinition, "kind" | "name"> | Name,
  options?: QueueOptions<unknown>,
): QueueDefinition {
  return isDefinition("queue", given, options)
    ? (given as QueueDefinition)
    : fromName(defineQueue(given as Name, options));
}

/** Throws INVALID for an invalid option. */
export function requirePolicy(label: string, definition: QueueOptions<never>): void {
  const { perKey = {}, perTenant = {}, timeoutMs } = definition;
  requireKnownOptions(`${label}, perKey`, perKey, LIMIT_OPTIONS);
  requireKnownOptions(`${label}, perTenant`, perTenant, { ...LIMIT_OPTIONS, maxWaiting: true });
  const { claimMs = CLAIM_MS_MIN, keepResultMs = 0, keepFailedMs = 0 } = definition;
  parseRetry(label, RETRY, definition.retry);
  const limits = { "": definition, "perKey.": perKey, "perTenant.": perTenant };
  for (const [path, { rate, concurrency, maxWaiting }] of Object.entries<TenantLimits>(limits)) {
    if (rate !== undefined && parseRate(rate) === undefined)
      throw invalidValue(label, `${path}rate`, rate, RATE_REMEDY);
    for (const [what, given] of Object.entries({ concurrency, maxWaiting }))
      if (given !== undefined && !(Number.isSafeInteger(given) && given >= 1))
        throw invalidValue(label, path + what, given, "Give a positive whole number.");
  }
  if (parseRate(perKey.rate)?.count === 0)
    throw invalidValue(label, "perKey.rate", perKey.rate, 'To start no job, give rate: "0/s".');
  for (const [what, given] of Object.entries({ keepResultMs, keepFailedMs }))
    if (!isDuration(given))
      throw invalidValue(label, what, given, "Give a duration in milliseconds, at most 100 years.");
  if (!(claimMs >= CLAIM_MS_MIN && isDuration(claimMs)))
    throw invalidValue(label, "claimMs", claimMs, `Give at least ${CLAIM_MS_MIN} milliseconds.`);
  requireHandlerTimeout(label, timeoutMs);
  requireSlowMs(label, definition.slowMs);
  for (const what of FUNCTIONS)
    if (!["function", "undefined"].includes(typeof definition[what]))
      throw invalidValue(label, what, definition[what], "Give a function.");
  for (const [option, name] of Object.entries(NEEDS))
    if (definition[option as keyof typeof NEEDS] !== undefined && definition[name] === undefined) {
      const remedy = `${option} needs a ${name}, such as (payload) => payload.userId, or true in setPolicy.`;
      throw fail("INVALID", { object: label, what: `${name} is undefined`, remedy });
    }
}
