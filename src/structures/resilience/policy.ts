/**
 * A policy holds the state that all calls to one dependency share. See `call.ts` for how a call
 * runs, and for its invariants.
 */
import { requireCallOptions } from "../../contract/call-options.ts";
import { invalid } from "../arguments.ts";
import { perProcess, type CurrentEnvironment } from "../process-state.ts";
import { Breaker, type BreakerState } from "./breaker.ts";
import { Budget } from "./budget.ts";
import { Bulkhead } from "./bulkhead.ts";
import { Call, type PolicyAttempt, type Shared } from "./call.ts";
import { parseSettings, parseTimeout, type PolicyOptions } from "./options.ts";

export interface Policy {
  /**
   * Runs `work`, and returns its value or throws its last error. `timeoutMs` overrides the policy's
   * timeout.
   *
   * Throws UNAVAILABLE (definite) if the breaker is open, and OVERLOADED (definite) if the bulkhead
   * is full. Throws TIMEOUT or ABORTED, which are definite only if no attempt can have had an
   * effect.
   */
  run<T>(
    work: (attempt: PolicyAttempt) => T | PromiseLike<T>,
    options?: {
      readonly signal?: AbortSignal | undefined;
      /** How long this call may take. Default: the policy's `timeoutMs`. */
      readonly timeoutMs?: number | undefined;
    },
  ): Promise<T>;
  /** Returns the policy's current state and counters, for metrics and health checks. */
  explain(): PolicyExplanation;
}

export interface PolicyExplanation {
  /** Always `"closed"` for a policy without a breaker. */
  readonly breaker: BreakerState;
  /**
   * The number of attempts still running, including those that continue after their signal has
   * aborted.
   */
  readonly running: number;
  /** The number of calls that are waiting for a bulkhead slot. */
  readonly queued: number;
  readonly calls: number;
  readonly retries: number;
  readonly hedges: number;
  /** The number of timeouts, counting both whole calls and single attempts. */
  readonly timeouts: number;
  /** Attempts that the breaker or the bulkhead refused. */
  readonly refused: number;
  /** Retries and hedges that were skipped because the budget was spent. */
  readonly overBudget: number;
}

export function createPolicy(options: PolicyOptions, current: CurrentEnvironment): Policy {
  const settings = parseSettings(options);
  const { object } = settings;
  const sharedIn = perProcess<Shared>(({ clock, random }) => ({
    clock,
    random,
    settings,
    breaker: new Breaker(settings.breaker, clock),
    budget: new Budget(settings.budget, clock),
    bulkhead: new Bulkhead(settings.bulkhead),
    counts: { calls: 0, retries: 0, hedges: 0, timeouts: 0, refused: 0 },
  }));
  return {
    run: (work, given) =>
      new Promise((resolve, reject) => {
        if (typeof work !== "function")
          throw invalid(
            object,
            "the work",
            work,
            "a function, such as ({ signal }) => fetch(url, { signal })",
          );
        requireCallOptions(object, given, {});
        const timeoutMs = parseTimeout(object, "timeoutMs", given?.timeoutMs ?? settings.timeoutMs);
        new Call(sharedIn(current()), work, resolve, reject).start(timeoutMs, given?.signal);
      }),
    explain: () => {
      const { breaker, budget, bulkhead, counts } = sharedIn(current());
      const { running, queued } = bulkhead;
      return { breaker: breaker.state, running, queued, ...counts, overBudget: budget.refusals };
    },
  };
}
