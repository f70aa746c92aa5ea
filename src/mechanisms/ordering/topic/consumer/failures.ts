/** Decides what follows a failed attempt: another attempt, a stopped partition, or a dead letter. */
import { DURATION_MS_MAX, parseRetry } from "../../../../contract/retry-options.ts";
import {
  type Failure,
  processName,
  REFUSED_MS,
  REFUSED_RETRY_MS,
} from "../../../kit/worker/attempt-history.ts";
import type { PrimitiveObject } from "../../../kit/object/object.ts";
import type { Outcome } from "../../../kit/worker/outcome.ts";
import type { SnoozeRequest } from "../../../kit/worker/snooze.ts";
import { RETRY, type TopicDefinition } from "../definition.ts";
import type { CursorStep } from "./cursor.ts";
import { type Delivery, firstOf } from "./delivery.ts";
import type { FailedAttempt } from "./owner-steps.ts";

export type Failed = Outcome<never> & { readonly is: "failed" | "refused" };

export interface FailurePolicy extends Pick<TopicDefinition, "timeoutMs" | "onFailure"> {
  readonly attempts: number;
  readonly minMs: number;
  readonly maxMs: number;
  readonly schemaWaitMs: number;
  /** True if an event that stops its partition is still retried. */
  readonly mustFinish: boolean;
}

export function failurePolicyOf(
  on: PrimitiveObject,
  definition: Pick<TopicDefinition, "retry" | "timeoutMs" | "onFailure" | "schemaWaitMs">,
): FailurePolicy {
  const { retry, timeoutMs, onFailure, schemaWaitMs = REFUSED_MS } = definition;
  const mustFinish = retry?.attempts === undefined && onFailure !== "dead-letter";
  return { ...parseRetry(on.object, RETRY, retry), timeoutMs, onFailure, schemaWaitMs, mustFinish };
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
): CursorStep & { readonly do: "fail" } {
  const { attempt, cursor } = delivery;
  const event = firstOf(delivery.events);
  const failed = failedAttempt(on, delivery, outcome, durationMs);
  const step = {
    do: "fail",
    at: event.position,
    failed,
    isRefused: outcome.is === "refused",
  } as const;
  const jitter = (1 + on.layer.entropy.u32() / 2 ** 32) / 2;
  if (outcome.is === "refused") {
    const refusedAt = cursor.failing?.position === step.at ? cursor.failing.refusedAt : Infinity;
    const refusedForMs = Math.max(0, on.layer.clock.monotonicMs() - refusedAt);
    const hasWaited = event.timeMs < (cursor.refusalFailedAt ?? -Infinity) + policy.schemaWaitMs;
    const delayMs = Math.min(REFUSED_RETRY_MS * jitter, policy.schemaWaitMs - refusedForMs);
    if (delayMs > 0 && !hasWaited)
      return { ...step, failed: { ...failed, attempt: undefined }, delayMs };
  } else if (outcome.final !== true && (attempt < policy.attempts || policy.mustFinish)) {
    const backoffMs =
      Math.min(policy.maxMs, policy.minMs * 2 ** Math.min(attempt - 1, 64)) * jitter;
    const isStuck = attempt >= policy.attempts || undefined;
    return { ...step, delayMs: chosenPauseMs(on, outcome) ?? backoffMs, isStuck };
  }
  return policy.onFailure === "dead-letter" ? { ...step, letter: event } : step;
}

/** Returns the step that pauses a partition at the event `at`, if a snooze or a failed batch has asked for that. */
export function pauseStep(
  on: PrimitiveObject,
  delivery: Delivery,
  outcome: Outcome<never>,
  at: number,
): CursorStep | undefined {
  if (outcome.is === "snoozed") {
    const failed = { by: processName(on), durationMs: 0, error: outcome.snooze.reason ?? "" };
    return { do: "fail", at, failed, delayMs: snoozeMs(on, outcome.snooze), isSnoozed: true };
  }
  if (outcome.is !== "failed") return undefined;
  const delayMs = chosenPauseMs(on, outcome);
  const failed = { ...failedAttempt(on, delivery, outcome, 0), attempt: undefined };
  return delayMs === undefined ? undefined : { do: "fail", at, failed, delayMs };
}

export function snoozeMs(on: PrimitiveObject, { atMs, delayMs }: SnoozeRequest): number {
  return chosenPauseMs(on, { retryAtMs: atMs }) ?? delayMs;
}

/** Returns the pause of a `JobError`, if it has one. */
function chosenPauseMs(
  on: PrimitiveObject,
  { retryAtMs, retryAfterMs }: Failure,
): number | undefined {
  if (retryAtMs === undefined) return retryAfterMs;
  return Math.min(Math.max(0, retryAtMs - on.layer.clock.wallMs()), DURATION_MS_MAX);
}
