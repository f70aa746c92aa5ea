/**
 * A session keeps all of a connection's holds alive with one lease and one heartbeat.
 *
 * Invariants:
 * - I1 The remaining time counts from when the last successful renewal was *sent*, on the monotonic
 *   clock. It therefore never exceeds the time that the backend granted.
 * - I2 `signal` aborts a safety margin before the lease can expire. If the process was paused past
 *   that point, `aborted` is true on the first read, even through a saved reference to the signal.
 * - I3 A lost session never recovers. The next call opens a new session.
 * - I4 A session ends when the store has lost writes that its client had seen. Its keys may be
 *   missing, and keys that it has released may be back.
 * - I5 A lost session revokes its lease once no work runs under it. After an outage, the backend
 *   restarts each lease's TTL. Without the revocation, waiters would wait for that TTL.
 *
 * Assumes: the drift between the client's and the backend's monotonic clocks is smaller than the
 * margin.
 *
 * Source: Gray and Cheriton, "Leases" (SOSP 1989); Burrows, Chubby (OSDI 2006) §2.8.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { epochOf } from "../../../contract/epoch.ts";
import { isStoreGone } from "../../../contract/gone.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { Session } from "../../../contract/layer.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { type Cancel, type Clock, idle, sleep } from "../../../base/ports/clock.ts";
import type { Entropy } from "../../../base/ports/entropy.ts";
import { RENEW_SHARE } from "../../kit/holds/claim.ts";
import { liveSignal } from "../../kit/holds/live-signal.ts";
import { keepRenewing, type Renewals } from "../../kit/holds/renewals.ts";
import { isTransient } from "../../kit/object/transient.ts";

/** The safety margin for clock drift, as a fraction of the TTL. */
const MARGIN_SHARE = 1 / 10;

export interface SessionOptions {
  readonly ttlMs: number;
  readonly entropy: Entropy;
}

/** A session that its owner can end. */
export interface OwnedSession extends Session {
  /**
   * Revokes the lease, which releases everything that the session holds. Takes bounded time and
   * never throws.
   */
  end(): Promise<void>;
}

/** Obtains a lease and keeps renewing it. Cost: one flush to open, then three round trips per TTL. */
export async function openSession(
  keyspace: Keyspace,
  clock: Clock,
  options: SessionOptions,
): Promise<OwnedSession> {
  const sentAt = clock.monotonicMs();
  const granted = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: options.ttlMs });
  const session = new Heartbeat(
    keyspace,
    clock,
    options.entropy,
    granted.id,
    granted.ttlMs,
    sentAt,
  );
  const epoch = epochOf({ keyspace });
  const stopObserving = keyspace.observe((state) => {
    if (state === "closed") session.onBackendStopped();
    else if (epochOf({ keyspace }) !== epoch) session.onWritesLost();
  });
  session.signal.addEventListener("abort", stopObserving, { once: true });
  return session;
}

class Heartbeat implements OwnedSession {
  readonly lease: bigint;
  readonly ttlMs: number;
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #renewals: Renewals;
  readonly #controller = new AbortController();
  readonly signal: AbortSignal = liveSignal(this.#controller.signal, () => void this.#check());
  #hasEnded = false;
  /** When the newest confirmed request was sent. */
  #confirmedAt: number;
  #holds = 0;
  #cancelExpiryTimer: Cancel = () => {};
  readonly #cancelTurns: Cancel | undefined;
  #retained = 0;
  /** The unconfirmed removals. Defined only while a lost session's lease may still exist. */
  #removals: Set<() => Promise<unknown>> | undefined;
  /** Wakes `#cleanUp` when a removal is added or the last work ends. */
  #cleanUpPause: AbortController | undefined;

  constructor(
    keyspace: Keyspace,
    clock: Clock,
    entropy: Entropy,
    lease: bigint,
    ttlMs: number,
    sentAt: number,
  ) {
    this.#keyspace = keyspace;
    this.#clock = clock;
    this.#entropy = entropy;
    this.lease = lease;
    this.ttlMs = ttlMs;
    this.#confirmedAt = sentAt;
    this.#renewals = keepRenewing({ clock, entropy }, sentAt, {
      claimMs: ttlMs,
      renew: (timeoutMs) => this.#renew(timeoutMs),
      onRenewed: (renewedAt) => void (this.#confirmedAt = renewedAt),
      onEnded: () => this.markExpired(),
    });
    this.#startExpiryTimer();
    // After a process pause, other timers may fire before the expiry timer. So check the deadline
    // on every event-loop turn. Signals derived from the session's signal then abort before those
    // timers run.
    this.#cancelTurns = clock.eachTurn?.(() => void this.#check());
  }

