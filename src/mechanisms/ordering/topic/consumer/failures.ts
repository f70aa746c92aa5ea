/** Decides what follows a failed attempt: another attempt, a stopped partition, or a dead letter. */
import { DURATION_MS_MAX, parseRetry } from "../../../../contract/retry-options.ts";
import { processName, REFUSED_MS, REFUSED_RETRY_MS } from "../../../kit/attempt-history.ts";
import type { PrimitiveObject } from "../../../kit/object.ts";
import type { Outcome } from "../../../kit/outcome.ts";
import { RETRY, type TopicDefinition } from "../definition.ts";
import type { CursorStep } from "./cursor.ts";
import { type Delivery, firstOf } from "./delivery.ts";
import type { FailedAttempt } from "./owner-steps.ts";

export type Failed = Outcome<never> & { readonly is: "failed" | "refused" };

export interface FailurePolicy extends Pick<TopicDefinition, "timeoutMs" | "onFailure"> {
  readonly attempts: number;
  readonly minMs: number;
  readonly maxMs: number;
}

export function failurePolicyOf(
  on: PrimitiveObject,
  { retry, timeoutMs, onFailure }: Pick<TopicDefinition, "retry" | "timeoutMs" | "onFailure">,
): FailurePolicy {
  return { ...parseRetry(on.object, RETRY, retry), timeoutMs, onFailure };
}

export function failedAttempt(
  on: PrimitiveObject,
  { attempt }: Delivery,
  outcome: Failed,
  durationMs: number,
): FailedAttempt {
  const stack = outcome.is === "failed" ? outcome.stack : undefined;
  return { attempt, by: processName(on), durationMs, error: outcome.error ?? "", stack };
}

/** Returns the step that records the failure of a delivery with one event. */
export function failureStep(
  on: PrimitiveObject,
  policy: FailurePolicy,
  delivery: Delivery,
  outcome: Failed,
  durationMs: number,
): CursorStep {
  const { clock, entropy } = on.layer;
  const { attempt, cursor } = delivery;
  const event = firstOf(delivery.events);
  const failed = failedAttempt(on, delivery, outcome, durationMs);
  const step = { do: "fail", at: event.position, failed } as const;
  const jitter = (1 + entropy.u32() / 2 ** 32) / 2;
  if (outcome.is === "refused") {
    const refusedForMs = cursor.failing?.position === step.at ? cursor.failing.refusedForMs : 0;
    const uncounted = { ...failed, attempt: undefined };
    if (refusedForMs < REFUSED_MS)
      return { ...step, failed: uncounted, delayMs: REFUSED_RETRY_MS * jitter };
  } else if (outcome.final !== true && attempt < policy.attempts) {
    const backoffMs =
      Math.min(policy.maxMs, policy.minMs * 2 ** Math.min(attempt - 1, 64)) * jitter;
    const { retryAtMs, retryAfterMs = backoffMs } = outcome;
    const delayMs = retryAtMs === undefined ? retryAfterMs : retryAtMs - clock.wallMs();
    return { ...step, delayMs: Math.min(Math.max(0, delayMs), DURATION_MS_MAX) };
  }
  return policy.onFailure === "dead-letter" ? { ...step, letter: event } : step;
}
