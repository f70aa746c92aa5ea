/** The policy of a queue, an outbox or a saga: as it is stored, and as it applies. */
import { type RetryOptions, storableRetry } from "../../../contract/retry-options.ts";
import { WORKER_CLAIM_MS } from "../../kit/holds/claim.ts";
import { parseRate, type Rate } from "../../kit/values/rate.ts";
import * as is from "../../kit/records/schema.ts";
import type { QueueOptions } from "./definition.ts";

export const FUNCTIONS = ["key", "tenant", "weight"] as const;
type FunctionName = (typeof FUNCTIONS)[number];

/** The options of a definition as data, without its schemas. A function appears as `true`. */
export type PolicyOf<Options> = {
  readonly [N in keyof Options]?: N extends FunctionName ? true | undefined : Options[N];
};

/** The options of queues, outboxes and sagas. Only a saga has `keepMs` and `runTimeoutMs`. */
export type DefinedPolicy = PolicyOf<
  QueueOptions<never> & { keepMs?: number | undefined; runTimeoutMs?: number | undefined }
>;

export const CLAIM_MS_MIN = 100;
const DAY_MS = 86_400_000;

const [present, duration] = [is.optional(is.oneOf(true)), is.optional(is.durationMs)];
const rate = is.where(is.shortText, "a rate", (text) => parseRate(text) !== undefined);
const limits = {
  concurrency: is.optional(is.positive),
  rate: is.optional(rate as is.Schema<Rate>),
};

export const limitsSchema = is.shape(limits);
export type Limits = is.Read<typeof limitsSchema>;
export const overrideSchema = is.shape({ ...limits, perTenant: is.optional(limitsSchema) });
/** A job that waits for the rate of its key needs a time at which to try again. */
const keyLimits = is.where(
  limitsSchema,
  "limits with a rate above 0",
  (given) => parseRate(given.rate)?.count !== 0,
);
export const retrySchema: is.Schema<RetryOptions> = is.shape({
  attempts: is.optional(is.positive),
  minMs: duration,
  maxMs: duration,
});

export const policyFields: is.FieldsOf<DefinedPolicy> = {
  ...limits,
  key: present,
  perKey: is.optional(keyLimits),
  tenant: present,
  weight: present,
  perTenant: is.optional(is.shape({ ...limits, maxWaiting: is.optional(is.positive) })),
  maxWaiting: is.optional(is.positive),
  retry: is.optional(retrySchema),
  timeoutMs: duration,
  claimMs: is.optional(is.between(1, 1e13)),
  slowMs: duration,
  keepResultMs: duration,
  keepFailedMs: duration,
  keepMs: is.optional(is.between(0, 1e13)),
  runTimeoutMs: is.optional(is.between(1, 1e13)),
};
export const policySchema: is.Schema<DefinedPolicy> = is.struct(policyFields);

const POLICIES = new WeakMap<object, DefinedPolicy | undefined>();

/** Returns the policy of a checked definition, or undefined for a name. See `fromName`. */
export function policyOf(definition: QueueOptions<never>): DefinedPolicy | undefined {
  if (!POLICIES.has(definition)) {
    const functions = FUNCTIONS.map((name) => [name, definition[name] && true]);
    const retry = definition.retry && storableRetry(definition.retry);
    const policy = policySchema.read({ ...definition, retry, ...Object.fromEntries(functions) });
    POLICIES.set(definition, policy);
  }
  return POLICIES.get(definition);
}

/** Marks the definition of a handle that was given a name. Without any option, it has no policy. */
export function fromName<D extends QueueOptions<never>>(definition: D): D {
  const given = Object.entries(definition).filter(([, value]) => value !== undefined);
  if (given.every(([field]) => field === "kind" || field === "name"))
    POLICIES.set(definition, undefined);
  return definition;
}

export type JobPart = "key" | "tenant";

/** Returns the parts that a policy may need, and that one of these jobs without a definition lacks. */
export function missingParts(jobs: readonly { [P in JobPart | "policy"]?: unknown }[]): JobPart[] {
  return (["key", "tenant"] as const).filter((part) =>
    jobs.some((job) => !(job.policy ?? job[part])),
  );
}

