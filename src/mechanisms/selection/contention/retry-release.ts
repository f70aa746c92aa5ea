/** Telling the backend of a departure until it knows: a heartbeat would keep what was let go. */
import type { CommitmentLayer, Session } from "../../../contract/layer.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import { idle, sleep } from "../../../base/ports/clock.ts";

const AWAITED_MS = 1_000;
/** Delay before the backend is told again, ms; doubles. */
const RETRY_MS = 50;
/**
 * How long a backend may still carry out a request that it gave no answer to, ms. etcd lets go of one after 5 s and two
 * election time-outs: 7 s, unless it is set up for slower elections.
 */
const UNDER_WAY_MS = 10_000;

/** What tells: its time, and until when there is something to tell. */
export interface Teller {
  readonly clock: Clock;
  /** Aborts when what is told of has ended by itself. */
  readonly signal: AbortSignal;
  /** The longest time between two attempts, ms. */
  readonly delayMsMax: number;
}

function tellerOf({ clock }: CommitmentLayer, { signal, ttlMs }: Session): Teller {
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
  const first = succeeds(attempt).then((isTold) => {
    if (!isTold) void keepTelling(tellerOf(layer, session), attempt);
  });
  return briefly(layer.clock, first);
}

/** Waits for a release, at most a second: the result of the work that was done must not wait for a backend that is away. */
export function briefly(clock: Clock, released: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const cancel = clock.after(AWAITED_MS, resolve);
    const end = (): void => {
      cancel();
      resolve();
    };
    released.then(end, end);
  });
}

/** Telling it of the departure of what may not have come yet: at once, and again when it can come no more. */
export function tellOfLate(
  layer: CommitmentLayer,
  session: Session,
  attempt: () => Promise<unknown>,
): void {
  // With the session goes whatever came of it.
  void tellLate(tellerOf(layer, session), attempt);
}

/** Resolves when it has been told both times, or there is nothing to tell any more. Never rejects. */
export async function tellLate(teller: Teller, attempt: () => Promise<unknown>): Promise<void> {
  const { clock, signal } = teller;
  const told = untilTold(teller, attempt);
  await sleep(idle(clock), UNDER_WAY_MS, signal);
  if (!signal.aborted) await untilTold(teller, attempt);
  await told;
}

async function untilTold(teller: Teller, attempt: () => Promise<unknown>): Promise<void> {
  if (!(await succeeds(attempt))) await keepTelling(teller, attempt);
}

async function keepTelling(
  { clock, signal, delayMsMax }: Teller,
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
