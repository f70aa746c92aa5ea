/**
 * The timer that renews a claim while its work runs. A renewal is a small call of its own, so no
 * payload or result delays it.
 *
 * Invariant: at most one renewal is in flight.
 */
import { Backoff } from "../../../base/ports/backoff.ts";
import type { Cancel } from "../../../base/ports/clock.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { RENEW_SHARE } from "./claim.ts";

/** On a slow backend, the share of a short claim would be too little for any request. */
const TIMEOUT_MS_MIN = 1_000;
/** If the reply to a renewal is lost, even a long claim gets its next try after this time. */
const TIMEOUT_MS_MAX = 10_000;
/** The longest pause after a failed renewal, as a share of the claim. */
const RETRY_SHARE = 1 / 15;

export interface Renewable {
  /** How long a renewal lasts, in ms. It is read each time, so it may change. */
  readonly claimMs: number;
  /** Sends one renewal through `on.renewing`. Resolves with false if the backend has ended the claim. */
  renew(timeoutMs: number): Promise<boolean>;
  /** The backend has confirmed the renewal that was sent at the monotonic time `sentAt`. */
  onRenewed(sentAt: number): void;
  /** The backend has ended the claim. No renewal follows. */
  onEnded(): void;
}

export interface Renewals {
  /** Postpones the next renewal, because another call, sent at `sentAt`, has renewed the claim. */
  renewedBy(sentAt: number): void;
  stop(): void;
}

/** Returns a timeout that leaves time for another try before a claim of `claimMs` ends. */
export function attemptTimeoutMs(claimMs: number): number {
  return Math.min(TIMEOUT_MS_MAX, Math.max(TIMEOUT_MS_MIN, claimMs * RENEW_SHARE));
}

/**
 * Renews a claim whose request was sent at the monotonic time `claimedAt`. It goes on after the claim
 * counts as lost here, because the backend may still accept a renewal. Its timer does not keep the
 * process alive.
 */
export function keepRenewing(
  ports: Pick<CommitmentLayer, "clock" | "entropy">,
  claimedAt: number,
  claim: Renewable,
): Renewals {
  return new RenewalTimer(ports, claimedAt, claim);
}

class RenewalTimer implements Renewals {
  readonly #ports: Pick<CommitmentLayer, "clock" | "entropy">;
  readonly #claim: Renewable;
  #renewedAt: number;
  /** Set while renewals fail. */
  #backoff: Backoff | undefined;
  /** Undefined while a renewal is in flight. */
  #cancelTimer: Cancel | undefined;
  #isStopped = false;

  constructor(
    ports: Pick<CommitmentLayer, "clock" | "entropy">,
    claimedAt: number,
    claim: Renewable,
  ) {
    this.#ports = ports;
    this.#claim = claim;
    this.#renewedAt = claimedAt;
    this.#renewWhenDue();
  }

  renewedBy(sentAt: number): void {
    this.#renewedAt = Math.max(this.#renewedAt, sentAt);
    if (this.#cancelTimer !== undefined) this.#renewWhenDue();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  #renewWhenDue(): void {
    this.#backoff = undefined;
    const dueAt = this.#renewedAt + this.#claim.claimMs * RENEW_SHARE;
    this.#renewAfter(dueAt - this.#ports.clock.monotonicMs());
  }

  #renewAfter(ms: number): void {
    if (this.#isStopped) return;
    this.#cancelTimer?.();
    this.#cancelTimer = this.#ports.clock.after(Math.max(0, ms), () => void this.#renew(), {
      idle: true,
    });
  }

  async #renew(): Promise<void> {
    const { clock } = this.#ports;
    const { claimMs } = this.#claim;
    const sentAt = clock.monotonicMs();
    this.#cancelTimer = undefined;
    const isHeld = await this.#claim.renew(attemptTimeoutMs(claimMs)).catch(() => undefined);
    if (this.#isStopped) return;
    if (isHeld === false) {
      this.stop();
      return this.#claim.onEnded();
    }
    if (isHeld) {
      this.#renewedAt = Math.max(this.#renewedAt, sentAt);
      this.#claim.onRenewed(sentAt);
      return this.#renewWhenDue();
    }
    // At the usual interval, two failed renewals would cost the claim. Once it has run out, that
    // interval is enough, and a backend in trouble gets less load.
    const hasRunOut = clock.monotonicMs() > this.#renewedAt + claimMs;
    this.#backoff ??= new Backoff(this.#ports, { maxMs: claimMs * RETRY_SHARE });
    const pauseMs = hasRunOut ? claimMs * RENEW_SHARE : this.#backoff.nextMs();
    this.#renewAfter(sentAt + pauseMs - clock.monotonicMs());
  }
}
