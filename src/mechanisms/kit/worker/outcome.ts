/** The outcomes of a handler. */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { Failure } from "./attempt-history.ts";
import { errorText, shortStack } from "../values/error-text.ts";
import type { SnoozeRequest } from "./snooze.ts";
import { parseWhen, type When } from "../values/when.ts";

/** `D` is the data that a successful attempt stores. */
export type Outcome<D> =
  | { readonly is: "done"; readonly data?: D | undefined }
  | ({ readonly is: "failed" } & Failure)
  /** The handler asks to run again later. The attempt does not count. */
  | { readonly is: "snoozed"; readonly snooze: SnoozeRequest }
  /** The worker cannot read the work, so the handler never began. Another worker may read it. */
  | { readonly is: "refused"; readonly error: string }
  /** The handler stopped because its claim was lost. */
  | { readonly is: "lost" }
  /** The handler never began, or stopped for a shutdown. The attempt does not count. */
  | { readonly is: "release"; readonly isUnstarted?: true | undefined };

export const UNSTARTED: Outcome<never> = { is: "release", isUnstarted: true };

/**
 * Identifies a `JobError`. `instanceof` fails across the ESM and CommonJS builds, which each have
 * their own class. `name` is unreliable too, because a subclass may change it.
 */
const BRAND = Symbol.for("quorate.job-error");

/** An error that a handler can throw to override the retry policy. */
export class JobError extends Error {
  override readonly name = "JobError";
  /** When to start the next attempt, if any is left. `false` fails the work for good. */
  readonly retry: false | When;

  constructor(message: string, options: Pick<JobError, "retry"> & { readonly cause?: unknown }) {
    super(message, options);
    const retry = options?.retry;
    if (retry !== false) {
      requireKnownOptions("JobError, retry", retry, { at: true, delayMs: true });
      if (retry.at !== undefined) parseWhen("JobError, retry", retry);
    }
    this.retry = retry;
    Object.defineProperty(this, BRAND, { value: true });
  }
}

/** Returns a final error for a result that cannot be stored. A retry would repeat the effects. */
export function unstorableResult(problem: string): JobError {
  const what = `the handler succeeded, but its result cannot be stored: ${problem}`;
  return Object.assign(new JobError(what, { retry: false }), { hasSucceeded: true });
}

/** Converts any thrown value. Never throws. */
export function failureOf(thrown: unknown): Outcome<never> & { readonly is: "failed" } {
  const failure = { is: "failed", error: errorText(thrown), stack: shortStack(thrown) } as const;
  try {
    if (!(BRAND in Object(thrown))) return failure;
    const { retry, hasSucceeded } = thrown as Partial<JobError> & Failure;
    if (retry === false) return { ...failure, final: true, hasSucceeded };
    // A delay often comes from a response header. If it is invalid, this throws, and the policy applies.
    const { atMs, delayMs } = parseWhen("JobError, retry", retry ?? {});
    if (atMs !== undefined) return { ...failure, retryAtMs: atMs };
    return retry?.delayMs === undefined ? failure : { ...failure, retryAfterMs: delayMs };
  } catch {
    return failure;
  }
}

/** Reports whether a handler threw because its signal aborted with `reason`. Never throws. */
export function isAbortBy(reason: unknown, thrown: unknown): boolean {
  try {
    const { name, cause } = (thrown ?? {}) as Partial<Error>;
    return thrown === reason || cause === reason || name === "AbortError";
  } catch {
    return false;
  }
}
