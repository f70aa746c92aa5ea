/** Decides a call to a limit: by the backend if it replies, and otherwise in this process. */
import { QuorateError } from "../../../base/errors.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";
import { interruptionError } from "../../kit/object/retry-waiting.ts";
import { warn } from "../../kit/object/warn.ts";
import type { Reply } from "./admission.ts";
import { decideLocally } from "./local.ts";
import { type LastReply, OutageDetector, type Outcome } from "./outage.ts";
import type { LimitOptions } from "./policy.ts";
import { take, type TakeStep } from "./procedures.ts";
import { SharedRefunds } from "./refunds.ts";
import { Refusals } from "./refusals.ts";

/**
 * A healthy backend replies in milliseconds. One second outlasts most pauses, and still leaves time
 * to serve the user's request.
 */
const TIMEOUT_MS = 1_000;
/** A program may have a limit for each customer. The log names at most this many per outage. */
const LOGGED_MAX = 100;

/** How often `wait` retries the backend in an outage. It keeps its local slot meanwhile. */
export const ASK_AGAIN_MS = 1_000;

export type Decision = readonly [reply: Reply, isOutage: boolean];

/** A `wait` call, which retries the backend during an outage. */
interface Waiter {
  /** True if the caller already has a local slot. The `onOutage` policy then gives it no second one. */
  readonly hasSlot: boolean;
}

/** Handles may be created per request, so this state belongs to the connection. */
class Limits {
  detector: OutageDetector | undefined;
  readonly lastReply: LastReply = { at: -Infinity };
  readonly refusals = new Refusals();
  /** The limits for which the current outage or overload has been logged. */
  readonly logged = new Map<string, PrimitiveObject>();
  readonly refunds = new SharedRefunds();
}

/** Decides and refunds the calls of one limit. */
export class Decider {
  readonly #on: PrimitiveObject;
  readonly #onOutage: LimitOptions["onOutage"];
  readonly #limits: Limits;

  constructor(on: PrimitiveObject, onOutage: LimitOptions["onOutage"]) {
    this.#on = on;
    this.#onOutage = onOutage;
    this.#limits = on.layer.state.of(Limits);
  }

