/** `policy` and `scatter`, on the time and randomness of the process. */
import {
  gather,
  partsOf,
  type Gathered,
  type GatheredByKey,
  type ScatterOptions,
  type ScatterPart,
} from "../../mesh/scatter.ts";
import type { PolicyOptions } from "../../structures/resilience/options.ts";
import { createPolicy, type Policy } from "../../structures/resilience/policy.ts";
import { environmentOf } from "../environment.ts";

export type { PolicyAttempt } from "../../structures/resilience/call.ts";
export type { PolicyExplanation } from "../../structures/resilience/policy.ts";
export type { GatheredParts, ScatterReplica } from "../../mesh/scatter.ts";
export type { Gathered, GatheredByKey, Policy, PolicyOptions, ScatterOptions, ScatterPart };

/**
 * Creates a policy for calls to one dependency. From outermost to innermost, it applies a timeout,
 * retries, hedging, a circuit breaker and a bulkhead.
 *
 * Create the policy once and share it, because it counts calls and errors. Its state is local to
 * this process. Throws INVALID (definite) for an invalid option.
 */
export function policy(options: PolicyOptions = {}): Policy {
  return createPolicy(options, environmentOf("policy", options));
}

/**
 * Runs all parts at once, and returns the value or the error of each. A part is named by its index in
 * an array, or by its key in an object. A part that fails or misses the deadline is in `missing`.
 *
 * Throws INVALID (definite) before any part runs, and ABORTED if `signal` aborts.
 */
export function scatter<T>(
  parts: readonly ScatterPart<T>[],
  options?: ScatterOptions,
): Promise<Gathered<number, T>>;
export function scatter<T>(
  parts: Readonly<Record<string, ScatterPart<T>>>,
  options?: ScatterOptions,
): Promise<Gathered<string, T>>;
export function scatter<Given extends Readonly<Record<string, ScatterPart<unknown>>>>(
  parts: Given,
  options?: ScatterOptions,
): Promise<GatheredByKey<Given>>;
export async function scatter<T>(
  parts: readonly ScatterPart<T>[] | Readonly<Record<string, ScatterPart<T>>>,
  options?: ScatterOptions,
): Promise<Gathered<number | string, T>> {
  return await gather("scatter", partsOf(parts), options, () => policy({ name: "scatter" }));
}
