/**
 * Renews a claim while work runs. A claim expires unless it is renewed, so another process can take
 * over after a crash.
 *
 * Invariants:
 * - I1 The work's signal aborts before another process can take the claim, even if the backend is
 *   unreachable.
 * - I2 Work never starts under a claim that may have expired.
 * - I3 Closing the connection aborts the signal. The claim is still renewed until the work ends.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { liveSignal } from "./live-signal.ts";
import type { PrimitiveObject } from "./object.ts";

/**
 * A claim is renewed every `EXTEND_SHARE * claimMs`. The work may rely on each renewal for
 * `SAFE_SHARE * claimMs`.
 */
const EXTEND_SHARE = 1 / 3;
const SAFE_SHARE = 0.9;

export interface Claim {
  /** How long the claim lasts after each extension, in ms. */
  readonly claimMs: number;
  /** The monotonic time at which the request for the claim was sent, in ms. */
  readonly takenAt: number;
  /** Extends the claim. Returns false if another process has taken it over. */
  readonly extend: () => Promise<boolean>;
}

/**
 * Runs `work` while renewing the claim. The work's signal is created on first use, and aborts with
 * LOST if the claim is lost. Returns undefined if the claim was lost before the work could start.
 */
export async function whileClaimed<T>(
  on: PrimitiveObject,
  { claimMs, takenAt, extend }: Claim,
  work: (signal: () => AbortSignal) => Promise<T>,
): Promise<T | undefined> {
  const { clock, closing } = on.layer;
  let controller: AbortController | undefined;
  let reason: unknown;
  const abort = (why: unknown): void => {
    reason ??= why;
    controller?.abort(reason);
  };
  const signal = (): AbortSignal => {
    if (controller === undefined) {
      controller = new AbortController();
      liveSignal(controller.signal, isLost);
      if (reason !== undefined) controller.abort(reason);
    }
    return controller.signal;
  };
  let safeUntil = takenAt + claimMs * SAFE_SHARE;
  let isExtending = false;
  let cancel: Cancel = () => {};
  const lose = (what: string): void => {
    cancel();
    safeUntil = -Infinity;
    const remedy = "Stop the work: another process may have begun it.";
    abort(fail("LOST", { object: on.object, what, remedy }));
  };
  const isLost = (): boolean => {
    if (safeUntil > clock.monotonicMs()) return false;
    if (safeUntil !== -Infinity) lose("its claim could not be extended in time");
    return true;
  };
  const renew = async (): Promise<void> => {
    isExtending = true;
    const sentAt = clock.monotonicMs();
    try {
      if (!(await extend())) lose("its claim was taken over");
      else if (safeUntil !== -Infinity) safeUntil = sentAt + claimMs * SAFE_SHARE;
    } catch (error) {
      // After a retryable error, the timer tries again until the deadline. After any other error,
      // the claim counts as lost.
      if (!QuorateError.is(error) || error.retry === "never") lose("its claim cannot be extended");
    } finally {
      isExtending = false;
    }
  };
  const onTimer = (): void => {
    if (isLost()) return;
    if (!isExtending) void renew();
    const leftMs = safeUntil - clock.monotonicMs();
    cancel = clock.after(Math.min(leftMs, claimMs * EXTEND_SHARE), onTimer);
  };
  // If the claim's reply arrived late, the claim may have expired already. Renew it before
  // starting.
  if (safeUntil <= clock.monotonicMs()) {
    safeUntil = Infinity;
    await renew();
    if (isLost() || safeUntil === Infinity) return undefined;
  }
  cancel = clock.after(claimMs * EXTEND_SHARE, onTimer);
  const stopClosing = onAbort(closing, () => abort(closing.reason));
  try {
    return await work(signal);
  } finally {
    cancel();
    stopClosing();
  }
}
