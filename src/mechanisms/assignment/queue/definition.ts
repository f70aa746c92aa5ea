/** What a queue is: a plain value that producers and workers share. It has no connection and no handler. */
import { fail } from "../../../base/errors.ts";
import type { OptionNames } from "../../../contract/call-options.ts";
import { requireKnownOptions, shownValue } from "../../../contract/call-options.ts";
import { parseRate, type Rate } from "../../kit/rate.ts";
import { nameText, type Name } from "../../kit/name.ts";
import type { Kind } from "../../kit/object.ts";
import type { StandardSchema } from "../../kit/standard-schema.ts";
import { isDuration, parseRetry, type RetryOptions } from "../../../contract/retry-options.ts";
import { isDefinition } from "../../kit/definition.ts";

export const QUEUE: Kind = {
  name: "queue",
  under: "q",
  requires: { consistency: "linearizable" },
};

/** `T`: the payload as the handler gets it. */
export interface QueueOptions<T> {
  /** Jobs with an equal key start in the order in which they were added. A delayed job or a parent joins when its wait ends. */
  readonly key?: ((payload: T) => string) | undefined;
  /** For each key: how many jobs run at once (default 1), and how many start in a period. */
  readonly perKey?:
    | { readonly concurrency?: number | undefined; readonly rate?: Rate | undefined }
    | undefined;
  /** Tenants take turns, however many jobs one of them has. */
  readonly fairBy?: ((payload: T) => string) | undefined;
  /** The share of a tenant, from 0.1 to 10,000; default 1. A tenant with 2 has two jobs for each one of the others. */
  readonly weight?: ((tenant: string) => number) | undefined;
  /** How many jobs of the whole queue run at once. On etcd this works with up to about 100 workers. */
  readonly concurrency?: number | undefined;
  /** How many jobs of the whole queue start in a period. */
  readonly rate?: Rate | undefined;
  /**
   * How often a job is tried (default 5). The delay between two attempts doubles from `minMs` (default 1,000) up to `maxMs`
   * (default 60,000).
   */
  readonly retry?: RetryOptions | undefined;
  /** How long one attempt may take, ms. Then it fails and its signal aborts; later jobs do not wait for it. Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /** How long a worker may be silent before others get its jobs, ms; default 10,000. Jobs may take longer than that. */
  readonly claimMs?: number | undefined;
  /** How long the result of a job is kept, ms; default 0, not at all. */
  readonly keepResultMs?: number | undefined;
  /** How long a job is kept that has failed for good, ms; default 14 days. */
  readonly keepFailedMs?: number | undefined;
}

/** `In`: what `add` takes. `Out`: what the handler gets. */
export interface QueueDefinition<In = unknown, Out = In> extends QueueOptions<Out> {
  readonly kind: "queue";
  readonly name: string;
  /** A schema of any library that follows Standard Schema. */
  readonly payload?: StandardSchema<In, Out> | undefined;
}

const DAY_MS = 86_400_000;
const RETRY = { attempts: 5, minMs: 1_000, maxMs: 60_000 };

const NAMES: OptionNames<QueueOptions<never> & { readonly payload: unknown }> = {
  claimMs: true,
  keepResultMs: true,
  keepFailedMs: true,
  payload: true,
  key: true,
  perKey: true,
  fairBy: true,
  weight: true,
  concurrency: true,
  rate: true,
  retry: true,
  timeoutMs: true,
};

/** Defines a queue. Throws INVALID for a name or option that cannot be used. */
export function defineQueue<In, Out = In>(
  name: Name,
  options: QueueOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): QueueDefinition<In, Out>;
export function defineQueue<T = unknown>(name: Name, options?: QueueOptions<T>): QueueDefinition<T>;
export function defineQueue(name: Name, options: QueueOptions<never> = {}): object {
  const definition = { ...options, kind: "queue", name: nameText(name, "queue") } as const;
  requireKnownOptions(`queue ${definition.name}`, options, NAMES);
  policyOf(definition);
  return definition;
}

