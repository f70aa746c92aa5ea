/** The entry point `quorate/resilience`. */
import type { PolicyOptions } from "../structures/resilience/options.ts";
import type { Policy } from "../structures/resilience/policy.ts";
import { createPolicy } from "../structures/resilience/policy.ts";
import { environmentOf } from "./environment.ts";

export type { PolicyAttempt } from "../structures/resilience/call.ts";
export type { PolicyExplanation } from "../structures/resilience/policy.ts";
export type { Policy, PolicyOptions };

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
