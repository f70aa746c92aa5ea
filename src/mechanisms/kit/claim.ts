/**
 * The holder's side of a deadline hold. The backend ends a claim unless it is renewed, so another
 * process can take over after a crash.
 *
 * Invariants:
 * - I1 A claim counts as lost here before the backend can give it to another process, even if the
 *   backend is unreachable. Time is measured from when the last successful request was sent.
 * - I2 A lost claim stays lost.
 */
import { fail, type QuorateError } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { liveSignal } from "./live-signal.ts";
import type { PrimitiveObject } from "./object.ts";

/**
 * The default `claimMs` of workers. It leaves 17 s for a renewal, which is enough to notice a dead
 * connection and replace it on a slow link.
 */
export const WORKER_CLAIM_MS = 30_000;
/** A claim is renewed after this share of `claimMs`. */
export const RENEW_SHARE: number = 1 / 3;
/** The holder may rely on a renewal for this share of `claimMs`. */
export const SAFE_SHARE = 0.9;
/** The minimum request timeout. On a slow backend, a short `claimMs` would fail every request. */
const REQUEST_MS_MIN = 1_000;

/** A new connection and a repeated request take about this many round trips. Short ones do not matter. */
const RECONNECT = { roundTrips: 10, fromMs: 100 };
const RENEW_SHARE_MIN = 1 / 10;

/** Returns the extra time that a renewal needs if its connection dies, where a request takes `requestMs`. */
export function reconnectMs(requestMs: number): number {
  return requestMs < RECONNECT.fromMs ? 0 : Math.ceil(RECONNECT.roundTrips * requestMs);
}

/**
 * Returns the time from one request to the next renewal. On a slow link, it leaves room to reconnect.
 * It also leaves a gap after the reply, in which an idle process can exit.
 */
export function renewalDelayMs(ttlMs: number, requestMs: number): number {
  const [usualMs, leastMs] = [
    ttlMs * RENEW_SHARE,
    Math.max(ttlMs * RENEW_SHARE_MIN, 1.5 * requestMs),
  ];
  return Math.min(usualMs, Math.max(leastMs, usualMs - reconnectMs(requestMs)));
}

/** A renewal leaves time for a retry. If a retry would be no faster, it may use the rest of its claim. */
export function renewalTimeoutMs(
  { layer }: PrimitiveObject,
  claimMs: number,
  shortClaimMs: number = claimMs,
): number {
  const isSlow = layer.keyspace.hasSlowQueue?.() === true;
  return Math.max(
    REQUEST_MS_MIN,
    isSlow ? claimMs * (1 - RENEW_SHARE) : shortClaimMs * RENEW_SHARE,
  );
}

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

/** The abort signal of a handler. It is created on first use, because short work rarely reads it. */
export class HandlerSignal {
  /** The reason of the first abort. */
  reason: QuorateError | undefined;
  readonly #check: () => void;
  #controller: AbortController | undefined;

  /** `check` runs whenever the handler reads the signal's state, and may call `abort`. */
  constructor(check: () => void) {
    this.#check = check;
  }

  get(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      liveSignal(this.#controller.signal, this.#check);
      if (this.reason !== undefined) this.#controller.abort(this.reason);
    }
    return this.#controller.signal;
  }

  abort(reason: QuorateError): void {
    this.reason ??= reason;
    this.#controller?.abort(this.reason);
  }
}
