/** Extends `Held` with hand-over and revocation, for locks and elections. */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff, retry } from "../../../base/ports/backoff.ts";
import { idle } from "../../../base/ports/clock.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions, ProcedureResult } from "../../../contract/keyspace.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { follow, limitWait } from "../../kit/object/follow.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { runProcedure } from "../../kit/object/object.ts";
import { Held } from "../../kit/holds/session-hold.ts";
import { decodeRecord, describe } from "./layout.ts";
import type { LockObject } from "./lock-object.ts";
import { list, type Listing } from "./procedures.ts";
import type { Acquired } from "./ticket.ts";
import { waitForEvents } from "./wake-up.ts";

export interface HandoverOptions extends CallOptions {
  /** How long to wait for a waiter to join, in ms. Default: 0. */
  readonly waitMs?: number | undefined;
}

export type HandedOver =
  | {
      readonly ok: true;
      /** The waiter that was next just before the release. */
      readonly to: string;
    }
  | { readonly ok: false; readonly reason: "nobody"; readonly why: string };

/** An exclusively held lock, which can be handed over to a waiter. */
export class HeldExclusive extends Held {
  readonly #on: LockObject;
  #wasGivenUp: boolean | undefined;

  constructor(on: LockObject, acquired: Acquired) {
    super(acquired);
    this.#on = on;
    if (acquired.claim.revocable === true) void this.#watchForRevoke();
  }

  /**
   * Releases the lock once it has a waiter. Returns `nobody` and keeps the lock if no waiter joins
   * within `waitMs`. The waiter may leave just before the release, and the lock is then free or
   * goes to a later waiter.
   *
   * Throws like `assertHeld` if the hold has ended, and CLOSED instead of waiting during `close()`.
   * Every error is definite: the call has not released the lock.
   *
   * Cost: one round trip to find the waiter, then that of `release`.
   */
  async handover(options: HandoverOptions = {}): Promise<HandedOver> {
    const { layer, prefix, object } = this.#on;
    requireCallOptions(object, options, { waitMs: true });
    const { signal } = options;
    const time = new CallTime(layer.clock, options, 0);
    const backoff = new Backoff(layer);
    const key = this.#on.withNamespace(prefix);
    const joins = { key, end: prefixEnd(key), without: "delete" } as const;
    for (;;) {
      this.assertHeld();
      const { result, revision } = await this.#readQueue({
        signal,
        timeoutMs: time.requestTimeoutMs,
      });
      this.assertHeld();
      const [holder, next] = result.contenders;
      if (holder?.key !== this.key || holder.created !== this.created)
        throw await HeldExclusive.lose(this);
      if (next !== undefined) {
        const to = describe(next.record, next.key);
        await this.end(`was handed over to ${to}`);
        return { ok: true, to };
      }
      if (time.waitMs > 0) {
        if (layer.closing.aborted) throw layer.closing.reason;
        const stopping = layer.anySignal([this.ending, this.session.signal, layer.closing, signal]);
        const wait = limitWait(layer, stopping.signal, time.waitMs);
        await waitForEvents(layer, { ...joins, startRevision: revision + 1 }, wait.signal, backoff);
        wait.stop();
        stopping.stop();
        if (!time.isOver) continue;
        this.assertHeld();
      }
      const why = "nobody waits for it";
      if (time.hasTimedOut) throw time.timeoutError(object, why, layer.keyspace);
      return { ok: false, reason: "nobody", why: `${object}: ${why}` };
    }
  }

  /**
   * True if `release` or `handover` has ended the hold before it was lost.
   * @internal
   */
  get wasGivenUp(): boolean {
    return this.#wasGivenUp === true;
  }

  /** @internal */
  protected override end(what: string): Promise<void> {
    this.#wasGivenUp ??= !this.session.signal.aborted;
    return super.end(what);
  }

  /** Its errors are definite, because it writes nothing. */
  async #readQueue(options: CallOptions): Promise<ProcedureResult<Listing>> {
    const { prefix, etcdName } = this.#on;
    try {
      return await runProcedure(
        this.#on,
        list,
        { prefix, permits: false, etcdName, limit: 2 },
        options,
      );
    } catch (error) {
      if (!QuorateError.is(error) || error.outcome === "definite") throw error;
      const remedy = "The lock was not released. Try again.";
      throw new QuorateError({ ...error.failure, remedy, outcome: "definite" }, error.cause);
    }
  }

  /**
   * Ends a hold whose key was found to be gone. Returns the error, which also aborts `signal`.
   * @internal
   */
  static async lose(held: HeldExclusive): Promise<QuorateError> {
    const what = "is no longer held by this process";
    const lost = fail("LOST", { object: held.#on.object, what, remedy: "Acquire it again." });
    Held.requestStop(held, lost);
    held.#wasGivenUp ??= false;
    await held.end("was lost");
    return lost;
  }

  /**
   * Watches the holder's own key, and aborts `signal` when `revoke` marks it. The watch starts at
   * the key's creation, because the mark can come before a waiter learns that it holds the lock.
   */
  async #watchForRevoke(): Promise<void> {
    const { layer, object } = this.#on;
    const after = this.created;
    const { signal, stop } = layer.anySignal([this.ending, this.session.signal]);
    const watch = async (): Promise<void> => {
      for await (const { kv } of follow(this.#on, this.key as Bytes, { signal, after })) {
        if (kv === undefined) return;
        const { revoked } = decodeRecord(kv);
        if (revoked === undefined) continue;
        const what = `was revoked by ${revoked.by}: ${revoked.reason}`;
        const remedy = "Finish the work and release the lock. It stays held until then.";
        return Held.requestStop(this, fail("REVOKED", { object, what, remedy }));
      }
    };
    // Nobody would see an error, and `revoke()` relies on this watch. So every error is retried.
    const canRetry = (): boolean => !layer.closing.aborted;
    const ports = { clock: idle(layer.clock), entropy: layer.entropy };
    await retry(ports, watch, { canRetry, signal }).catch(() => {});
    stop();
  }
}
