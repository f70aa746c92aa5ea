/**
 * Lets a call that waits outlast an outage or a full store. Its caller has agreed to wait, so only
 * `waitMs`, `timeoutMs`, `signal` or closing the connection ends it.
 *
 * Invariant: after an attempt with an unknown outcome, every error of the retries is indefinite.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { sleep } from "../../../base/ports/clock.ts";
import type { CallTime } from "./call-time.ts";
import type { PrimitiveObject } from "./object.ts";
import { isTransient } from "./transient.ts";

type Waiter = Pick<PrimitiveObject, "layer" | "object">;

/** Reports whether the cause of `error` can end by itself. A full store drains itself. */
export function isTemporary(error: unknown): error is QuorateError {
  return isTransient(error) || QuorateError.is(error, "QUOTA");
}

/** Like `isTemporary`, for a member that has joined. It also waits while its login is refused. */
export function isTemporaryForMember(error: unknown): boolean {
  return isTemporary(error) || QuorateError.is(error, "UNAUTHENTICATED");
}

/**
 * Calls `attempt` until it succeeds, with a backoff after each temporary error. `attempt` must be
 * safe to repeat. Throws the last error when `waitMs` elapses, and TIMEOUT when `timeoutMs` does.
 */
export async function retryWhileWaiting<T>(
  on: Waiter,
  time: CallTime,
  signal: AbortSignal | undefined,
  attempt: () => Promise<T>,
): Promise<T> {
  const { layer } = on;
  let backoff: Backoff | undefined;
  const isStopped = (): boolean => signal?.aborted === true || layer.closing.aborted;
  let isInDoubt = false;
  try {
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (!isTemporary(error) || isStopped() || time.waitMs <= 0) throw error;
        isInDoubt ||= error.outcome === "indefinite";
        backoff ??= new Backoff(layer);
        const stopping = layer.anySignal([signal, layer.closing]);
        await sleep(layer.clock, Math.min(backoff.nextMs(), time.waitMs), stopping.signal);
        stopping.stop();
        if (isStopped()) throw interruptionError(on, signal);
        if (time.hasTimedOut)
          throw time.timeoutError(on.object, error.failure.what, layer.keyspace, error);
        if (time.waitMs <= 0) throw error;
      }
    }
  } catch (error) {
    throw isInDoubt ? asIndefinite(error) : error;
  }
}

/** Returns an indefinite copy of a definite `QuorateError`, and any other value unchanged. */
export function asIndefinite(error: unknown): unknown {
  if (!QuorateError.is(error) || error.outcome === "indefinite") return error;
  return new QuorateError({ ...error.failure, outcome: "indefinite" }, error.cause);
}

/**
 * Returns the error for an interrupted wait: CLOSED if the connection was closed, otherwise ABORTED
 * (definite).
 */
export function interruptionError(on: Waiter, signal: AbortSignal | undefined): unknown {
  if (on.layer.closing.aborted) return on.layer.closing.reason;
  const what = "was aborted while it waited";
  const given = { object: on.object, what, remedy: "Nothing is held." } as const;
  return fail("ABORTED", { ...given, outcome: "definite" }, signal?.reason);
}
