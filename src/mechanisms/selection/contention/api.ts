/**
 * The methods, options and results that lock, locks, rwlock and semaphore share. `acquire.ts`
 * implements the methods.
 */
import type { Held } from "../../kit/holds/session-hold.ts";
import type { QueueingOptions } from "../../kit/holds/sessions.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import type { Holder, QueuePosition } from "./contenders.ts";
import { describe, describeOtherLocks } from "./layout.ts";

/**
 * The methods that acquire a lock. `H` is the type of the held lock. `C` adds the primitive's own
 * options, such as `revocable` or `weight`.
 */
export interface Acquirable<H extends Held = Held, C = unknown> {
  /**
   * Tries to acquire the lock, waiting at most `waitMs` (default 0). Returns `ok: false` with the
   * holder if the lock is taken.
   * Cost: one round trip and one flush. Waiting adds watches, which the waiters of a connection
   * share. After a wait of a second or more, a hold that lasts 100 ms writes its start in the
   * background.
   */
  tryAcquire(options?: AcquireOptions & C): Promise<H | NotHeld>;
  /** Waits until the lock is acquired. Throws ABORTED if `signal` aborts first. */
  acquire(options?: LockWaitOptions & C): Promise<H>;
  /**
   * Acquires like `tryAcquire`, calls `work`, and releases. `ok: false` means that `work` has not
   * run. Once it has begun, the errors are those of `run`.
   */
  tryRun<T>(
    work: (held: H) => T | Promise<T>,
    options?: AcquireOptions & C,
  ): Promise<LockRunResult<T>>;
  /**
   * Acquires like `acquire`, calls `work`, and releases. Returns the result of `work` or rethrows
   * its error. If `work` failed because `held.signal` aborted, throws the signal's reason as an
   * indefinite error, because a part of the work may have happened. If the lock is lost before
   * `work` returns, throws an indefinite LOST, whose `value` is the result.
   */
  run<T>(work: (held: H) => T | Promise<T>, options?: LockWaitOptions & C): Promise<T>;
}

/** The options of a handle that are stored with each of its holders and waiters. */
export interface ContenderOptions {
  /** Identifies this caller in messages and in `explain`. */
  readonly label?: string | undefined;
  /** If this caller waits for longer, `explain` reports trouble. Default: 5 minutes. */
  readonly slowMs?: number | undefined;
}

export interface AcquireOptions extends QueueingOptions {
  /**
   * The locks that the caller keeps while it waits. Listing them enables deadlock detection. If
   * waiting would cause a deadlock, the call leaves the queue and throws DEADLOCK (definite). Cost,
   * if the call has to wait: one key per listed lock, and one more round trip.
   */
  readonly within?: Held | readonly Held[] | undefined;
}

/** Options of a call that waits until it holds the lock. */
export type LockWaitOptions = Omit<AcquireOptions, "waitMs">;

/**
 * The lock was not acquired. Disposal does nothing; it exists so that `await using` accepts either
 * result.
 */
export interface NotHeld {
  readonly ok: false;
  readonly reason: "held" | "timeout";
  /** One line for a log. */
  readonly why: string;
  readonly holder: string | undefined;
  readonly holderToken: number | undefined;
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * The result of `tryRun`. The reason `lost` means that the lock was lost or revoked before the work
 * could begin.
 */
export type LockRunResult<T> =
  | { readonly ok: true; readonly value: T; readonly token: FencingToken }
  | NotHeld
  | (Omit<NotHeld, "reason"> & { readonly reason: "lost" });

export function notHeld<R extends string>(
  reason: R,
  why: string,
  holder?: Holder,
): Omit<NotHeld, "reason"> & { readonly reason: R } {
  return {
    ok: false,
    reason,
    why,
    holder: holder && describe(holder.record, holder.key),
    holderToken: holder?.token,
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

/** Returns a line such as `held by billing@pod-7 (pid 12) for 41 s (token 88), 2 waiting`. */
export function whyBlocked({ holder, waiting, now }: QueuePosition): string {
  const queue = waiting > 0 ? `, ${waiting} waiting` : "";
  if (holder === undefined) return `not owned yet${queue}`;
  const { since } = holder.record;
  const age = since === undefined ? "" : ` for ${Math.max(0, Math.round((now - since) / 1_000))} s`;
  const others = describeOtherLocks(holder.record, holder.key);
  return `held by ${describe(holder.record, holder.key)}${age} (token ${holder.token})${queue}${others}`;
}
