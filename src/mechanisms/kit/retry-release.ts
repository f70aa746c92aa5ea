/** Telling the backend of a departure until it knows: a heartbeat would keep what was let go. */
import { type Clock, idle, sleep } from "../../base/ports/clock.ts";
import type { CommitmentLayer, Session } from "../../contract/layer.ts";

const WAIT_MS_MAX = 1_000;
/** Delay before the backend is told again, ms; doubles. */
const RETRY_MS = 50;
/**
 * How long a backend may still carry out a request that it gave no answer to, ms. etcd lets go of one after 5 s and two
 * election time-outs: 7 s, unless it is set up for slower elections.
 */
const IN_FLIGHT_MS_MAX = 10_000;

/** What tells: its time, and until when there is something to tell. */
export interface RetryPolicy {
  readonly clock: Clock;
  /** Aborts when what is told of has ended by itself. */
  readonly signal: AbortSignal;
  /** The longest time between two attempts, ms. */
  readonly delayMsMax: number;
}

function sessionPolicy({ clock }: CommitmentLayer, { signal, ttlMs }: Session): RetryPolicy {
  return { clock, signal, delayMsMax: ttlMs / 3 };
}

/**
 * Retries a release until the backend confirms it or the session has ended. Resolves after the first attempt, or after a second if that
 * takes longer. Never throws.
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

/** Waits for a release, at most a second: the result of the work that was done must not wait for a backend that is away. */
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

/** Telling it of the departure of what may not have come yet: at once, and again when it can come no more. */
export function undoLateJoin(
  layer: CommitmentLayer,
  session: Session,
  attempt: () => Promise<unknown>,
): void {
  // With the session goes whatever came of it.
  void undoLateRequest(sessionPolicy(layer, session), attempt);
}

/** Resolves when it has been told both times, or there is nothing to tell any more. Never rejects. */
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