  get #endsAt(): number {
    return this.#confirmedAt + this.ttlMs * (1 - MARGIN_SHARE);
  }

  remainingMs(): number {
    if (this.#hasEnded) return 0;
    return Math.max(0, this.#endsAt - this.#clock.monotonicMs());
  }

  nextHold(): number {
    return this.#holds++;
  }

  markExpired(): void {
    this.#lose(this.#expiredError());
  }

  retain(): () => void {
    this.#retained++;
    let isRetained = true;
    return () => {
      if (isRetained && --this.#retained === 0) this.#cleanUpPause?.abort();
      isRetained = false;
    };
  }

  removeLater(attempt: () => Promise<unknown>): void {
    this.#removals?.add(attempt);
    this.#cleanUpPause?.abort();
  }

  onWritesLost(): void {
    const what = "the store has gone back to an earlier state, in a failover or a restore";
    const remedy = "Acquire again to get a new fencing token.";
    this.#giveUp(fail("LOST", { object: this.#object(), what, remedy }));
  }

  /**
   * Ends the session with LOST because the backend has stopped. Another process may now reopen or
   * replace the store.
   */
  onBackendStopped(): void {
    this.#lose(
      fail("LOST", {
        object: this.#object(),
        what: "the backend has stopped and cannot renew its lease",
        remedy: "Connect again. Calls on this connection say why it stopped.",
      }),
    );
  }

  async end(): Promise<void> {
    const held = !this.#hasEnded || this.#removals !== undefined;
    this.#removals = undefined;
    this.#lose(
      fail("SHUTDOWN", {
        object: this.#object(),
        what: "was ended with its connection",
        remedy: "Connect again to open a new session.",
      }),
    );
    if (!held) return;
    const timeoutMs = this.#keyspace.status().closeTimeoutMs ?? 1_000;
    // Errors are ignored, because the lease expires even if the revocation never arrives.
    await this.#keyspace
      .call({ kind: "leaseRevoke", id: this.lease }, { timeoutMs })
      .catch(() => {});
  }

  /**
   * Starts the timer that ends the session at its deadline. If a renewal has moved the deadline,
   * the timer restarts.
   */
  #startExpiryTimer(): void {
    this.#cancelExpiryTimer = this.#clock.after(
      this.#endsAt - this.#clock.monotonicMs(),
      () => {
        if (!this.#check()) this.#startExpiryTimer();
      },
      { idle: true },
    );
  }

  /** Ends the session if its deadline has passed. Returns true if the session has ended. */
  #check(): boolean {
    if (this.#hasEnded) return true;
    const overMs = this.#clock.monotonicMs() - this.#endsAt;
    if (overMs < 0) return false;
    this.#giveUp(this.#lostError(overMs + this.ttlMs * (1 - MARGIN_SHARE)));
    return true;
  }

  /** Returns false if the lease is gone. If no renewal succeeds, the expiry timer ends the session. */
  async #renew(timeoutMs: number): Promise<boolean> {
    if (this.#check()) return false;
    const request = { kind: "leaseKeepAlive", id: this.lease } as const;
    try {
      const options = { signal: this.#controller.signal, timeoutMs, priority: "renew" } as const;
      const { ttlMs } = await this.#keyspace.call(request, options);
      return !this.#check() && ttlMs > 0;
    } catch (error) {
      if (isStoreGone(error)) this.#lose(this.#goneError(error));
      throw error;
    }
  }

  /**
   * Returns the LOST error. It includes the connection error if one is known. Otherwise it suggests
   * that the event loop was blocked.
   */
  #lostError(stoppedMs: number): QuorateError {
    const cause = this.#keyspace.status().error;
    const what = `renewal stopped for ${formatSeconds(stoppedMs)}, the lease was ${formatSeconds(this.ttlMs)}`;
    const remedy = `Move long work off the event loop, check for a slow or full link, or raise sessionTtlMs (${this.ttlMs}).`;
    const description =
      cause === undefined
        ? { what, remedy }
        : { what: `${what}; ${cause.object} ${cause.failure.what}`, remedy: cause.help };
    return fail("LOST", { object: this.#object(), ...description }, cause);
  }

  #goneError(cause: QuorateError): QuorateError {
    const what = `cannot be renewed: ${cause.object} ${cause.failure.what}`;
    return fail("LOST", { object: this.#object(), what, remedy: cause.help }, cause);
  }

  #expiredError(): QuorateError {
    return fail("EXPIRED", {
      object: this.#object(),
      what: "the backend no longer has its lease: it expired or was revoked",
      remedy: "Acquire again to get a new fencing token.",
    });
  }

  /** Ends a session whose lease the backend may still have. */
  #giveUp(reason: QuorateError): void {
    if (this.#hasEnded) return;
    const removals = (this.#removals = new Set());
    this.#lose(reason);
    void this.#cleanUp(removals);
  }

  async #cleanUp(removals: Set<() => Promise<unknown>>): Promise<void> {
    const clock = idle(this.#clock);
    const backoff = new Backoff({ clock, entropy: this.#entropy });
    const id = this.lease;
    const options = { timeoutMs: Math.max(1, this.ttlMs * RENEW_SHARE) };
    for (;;) {
      // With nothing to remove yet, it only checks once in each TTL whether the lease is gone.
      if (this.#retained > 0 && removals.size === 0)
        await sleep(clock, this.ttlMs, (this.#cleanUpPause = new AbortController()).signal);
      else await backoff.pause();
      if (this.#removals === undefined) break;
      try {
        if (this.#retained === 0) {
          await this.#keyspace.call({ kind: "leaseRevoke", id }, options);
          break;
        }
        if ((await this.#keyspace.call({ kind: "leaseTimeToLive", id }, options)).ttlMs < 0) break;
        await Promise.allSettled(
          [...removals].map((each) => each().then(() => removals.delete(each))),
        );
      } catch (error) {
        if (!isTransient(error)) break;
      }
    }
    this.#removals = undefined;
  }

  #lose(reason: QuorateError): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#renewals.stop();
    this.#cancelExpiryTimer();
    this.#cancelTurns?.();
    this.#controller.abort(reason);
  }

  #object(): string {
    return `session ${this.lease.toString(16)}`;
  }
}

function formatSeconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