/** `given` if it is a definition, else the queue of that name with these options. */
export function definitionOf(
  given: Pick<QueueDefinition, "kind" | "name"> | Name,
  options?: QueueOptions<unknown>,
): QueueDefinition {
  return isDefinition("queue", given, options)
    ? (given as QueueDefinition)
    : defineQueue(given as Name, options);
}

/** The options as numbers, with their defaults. */
export interface QueuePolicy {
  readonly retry: readonly [attempts: number, minMs: number, maxMs: number];
  readonly keep: readonly [resultMs: number, failedMs: number];
  readonly slots: number;
  readonly keyRate?: readonly [count: number, periodMs: number] | undefined;
  readonly concurrency?: number | undefined;
  readonly rate?: readonly [count: number, periodMs: number] | undefined;
  readonly claimMs: number;
  readonly timeoutMs?: number | undefined;
}

type Named = QueueOptions<never> & { readonly name: string };
const KNOWN = new WeakMap<Named, QueuePolicy>();

/** Throws INVALID for options that cannot be used. */
export function policyOf(definition: Named, kind = "queue"): QueuePolicy {
  const policy = KNOWN.get(definition) ?? readPolicy(definition, `${kind} ${definition.name}`);
  KNOWN.set(definition, policy);
  return policy;
}

function readPolicy(definition: Named, label: string): QueuePolicy {
  const { perKey = {}, concurrency, timeoutMs } = definition;
  requireKnownOptions(`${label}, perKey`, perKey, { concurrency: true, rate: true });
  const { claimMs = 10_000, keepResultMs = 0, keepFailedMs = 14 * DAY_MS } = definition;
  const { attempts, minMs, maxMs } = parseRetry(label, RETRY, definition.retry);
  const wrong = (what: string, given: unknown, remedy: string): Error =>
    fail("INVALID", { object: label, what: `${what} is ${shownValue(given)}`, remedy });
  const rateOf = (what: string, rate: string | undefined): QueuePolicy["rate"] => {
    if (rate === undefined) return undefined;
    const parsed = parseRate(rate);
    if (parsed === undefined) throw wrong(what, rate, 'Give a rate as "100/min".');
    return [parsed.count, parsed.periodMs];
  };
  const keyRate = rateOf("perKey.rate", perKey.rate);
  const { concurrency: slots = 1 } = perKey;
  const counts = { concurrency, "perKey.concurrency": slots };
  for (const [what, given] of Object.entries(counts))
    if (given !== undefined && !(Number.isSafeInteger(given) && given >= 1))
      throw wrong(what, given, "Give a positive whole number.");
  for (const [what, given] of Object.entries({ keepResultMs, keepFailedMs }))
    if (!isDuration(given)) throw wrong(what, given, "Give milliseconds, up to 100 years.");
  if (!(claimMs >= 100 && isDuration(claimMs)))
    throw wrong("claimMs", claimMs, "Give milliseconds, 100 or more.");
  if (
    timeoutMs !== undefined &&
    !(isDuration(timeoutMs) && timeoutMs > 0 && timeoutMs <= 24 * DAY_MS)
  )
    throw wrong("timeoutMs", timeoutMs, "Give milliseconds above 0, up to 24 days.");
  for (const what of ["key", "fairBy", "weight"] as const)
    if (!["function", "undefined"].includes(typeof definition[what]))
      throw wrong(what, definition[what], "Give a function.");
  if (definition.perKey !== undefined && definition.key === undefined)
    throw wrong("key", undefined, "perKey needs a key, as (payload) => payload.userId.");
  if (definition.weight !== undefined && definition.fairBy === undefined)
    throw wrong("fairBy", undefined, "weight needs fairBy, as (payload) => payload.tenant.");
  const [retry, keep] = [[attempts, minMs, maxMs] as const, [keepResultMs, keepFailedMs] as const];
  const rate = rateOf("rate", definition.rate);
  return { retry, keep, slots, keyRate, concurrency, rate, claimMs, timeoutMs };
}
