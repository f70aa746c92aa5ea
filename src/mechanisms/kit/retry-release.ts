/**
 * Retries a release until the backend confirms it. Otherwise the session's heartbeat would keep the
 * key alive.
 */
import { type Clock, idle, sleep } from "../../base/ports/clock.ts";
import type { CommitmentLayer, Session } from "../../contract/layer.ts";

const WAIT_MS_MAX = 1_000;
/** The delay before the first retry. It doubles after each failure. */
const RETRY_MS = 50;
/**
 * How long a backend may still apply a request that got no reply. etcd drops a request after 5 s
 * plus two election timeouts, which is 7 s by default.
 */
const IN_FLIGHT_MS_MAX = 10_000;

export interface RetryPolicy {
  readonly clock: Clock;
  /** Stops the retries. Abort it when the key no longer needs to be released. */
  readonly signal: AbortSignal;
  /** The longest time between two attempts, in ms. */
  readonly delayMsMax: number;
}

function sessionPolicy({ clock }: CommitmentLayer, { signal, ttlMs }: Session): RetryPolicy {
  return { clock, signal, delayMsMax: ttlMs / 3 };
}

/**
 * Retries a release until the backend confirms it or the session has ended. Waits only for the
 * first attempt, and for at most 1 s. Never throws.
 */
export function retryRelease(
  layer: CommitmentLayer,
  session: Session,
  attempt: () => Promise<unknown>,
): Promise<void> {
  const first = succeeds(attempt).then((isConfirmed) => {
    if (!isConfirmed) void retryWithBackoff(sessionPolicy(layer, session), attempt);
  });
  return waitBounded(layer.clock, first);
}

/**
 * Waits for `promise` for at most a second, so that an unreachable backend does not delay the
 * caller. Never rejects.
 */
export function waitBounded(clock: Clock, promise: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const cancel = clock.after(WAIT_MS_MAX, resolve);
    const end = (): void => {
      cancel();
      resolve();
    };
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
  // Retries stop when the session ends, because the backend then deletes the session's keys.
  void undoLateRequest(sessionPolicy(layer, session), attempt);
}

/**
 * Undoes a request that may still be in flight. Runs `attempt` now, and again once the backend can
 * no longer apply the request. Both runs are retried until they succeed or the policy's signal
 * aborts. Never rejects.
 */
export async function undoLateRequest(
  policy: RetryPolicy,
  attempt: () => Promise<unknown>,
): Promise<void> {
  const { clock, signal } = policy;
  const first = repeatUntilConfirmed(policy, attempt);
  await sleep(idle(clock), IN_FLIGHT_MS_MAX, signal);
  if (!signal.aborted) await repeatUntilConfirmed(policy, attempt);
  await first;
}

async function repeatUntilConfirmed(
  policy: RetryPolicy,
  attempt: () => Promise<unknown>,
): Promise<void> {
  if (!(await succeeds(attempt))) await retryWithBackoff(policy, attempt);
}

async function retryWithBackoff(
  { clock, signal, delayMsMax }: RetryPolicy,
  attempt: () => Promise<unknown>,
): Promise<void> {
  let delayMs = RETRY_MS;
  do {
    await sleep(clock, delayMs, signal);
    delayMs = Math.min(2 * delayMs, delayMsMax);
  } while (!signal.aborted && !(await succeeds(attempt)));
}

async function succeeds(attempt: () => Promise<unknown>): Promise<boolean> {
  return await attempt().then(
    () => true,
    () => false,
  );
}
