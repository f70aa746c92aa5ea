/**
 * Keeps a claim while work runs: a claim has a deadline, so that another process can take over from one that died.
 *
 * Invariants:
 * I1 the signal of the work aborts before another process can have the claim, also if the backend is silent.
 * I2 work does not begin under a claim whose time may be over.
 * I3 closing the connection aborts the signal. The claim is kept until the work has ended.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { liveSignal } from "./live-signal.ts";
import type { PrimitiveObject } from "./object.ts";

/** Share of its time after which a claim is extended, and share in which the work may still rely on it. */
const EXTEND_SHARE = 1 / 3;
const SAFE_SHARE = 0.9;

export interface Claim {
  /** How long it lasts after each extension, ms. */
  readonly claimMs: number;
  /** When the request that took it was sent, ms of the monotonic clock. */
  readonly takenAt: number;
  /** Extends it; false if another process has it now. */
  readonly extend: () => Promise<boolean>;
}

/**
 * Does `work` under a claim. Its signal aborts with LOST when the claim is lost, and is made only when it is asked for. Returns
 * undefined if the claim was lost before the work could begin.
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
      // It is tried again until the deadline; other errors cannot be helped by that.
      if (!QuorateError.is(error) || error.retry === "never") lose("its claim cannot be extended");
    } finally {
      isExtending = false;
    }
  };
  const attend = (): void => {
    if (isLost()) return;
    if (!isExtending) void renew();
    const leftMs = safeUntil - clock.monotonicMs();
    cancel = clock.after(Math.min(leftMs, claimMs * EXTEND_SHARE), attend);
  };
  // The reply that gave the claim may have come late.
  if (safeUntil <= clock.monotonicMs()) {
    safeUntil = Infinity;
    await renew();
    if (isLost() || safeUntil === Infinity) return undefined;
  }
  cancel = clock.after(claimMs * EXTEND_SHARE, attend);
  const stopClosing = onAbort(closing, () => abort(closing.reason));
  try {
    return await work(signal);
  } finally {
    cancel();
    stopClosing();
  }
}
