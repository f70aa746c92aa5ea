/**
 * The session: one lease and one heartbeat for everything that a connection holds.
 *
 * Invariants: I1 time left is counted from the moment the last successful renewal was *sent*, on the monotonic clock, so
 * it never exceeds what the backend grants. I2 `signal` aborts a margin before the lease can end. In a process that was
 * paused past that point, `aborted` is true at the first look, also on a copy of the signal. I3 a lost session never comes back; the next
 * call opens another.
 * Source: Gray and Cheriton, "Leases" (SOSP 1989); Burrows, Chubby (OSDI 2006) §2.8.
 * Assumes: monotonic clocks of client and backend run at the same rate to within the margin.
 */
import type { QuorateError } from "../../../base/errors.ts";
import { fail } from "../../../base/errors.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { Session } from "../../../contract/layer.ts";
import type { Cancel, Clock } from "../../../base/ports/clock.ts";
import { liveSignal } from "../../kit/live-signal.ts";

/** Share of the time to live after which a renewal is sent, and share kept as a margin for clock rates. */
const RENEW_SHARE = 1 / 3;
const MARGIN_SHARE = 1 / 10;
/** Share after which a renewal that failed is sent again: another third later its answer would come too late. */
const AGAIN_SHARE = 1 / 30;

export interface SessionOptions {
  readonly ttlMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** A session that its owner can end. */
export interface OwnedSession extends Session {
  /** Revokes the lease, which releases what it holds; bounded in time, never throws. */
  end(): Promise<void>;
}

/** Grants a lease and keeps it. Cost: one flush to open, one round trip each third of the time to live. */
export async function openSession(
  keyspace: Keyspace,
  clock: Clock,
  options: SessionOptions,
): Promise<OwnedSession> {
  const sentAt = clock.monotonicMs();
  const granted = await keyspace.call(
    { kind: "leaseGrant", id: 0n, ttlMs: options.ttlMs },
    { signal: options.signal },
  );
  const session = new Heartbeat(keyspace, clock, granted.id, granted.ttlMs, sentAt);
  const stopObserving = keyspace.observe((state) => {
    if (state === "closed") session.stopped();
  });
  session.signal.addEventListener("abort", stopObserving, { once: true });
  return session;
}

class Heartbeat implements OwnedSession {
  readonly lease: bigint;
  readonly ttlMs: number;
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  readonly #controller = new AbortController();
  readonly signal: AbortSignal = liveSignal(this.#controller.signal, () => void this.#check());
  #isOver = false;
  #endsAt: number;
  #holds = 0;
  #cancelRenew: Cancel = () => {};
  #cancelGuard: Cancel = () => {};
  readonly #cancelTurns: Cancel | undefined;
  #renewing = false;

  constructor(keyspace: Keyspace, clock: Clock, lease: bigint, ttlMs: number, sentAt: number) {
    this.#keyspace = keyspace;
    this.#clock = clock;
    this.lease = lease;
    this.ttlMs = ttlMs;
    this.#endsAt = sentAt + ttlMs * (1 - MARGIN_SHARE);
    this.#schedule(RENEW_SHARE);
    this.#guard();
    // After a pause other timers can be in front of the guard; what was combined with the signal must know before they run.
    this.#cancelTurns = clock.eachTurn?.(() => void this.#check());
  }

  remainingMs(): number {
    if (this.#isOver) return 0;
    return Math.max(0, this.#endsAt - this.#clock.monotonicMs());
  }

  nextHold(): number {
    return this.#holds++;
  }

  gone(): void {
    this.#lose(this.#expired());
  }

  /** The backend has stopped: another process may open the store, or another store in its place. */
  stopped(): void {
    this.#lose(
      fail("LOST", {
        object: this.#object(),
        what: "the backend has stopped and cannot renew its lease",
        remedy: "Connect again. Calls on this connection say why it stopped.",
      }),
    );
  }

  async end(): Promise<void> {
    const held = !this.#isOver;
    this.#lose(
      fail("SHUTDOWN", {
        object: this.#object(),
        what: "was ended with its connection",
        remedy: "Connect again to hold things.",
      }),
    );
    if (!held) return;
    // Whether or not the revoke arrives, the lease ends by itself.
    await this.#keyspace
      .call({ kind: "leaseRevoke", id: this.lease }, { timeoutMs: 1_000 })
      .catch(() => {});
  }

  #schedule(share: number): void {
    this.#cancelRenew = this.#clock.after(this.ttlMs * share, () => void this.#renew(), {
      idle: true,
    });
  }

  /** Fires when the time is over, or late if the process was stopped: either way nothing may be held any more. */
  #guard(): void {
    this.#cancelGuard = this.#clock.after(
      this.#endsAt - this.#clock.monotonicMs(),
      () => {
        if (!this.#check()) this.#guard();
      },
      { idle: true },
    );
  }

  /** Ends the session if its time is over. */
  #check(): boolean {
    if (this.#isOver) return true;
    const overMs = this.#clock.monotonicMs() - this.#endsAt;
    if (overMs < 0) return false;
    this.#lose(this.#lost(overMs + this.ttlMs * (1 - MARGIN_SHARE)));
    return true;
  }

  async #renew(): Promise<void> {
    if (this.#check() || this.#renewing) return;
    this.#renewing = true;
    const sentAt = this.#clock.monotonicMs();
    let share = AGAIN_SHARE;
    try {
      const timeoutMs = Math.max(1, this.ttlMs * RENEW_SHARE);
      const renewed = await this.#keyspace.call(
        { kind: "leaseKeepAlive", id: this.lease },
        { timeoutMs },
      );
      if (this.#check()) return;
      share = RENEW_SHARE;
      if (renewed.ttlMs > 0) this.#endsAt = sentAt + this.ttlMs * (1 - MARGIN_SHARE);
      else this.#lose(this.#expired());
    } catch {
      // Not renewed: the next attempt comes soon, or the guard ends the session in time.
    } finally {
      this.#renewing = false;
      if (!this.#isOver) this.#schedule(share);
    }
  }

  /** What kept the renewals from the backend, where that is known; else this process may have been too slow itself. */
  #lost(stoppedMs: number): QuorateError {
    const trouble = this.#keyspace.trouble?.();
    const what = `renewal stopped for ${seconds(stoppedMs)}, the lease was ${seconds(this.ttlMs)}`;
    const remedy = `Move long work off the event loop, check the connection, or raise sessionTtlMs (${this.ttlMs}).`;
    const said =
      trouble === undefined
        ? { what, remedy }
        : { what: `${what}; ${trouble.object} ${trouble.failure.what}`, remedy: trouble.help };
    return fail("LOST", { object: this.#object(), ...said }, trouble);
  }

  #expired(): QuorateError {
    return fail("EXPIRED", {
      object: this.#object(),
      what: "the backend no longer has its lease: it expired or was revoked",
      remedy: "Acquire again; what was guarded by the token is refused.",
    });
  }

  #lose(reason: QuorateError): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#cancelRenew();
    this.#cancelGuard();
    this.#cancelTurns?.();
    this.#controller.abort(reason);
  }

  #object(): string {
    return `session ${this.lease.toString(16)}`;
  }
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
