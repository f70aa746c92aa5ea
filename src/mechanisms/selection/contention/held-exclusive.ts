/** Extends `Held` with hand-over and revocation, for locks and elections. */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions, ProcedureResult } from "../../../contract/keyspace.ts";
import { CallTime } from "../../kit/call-time.ts";
import { follow } from "../../kit/follow.ts";
import { runProcedure } from "../../kit/object.ts";
import { retryRelease } from "../../kit/retry-release.ts";
import { Held } from "../../kit/session-hold.ts";
import { cancelHandOver, handOver, type HandOverResult } from "./grant-procedures.ts";
import { decodeRecord } from "./layout.ts";
import { type LockObject, refuseIfShared } from "./lock-object.ts";
import type { Acquired } from "./ticket.ts";
import { type Trigger, waitForEvent } from "./wake-up.ts";

export interface HandOverOptions extends CallOptions {
  /** A waiter's key, `service@host` or label. Default: the next waiter. */
  readonly to?: string | undefined;
  /** How long to wait for a matching waiter to join, in ms. Default: 0. */
  readonly waitMs?: number | undefined;
}

export type HandedOver =
  | {
      readonly ok: true;
      /** The new holder. */
      readonly to: string;
    }
  | { readonly ok: false; readonly reason: "nobody"; readonly why: string };

/** An exclusively held lock, which can be handed over to a waiter. */
export class HeldExclusive extends Held {
  readonly #on: LockObject;
  #handOversSent = 0;
  #handOversInDoubt = 0;

  constructor(on: LockObject, acquired: Acquired) {
    super(acquired);
    this.#on = on;
    if (acquired.claim.revocable === true) void this.#watchForRevoke();
  }

  /**
   * Passes the lock to a waiter in one atomic step, then aborts `signal` with CANCELLED.
   *
   * `remainingMs` returns 0 while the request is in flight. After an indefinite error, a background
   * request tries to cancel the hand-over, and `remainingMs` stays 0 until that succeeds. If the
   * hand-over has already happened, the caller no longer holds the lock.
   *
   * Throws like `assertHeld` if the hold has ended. Throws INVALID if the lock uses `etcdName`, or
   * if a `q.locks` call is in the queue.
   *
   * Cost: one round trip and one flush. Until the queue is empty, each later release writes one
   * extra key.
   */
  async handover(options: HandOverOptions = {}): Promise<HandedOver> {
    const { to, signal } = options;
    const { layer, prefix, object } = this.#on;
    refuseIfShared(this.#on, "handover");
    requireCallOptions(object, options, { to: true, waitMs: true });
    const time = new CallTime(layer.clock, options, 0);
    const backoff = new Backoff(layer);
    const newWaiter: Trigger = { key: prefix, isPrefix: true, without: "delete" };
    for (;;) {
      this.assertHeld();
      const { result, revision } = await this.#sendHandOver(to, {
        signal,
        timeoutMs: time.requestTimeoutMs,
      });
      if (result.state === "done") {
        await this.end(`was handed over to ${result.to}`);
        return { ok: true, to: result.to };
      }
      if (result.state === "absent") throw this.#lostError();
      this.#markNotApplied();
      if (time.waitMs <= 0) {
        const why = to === undefined ? "nobody waits for it" : `${to} does not wait for it`;
        if (time.hasTimedOut) throw time.timeoutError(object, why, layer.keyspace);
        return { ok: false, reason: "nobody", why: `${object}: ${why}` };
      }
      const signals = [this.ending, this.session.signal, signal];
      await waitForEvent(layer, [newWaiter], revision, time, signals, backoff);
    }
  }

  /**
   * Sends one hand-over request. Until its outcome is known, the caller cannot rely on holding the
   * lock.
   */
  async #sendHandOver(
    to: string | undefined,
    options: CallOptions,
  ): Promise<ProcedureResult<HandOverResult>> {
    const number = ++this.#handOversSent;
    this.#handOversInDoubt++;
    this.setInDoubt(true);
    try {
      const args = { prefix: this.#on.prefix, key: this.key, created: this.created, to, number };
      return await runProcedure(this.#on, handOver, args, options);
    } catch (error) {
      if (QuorateError.is(error) && error.outcome === "definite") this.#markNotApplied();
      else void retryRelease(this.#on.layer, this.session, () => this.#resolveInDoubt(number));
      throw error;
    }
  }

  /** Records that one hand-over request certainly had no effect. */
  #markNotApplied(): void {
    this.#handOversInDoubt--;
    this.setInDoubt(this.#handOversInDoubt > 0);
  }

  /**
   * Cancels a hand-over request whose outcome is unknown. If the holder's key is already gone,
   * marks the lock as no longer held.
   */
  async #resolveInDoubt(number: number): Promise<void> {
    if (this.ending.aborted) return;
    const { key, created } = this;
    const { result } = await runProcedure(this.#on, cancelHandOver, { key, created, number });
    if (result.owns) this.#markNotApplied();
    else await this.end("was handed over or lost during a request that got no reply");
  }

  #lostError(): Error {
    const what = "is no longer held by this process";
    return fail("LOST", { object: this.#on.object, what, remedy: "Acquire it again." });
  }

  /**
   * Watches the holder's own key, and aborts `signal` when `revoke` marks it. The watch starts at
   * the key's creation, because the mark can come before a waiter learns that it holds the lock.
   */
  async #watchForRevoke(): Promise<void> {
    const { layer, object } = this.#on;
    const after = this.created;
    const { signal, stop } = layer.anySignal([this.ending, this.session.signal]);
    try {
      for await (const { kv } of follow(this.#on, this.key as Bytes, { signal, after })) {
        if (kv === undefined) return;
        const { revoked } = decodeRecord(kv);
        if (revoked === undefined) continue;
        const what = `was revoked by ${revoked.by}: ${revoked.reason}`;
        const remedy = "Finish the work and release the lock. It stays held until then.";
        return Held.requestStop(this, fail("REVOKED", { object, what, remedy }));
      }
    } catch {
      // Ignore watch errors. `revoke()` only asks the holder to release, so the lock stays held
      // even if the request is missed.
    } finally {
      stop();
    }
  }
}