/** A parsed policy, with its defaults. */
export interface QueuePolicy {
  readonly retry: readonly [attempts: number, minMs: number, maxMs: number];
  /** False if the attempts of `retry` are the default. */
  readonly hasAttempts: boolean;
  readonly keep: readonly [resultMs: number, failedMs: number];
  readonly keepRunMs: number;
  readonly runTimeoutMs?: number | undefined;
  readonly slots: number;
  readonly keyRate?: QueuePolicy["rate"];
  readonly concurrency?: number | undefined;
  /** Under an override, a start also counts for the period of the policy's rate. */
  readonly rate?: readonly [count: number, periodMs: number, ...alsoMs: number[]] | undefined;
  readonly maxWaiting?: number | undefined;
  readonly tenantConcurrency?: number | undefined;
  readonly tenantRate?: QueuePolicy["rate"];
  readonly tenantMaxWaiting?: number | undefined;
  readonly claimMs: number;
  /**
   * `claimMs` with a shorter default. A claim by id must expire before the default `timeoutMs`, or a
   * crash would count as a failed attempt. A lost turn must be resent before a shutdown ends.
   */
  readonly shortClaimMs: number;
  readonly timeoutMs?: number | undefined;
}

/** What the prefix of an outbox or a saga begins with. */
export const OUTBOX_PREFIX = "outbox";
export const SAGA_PREFIX = "saga";
export const RETRY = { attempts: 5, minMs: 1_000, maxMs: 60_000 } as const;

/** The defaults depend on the kind of object that has `prefix`. */
export function applyDefaults(
  prefix: string,
  base: DefinedPolicy = {},
  over?: DefinedPolicy,
): QueuePolicy {
  const policy = over ? overlay(base, over) : base;
  const isOutbox = prefix.startsWith(`${OUTBOX_PREFIX}/`);
  const attempts = isOutbox ? Number.MAX_SAFE_INTEGER : RETRY.attempts;
  return {
    retry: withRetry([attempts, RETRY.minMs, RETRY.maxMs], policy.retry),
    hasAttempts: policy.retry?.attempts !== undefined,
    keep: [policy.keepResultMs ?? 0, policy.keepFailedMs ?? 14 * DAY_MS],
    keepRunMs: policy.keepMs ?? DAY_MS,
    runTimeoutMs: policy.runTimeoutMs,
    slots: policy.perKey?.concurrency ?? 1,
    keyRate: rateOf(policy.perKey?.rate),
    concurrency: policy.concurrency,
    rate: rateOf(policy.rate, over && base.rate),
    maxWaiting: policy.maxWaiting,
    tenantConcurrency: policy.perTenant?.concurrency,
    tenantRate: rateOf(policy.perTenant?.rate, over && base.perTenant?.rate),
    tenantMaxWaiting: policy.perTenant?.maxWaiting,
    claimMs: policy.claimMs ?? WORKER_CLAIM_MS,
    shortClaimMs: policy.claimMs ?? 10_000,
    timeoutMs:
      policy.timeoutMs ?? (isOutbox || prefix.startsWith(`${SAGA_PREFIX}/`) ? 30_000 : undefined),
  };
}

/** Returns `base` with each value that `over` states. */
export function overlay(base: DefinedPolicy | undefined, over: DefinedPolicy): DefinedPolicy {
  const groups = (["retry", "perKey", "perTenant"] as const).filter((name) => over[name]);
  const merged = groups.map((name) => [name, { ...base?.[name], ...over[name] }] as const);
  return { ...base, ...over, ...Object.fromEntries(merged) };
}

/** Overrides `base` with the fields of `own`. An inherited `maxMs` is raised to `own.minMs`. */
export function withRetry(base: QueuePolicy["retry"], own?: RetryOptions): QueuePolicy["retry"] {
  if (!own) return base;
  const { attempts = base[0], minMs = base[1], maxMs = Math.max(base[2], own.minMs ?? 0) } = own;
  return [attempts, minMs, maxMs];
}

export function rateOf(given: Rate | undefined, replaced?: Rate): QueuePolicy["rate"] {
  const parsed = parseRate(given);
  const alsoMs = replaced && parseRate(replaced)?.periodMs;
  return parsed && [parsed.count, parsed.periodMs, ...(alsoMs ? [alsoMs] : [])];
}

/** A step's failed job is not kept. Its run has acted on the failure, so only the run may retry it. */
export function keepOf(
  { stepKey }: { readonly stepKey?: string | undefined },
  keep: QueuePolicy["keep"],
): QueuePolicy["keep"] {
  return stepKey === undefined ? keep : [keep[0], 0];
}
