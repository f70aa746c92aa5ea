/**
 * The holder's side of a deadline hold. The backend ends a claim unless it is renewed, so another
 * process can take over after a crash.
 *
 * Invariants:
 * - I1 A claim counts as lost here before the backend can give it to another process, even if the
 *   backend is unreachable. Time is measured from when the last successful request was sent.
 * - I2 A lost claim stays lost.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import type { Cancel } from "../../../base/ports/clock.ts";
import type { PrimitiveObject } from "../object/object.ts";

/**
 * The default `claimMs` of workers. It leaves 17 s for a renewal, which is enough to notice a dead
 * connection and replace it.
 */
export const WORKER_CLAIM_MS = 30_000;
/** A claim is renewed after this share of `claimMs`. */
export const RENEW_SHARE: number = 1 / 3;
/** The holder may rely on a renewal for this share of `claimMs`. */
export const SAFE_SHARE = 0.9;

export class Claim {
  readonly #on: PrimitiveObject;
  readonly #claimMs: number;
  readonly #onLost: (reason: QuorateError) => void;
  #safeUntil = Infinity;
  #cancelTimer: Cancel = () => {};

  /** `sentAt` is the monotonic time at which the request for the claim was sent, in ms. */
  constructor(
    on: PrimitiveObject,
    claimMs: number,
    sentAt: number,
    onLost: (reason: QuorateError) => void,
  ) {
    this.#on = on;
    this.#claimMs = claimMs;
    this.#onLost = onLost;
    this.renewed(sentAt);
  }

  /** Checks the clock, so the result is right even just after the process was paused. */
  isHeld(): boolean {
    if (this.#on.layer.clock.monotonicMs() < this.#safeUntil) return true;
    this.lose("its claim could not be renewed in time");
    return false;
  }

  /** Records that the backend confirmed a renewal that was sent at `sentAt`. */
  renewed(sentAt: number, claimMs: number = this.#claimMs): void {
    if (!this.isHeld()) return;
    this.#safeUntil = sentAt + claimMs * SAFE_SHARE;
    this.#setTimer();
  }

  lose(what: string): void {
    if (this.#safeUntil === -Infinity) return;
    this.end();
    const remedy = "Throw to stop the work: another process may have begun it.";
    this.#onLost(fail("LOST", { object: this.#on.object, what, remedy }));
  }

  /** Gives up the claim without calling `onLost`. */
  end(): void {
    this.#cancelTimer();
    this.#safeUntil = -Infinity;
  }

  #setTimer(): void {
    const { clock } = this.#on.layer;
    const check = (): void => {
      // A timer can fire a little early.
      if (this.isHeld()) this.#setTimer();
    };
    const leftMs = Math.ceil(this.#safeUntil - clock.monotonicMs());
    this.#cancelTimer();
    this.#cancelTimer = clock.after(leftMs, check, { idle: true });
  }
}
