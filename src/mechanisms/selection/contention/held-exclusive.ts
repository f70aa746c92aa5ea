/**
 * What can be handed to somebody who waits, in one step: no moment without an owner, and the next one is chosen.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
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
  /** A waiter's key, `service@host` or label; default: who is served next. */
  readonly to?: string | undefined;
  /** How long to wait for one to come, ms; default 0. */
  readonly waitMs?: number | undefined;
}

export type HandedOver =
  | {
      readonly ok: true;
      /** Who owns it now. */
      readonly to: string;
    }
  | { readonly ok: false; readonly reason: "nobody"; readonly why: string };

/** A hold with one owner, which can be handed over. */
export class HeldExclusive extends Held {
  readonly #on: LockObject;
  /** Hand-overs that it has asked for, and how many of them may be carried out unnoticed. */
  #handOversSent = 0;
  #handOversInDoubt = 0;

  constructor(on: LockObject, acquired: Acquired) {
    super(acquired);
    this.#on = on;
    if (acquired.claim.revocable === true) void this.#watchForRevoke(acquired.revision);
  }

  /**
   * Gives it to one who waits; afterwards `signal` is aborted with CANCELLED. From the moment that the backend is asked
   * until it answers, this does not certainly own it (`remainingMs` is 0); after an indefinite failure until it is known,
   * and the hand-over can come no more. Throws what ended it if it
   * is no longer owned, INVALID beside a claim on several names. Cost: one round trip and flush; the object is owned by grant from
   * then on, until nobody contends.
   */
  async handover(options: HandOverOptions = {}): Promise<HandedOver> {
    const { to, signal } = options;
    const { layer, prefix, object } = this.#on;
    refuseIfShared(this.#on, "handover");
    requireCallOptions(object, options, { to: true, waitMs: true });
    const time = new CallTime(layer.clock, options, 0);
    const newWaiter: Trigger = { key: prefix, isPrefix: true, without: "delete" };
    for (;;) {
      this.assertHeld();
      const { result, revision } = await this.#sendHandOver(to, {
        signal,
        timeoutMs: time.answerMs,
      });
      if (result.state === "done") {
        await this.end(`was handed over to ${result.to}`);
        return { ok: true, to: result.to };
      }
      if (result.state === "absent") throw this.#lostError();
      this.#markNotApplied();
      if (time.waitMs <= 0) {
        const why = to === undefined ? "nobody waits for it" : `${to} does not wait for it`;
        if (time.isOver) throw time.timeout(object, why, layer.keyspace);
        return { ok: false, reason: "nobody", why: `${object}: ${why}` };
      }
      const signals = [this.ending, this.session.signal, signal];
      await waitForEvent(layer, [newWaiter], revision, time, signals);
    }
  }

  /** Asks the backend to hand over: until it has answered, it may have. */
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

  /** It was not handed over by one of those that were asked for. */
  #markNotApplied(): void {
    this.#handOversInDoubt--;
    this.setInDoubt(this.#handOversInDoubt > 0);
  }

  /** Whether it was handed over, though nobody said so; if not, it will not be: a backend may be late. */
  async #resolveInDoubt(number: number): Promise<void> {
    if (this.ending.aborted) return;
    const { key, created } = this;
    const { result } = await runProcedure(this.#on, cancelHandOver, { key, created, number });
    if (result.owns) this.#markNotApplied();
    else await this.end("was handed over, or taken away, while nobody knew");
  }

  #lostError(): Error {
    const what = "is not owned by this any more";
    return fail("LOST", { object: this.#on.object, what, remedy: "Acquire it again." });
  }

  /** Watches the holder's own key after revision `after`, and aborts `signal` when `revoke` marks the key. */
  async #watchForRevoke(after: number): Promise<void> {
    const { layer, object } = this.#on;
    const { signal, stop } = layer.follow([this.ending, this.session.signal]);
    try {
      for await (const { kv } of follow(this.#on, this.key as Bytes, { signal, after })) {
        if (kv === undefined) return;
        const { revoked } = decodeRecord(kv);
        if (revoked === undefined) continue;
        const what = `was revoked by ${revoked.by}: ${revoked.reason}`;
        const remedy = "Finish and release it; until then it is still owned.";
        return Held.requestStop(this, fail("REVOKED", { object, what, remedy }));
      }
    } catch {
      // A revocation is only a request, so the hold stays valid without this watch.
    } finally {
      stop();
    }
  }
}
