/**
 * Retries a release until the backend confirms it. Otherwise the session's heartbeat would keep the
 * key alive.
 */
import { Backoff } from "../../../base/ports/backoff.ts";
import { type Clock, idle, sleep } from "../../../base/ports/clock.ts";
import type { Entropy } from "../../../base/ports/entropy.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { CommitmentLayer, Session } from "../../../contract/layer.ts";

const WAIT_MS_MAX = 1_000;
/**
 * The pauses between the undos of an unanswered request. The first covers etcd, which drops a
 * request after 7 s by default. An HTTP proxy can deliver one minutes later.
 */
const UNDO_PAUSES_MS = [10_000, 10_000, 20_000, 40_000, 80_000, 160_000, 320_000];
/**
 * Only this many of a connection's latest requests are undone more than twice. Otherwise an
 * overloaded backend would get eight more requests for each call that times out.
 */
const LONG_UNDOS_MAX = 1_000;

/** Counts the unanswered requests that a connection has begun to undo. */
class Undos {
  count = 0;
}

export interface RetryPolicy {
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Stops the retries. Abort it when the key no longer needs to be released. */
  readonly signal: AbortSignal;
  /** The longest time between two attempts, in ms. */
  readonly maxMs?: number | undefined;
}

function sessionPolicy(
  { clock, entropy }: CommitmentLayer,
  { signal, ttlMs }: Session,
): RetryPolicy {
  return { clock, entropy, signal, maxMs: ttlMs / 3 };
}

/**
 * Retries a release in the background until the backend confirms it or the lease is gone. The
 * returned promise resolves after the first attempt, or after 1 s if that is sooner. Never throws.
 */
export function retryRelease(
  layer: CommitmentLayer,
  session: Session,
  attempt: () => Promise<unknown>,
): Promise<void> {
  const first = attempt().catch(() => {
    void retryWithBackoff(sessionPolicy(layer, session), attempt).then(() => {
      if (session.signal.aborted) session.removeLater(attempt);
    });
  });
  return waitBounded(layer.clock, first);
}

/**
 * Waits for `promise`, by default for at most a second, so that an unreachable backend does not delay
 * the caller. Never rejects.
 */
export function waitBounded(
  clock: Clock,
  promise: Promise<unknown>,
  waitMs: number = WAIT_MS_MAX,
  signal?: AbortSignal,
): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) {
      promise.catch(() => {});
      return resolve();
    }
    const end = (): void => {
      cancel();
      stopListening();
      resolve();
    };
    const cancel = clock.after(waitMs, end);
    const stopListening = onAbort(signal, end);
    promise.then(end, end);
  });
}

/**
 * Leaves a wait queue after a join request whose outcome is unknown. Runs in the background. See
 * `undoLateRequest`.
 */
export function undoLateJoin(
  layer: CommitmentLayer,
  session: Session,
  attempt: () => Promise<unknown>,
): void {
  void undoLateRequest(layer, sessionPolicy(layer, session), attempt).then(() => {
    if (session.signal.aborted) session.removeLater(attempt);
  });
}

/**
 * Undoes a request that may still be in flight. Runs `attempt` now, and again after each of
 * `UNDO_PAUSES_MS`, within the limit of `LONG_UNDOS_MAX`. Each run is retried until it succeeds or
 * the policy's signal aborts. Never rejects.
 */
export async function undoLateRequest(
  layer: Pick<CommitmentLayer, "state">,
  policy: RetryPolicy,
  attempt: () => Promise<unknown>,
): Promise<void> {
  const { clock, signal } = policy;
  const undos = layer.state.of(Undos);
  const own = ++undos.count;
  const first = repeatUntilConfirmed(policy, attempt);
  for (const pauseMs of UNDO_PAUSES_MS) {
    await sleep(idle(clock), pauseMs, signal);
    if (!signal.aborted) await repeatUntilConfirmed(policy, attempt);
    if (undos.count - own >= LONG_UNDOS_MAX) break;
  }
  await first;
}

async function repeatUntilConfirmed(
  policy: RetryPolicy,
  attempt: () => Promise<unknown>,
): Promise<void> {
  if (!(await succeeds(attempt))) await retryWithBackoff(policy, attempt);
}

async function retryWithBackoff(
  policy: RetryPolicy,
  attempt: () => Promise<unknown>,
): Promise<void> {
  const backoff = new Backoff(policy, policy);
  do await backoff.pause(policy.signal);
  while (!policy.signal.aborted && !(await succeeds(attempt)));
}

async function succeeds(attempt: () => Promise<unknown>): Promise<boolean> {
  return await attempt().then(
    () => true,
    () => false,
  );
}