  /** Admits or refuses `step`. Throws only errors that are not an outage. */
  async decide(
    step: TakeStep,
    { signal, timeoutMs = TIMEOUT_MS }: CallOptions = {},
    waiter?: Waiter,
  ): Promise<Decision> {
    const { layer } = this.#on;
    const { refusals, logged } = this.#limits;
    let isFinal = false;
    // A waiter sends a new request after an outage, so a reply that comes late must be refunded.
    const onLate = waiter && ((late: Reply) => void (isFinal || this.refund(step, [late, false])));
    const outcome = await this.#detector().send(this.#on, step, timeoutMs, signal, onLate);
    if (outcome.is === "reply") {
      refusals.record(layer, step, outcome.reply);
      // A full store still replies with refusals, so only an admission shows that it has recovered.
      if (outcome.reply.ok && logged.size > 0) this.#logRecovery();
      return [outcome.reply, false];
    }
    this.#logProblem(outcome);
    const refusal = refusals.find(layer, step);
    if (refusal !== undefined && (refusal.blockedMs > 0 || refusal.delayMs > step.waitMs))
      return [refusal, false];
    // A refund in the step belongs to the backend's count, and not to the local one.
    const local = { ...step, back: undefined, afterMs: refusal?.delayMs };
    const mayAdmit = outcome.is === "outage" && waiter?.hasSlot !== true;
    const own = decideLocally(layer, mayAdmit ? this.#onOutage : "closed", local);
    isFinal = own.ok && own.delayMs <= ASK_AGAIN_MS;
    return [own, true];
  }

  /**
   * Decides a call that can be refunded. An abort does not stop the request, because only its reply
   * tells what to refund.
   */
  book(
    step: TakeStep,
    { signal, timeoutMs }: CallOptions = {},
    waiter?: Waiter,
  ): Promise<Decision> {
    if (signal?.aborted === true) return this.decide(step, { signal, timeoutMs });
    const deciding = this.decide(step, { timeoutMs }, waiter);
    if (signal === undefined) return deciding;
    return new Promise((resolve, reject) => {
      const stopListening = onAbort(signal, () => {
        const untrack = this.#on.layer.trackCallback(this.#on.object);
        const refunding = deciding.then((decision) => this.refund(step, decision, signal));
        refunding.then(untrack, untrack);
        reject(interruptionError(this.#on, signal));
      });
      // Remove the listener first. Otherwise an abort could refund a decision that the caller has.
      void deciding.then(
        (decision) => (stopListening(), resolve(decision)),
        (error) => (stopListening(), reject(error)),
      );
    });
  }

  /** Gives back what `step` has taken, to the backend or to the local count. Never throws. */
  async refund(
    step: TakeStep,
    [back, isOutage]: Decision,
    signal?: AbortSignal,
    onDefiniteError?: (error: QuorateError) => void,
  ): Promise<Accepted | Refused<"outage">> {
    const { layer } = this.#on;
    const refund = { ...step, cost: 0, back: [back] };
    return await this.#correct(onDefiniteError, async () => {
      if (isOutage) decideLocally(layer, this.#onOutage, refund);
      else if (back.ok) {
        // Any other refund leaves at once, so that it comes before the caller's next request.
        const mayBeOneOfMany = signal?.aborted === true || layer.closing.aborted;
        if (mayBeOneOfMany) await this.#limits.refunds.send(this.#on, step, back);
        else await this.#on.step(take, refund);
        this.#limits.refusals.forget(layer, step.keys, "refund");
      }
    });
  }

  /** Books `debt` beyond what `step` has taken, in the backend or in the local count. Never throws. */
  charge(
    step: TakeStep,
    debt: number,
    isOutage: boolean,
    onDefiniteError?: (error: QuorateError) => void,
  ): Promise<Accepted | Refused<"outage">> {
    const charge = { ...step, cost: 0, debt };
    return this.#correct(onDefiniteError, async () => {
      if (isOutage) decideLocally(this.#on.layer, this.#onOutage, charge);
      else await this.#on.step(take, charge);
    });
  }

  async #correct(
    onDefiniteError: ((error: QuorateError) => void) | undefined,
    send: () => Promise<void>,
  ): Promise<Accepted | Refused<"outage">> {
    const untrack = this.#on.layer.trackCallback(this.#on.object);
    try {
      await send();
      return { ok: true, duplicate: false };
    } catch (error) {
      if (QuorateError.is(error) && error.outcome === "definite") onDefiniteError?.(error);
      // If a refund is lost, the capacity still refills over time.
      return { ok: false, reason: "outage", why: String(error) };
    } finally {
      untrack();
    }
  }

  /** Forgets that the stored key `key` was refused or blocked. */
  noteReset(key: string): void {
    this.#limits.refusals.forget(this.#on.layer, [key], "reset");
  }

  #detector(): OutageDetector {
    const { keyspace, clock } = this.#on.layer;
    const { lastReply } = this.#limits;
    // Edge runtimes stop a request's timers when it ends, so calls there cannot share a detector.
    if (keyspace.spansRequests === true) return new OutageDetector(keyspace, clock, lastReply);
    return (this.#limits.detector ??= new OutageDetector(keyspace, clock, lastReply));
  }

  #logProblem(outcome: Exclude<Outcome, { is: "reply" }>): void {
    const on = this.#on;
    const { logged } = this.#limits;
    const event = `${outcome.is} ${on.name}`;
    if (logged.has(event) || logged.size >= LOGGED_MAX) return;
    logged.set(event, on);
    if (outcome.is === "overload")
      warn(on, "a call was refused", "this process or another one delayed it for too long");
    else
      warn(
        on,
        `the backend is unavailable, so onOutage "${this.#onOutage}" applies`,
        outcome.cause,
        on.layer.logger ?? on.layer.standardError,
      );
  }

  #logRecovery(): void {
    const { logged } = this.#limits;
    for (const [event, each] of logged)
      if (event.startsWith("outage")) warn(each, "the backend is back", "calls count again");
    logged.clear();
  }
}
