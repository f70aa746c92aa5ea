/**
 * Rate limits that all processes share.
 *
 * - A call must fit both the limit of its key and the `within` limit. Otherwise it counts against
 *   neither.
 * - The backend's clock supplies the time.
 * - The rate is sent with each call, and also applies to earlier usage with the same period.
 * - If the backend does not reply in time, the `onOutage` policy applies. Such a refusal has its
 *   own reason, because it is not the caller's fault.
 */
import { utf8 } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { boundedKey } from "../../kit/bounded-key.ts";
import type { Listed, ListOptions } from "../../kit/list.ts";
import { pollChanges, type WaitOptions } from "../../kit/follow.ts";
import { isPart, keyPart, nameText, type Name } from "../../kit/name.ts";
import { objectOf, type Kind, type PrimitiveObject, type Refused } from "../../kit/object.ts";
import { type Accepted, type Deleted, deleteResult } from "../../kit/results.ts";
import { interruptionError } from "../../kit/retry-waiting.ts";
import { watchExplanation } from "../../kit/watch-explanation.ts";
import { isQueueFull, type Reply, unpackReply } from "./admission.ts";
import { ASK_AGAIN_MS, decideCall, type Decision, forgetRefusals } from "./decision.ts";
import { explainLimit, type LimitExplanation, type LimitKey, listKeys } from "./explanation.ts";
import { askInOrder } from "./in-flight.ts";
import { decideLocally } from "./local.ts";
import { type NoRoom, Overflow } from "./overflow.ts";
import { policiesOf, type LimitOptions, type RatedPolicy } from "./policy.ts";
import { requireSweepable, take, type TakeStep } from "./procedures.ts";
import { refundTogether } from "./refunds.ts";
import { Results, type Admitted, type NotAdmitted } from "./result.ts";
import { shareOf } from "./share.ts";
import { stallsOf, takeTurn } from "./turns.ts";

export const LIMIT: Kind = {
  name: "limit",
  keyPrefix: "l",
  requires: { consistency: "linearizable" },
};

/**
 * After this many missed turns, `wait` accepts a reply even if the event loop stalled during the
 * request. Otherwise a process that often stalls would never get a turn.
 */
const MISSES_MAX = 3;

export interface CostOptions {
  /** The amount of capacity that this call uses. Default: 1. */
  readonly cost?: number | undefined;
}

export interface Reservation extends Admitted {
  /** How long the caller must wait before it proceeds. Always 0 unless `waitMs` was given. */
  readonly delayMs: number;
  /**
   * Cancels an unused reservation and refunds its capacity. Capacity that has already refilled is
   * not refunded again. Never throws. If the refund certainly failed, you can call `cancel` again.
   */
  cancel(): Promise<Accepted | Refused<"outage">>;
}

/** What a key has left of its limit. */
export interface LimitUsage {
  readonly key: string;
  readonly rate: string;
  readonly remaining: number;
  /** Time until the full capacity is available again, assuming no further calls. */
  readonly resetMs: number;
}

export interface LimitHandle {
  readonly name: string;
  /**
   * Admits the call if the rate allows it now. If the backend has been silent for `timeoutMs`
   * (default 1 s), the `onOutage` policy applies. Time that the call spends in this process, or
   * waits for another client of a database, does not count. It can add up to 10 s.
   *
   * Cost: 1 round trip and flush, shared by all callers in this process. A refusal needs no flush.
   */
  allow(key: Name, options?: CallOptions & CostOptions): Promise<Admitted | NotAdmitted>;
  /**
   * Like `allow`, but the reservation can be cancelled. With `waitMs` (default 0), it may reserve a
   * future slot (see `delayMs`). Throws TOO_LARGE if the queue of the key or its group is full.
   */
  reserve(key: Name, options?: WaitOptions & CostOptions): Promise<Reservation | NotAdmitted>;
  /**
   * Waits until the rate allows the call. A later call never delays a waiter. Returns `limited`
   * immediately if the wait would exceed `waitMs` (default: no limit). `timeoutMs` means the same as
   * in `allow`, and does not end the wait. If a paused process misses the turn, the call asks for a
   * new one within the rest of `waitMs`. A request in flight can outlast `waitMs`. `remaining` and
   * `headers` describe the time at which the turn was booked.
   *
   * The backend's queue for a key or group holds about 1,000 turns or more. If it is full, the call
   * waits in this process for room. Until then, later calls can pass it, and it can still be refused
   * because of `waitMs`.
   */
  wait(key: Name, options?: WaitOptions & CostOptions): Promise<Admitted | NotAdmitted>;
  /**
   * Clears the usage and the block of `key`. The `within` limit and rates of other periods are
   * unchanged. Calls that already wait keep their turns, and no longer count against the key.
   */
  reset(key: Name, options?: CallOptions): Promise<Deleted>;
  /**
   * Returns what `key` has left, and uses none of it. The `onOutage` policy does not apply, so an
   * outage is an error. Cost: 1 round trip.
   */
  get(key: Name, options?: CallOptions): Promise<LimitUsage>;
  /** Yields the result of `get` now and after each change, at most once a second. */
  follow(key: Name, options?: CallOptions): AsyncGenerator<LimitUsage, void>;
  /** Lists the keys in use, each with the rate of its latest call. Cost: 2 round trips for up to 512 keys. */
  list(options?: ListOptions<LimitKey["state"]>): AsyncGenerator<Listed<LimitKey>, void>;
  /**
   * Counts the keys in use. Among the first 1,000, it finds the rates and the keys that are at their
   * limit. Cost: usually 2 to 4 round trips.
   */
  explain(options?: CallOptions): Promise<LimitExplanation>;
  /** Yields the result of `explain` now and after each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<LimitExplanation, void>;
}

/** Returns the limit called `name`. Does no I/O. Throws INVALID for an invalid name or option. */
export function limit(on: OnCommitment, name: Name, options: LimitOptions): LimitHandle {
  return new Limit(on, name, options);
}

class Limit implements LimitHandle {
  readonly name: string;
  readonly #object: PrimitiveObject;
  readonly #options: LimitOptions;
  readonly #policies: readonly RatedPolicy[];
  /** What the stored keys of each policy start with. */
  readonly #keyPrefixes: readonly string[];
  readonly #costMax: number;
  readonly #results: Results;

  constructor(on: OnCommitment, name: Name, options: LimitOptions) {
    this.#object = objectOf(on, LIMIT, name);
    this.#policies = policiesOf(this.#object, options);
    this.#options = options;
    this.name = this.#object.name;
    this.#keyPrefixes = this.#policies.map(({ letter, periodMs }) =>
      this.#object.key(`${letter}${periodMs / 1_000}/`),
    );
    this.#costMax = Math.min(...this.#policies.map(({ burst }) => burst));
    this.#results = new Results(this.name, this.#policies);
  }

  async allow(key: Name, call?: CallOptions & CostOptions): Promise<Admitted | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true });
    const step = this.#step(key, call);
    // An aborted call must not renew the share, because the refund would never be sent.
    if (this.#options.share !== true || call?.signal?.aborted === true)
      return this.#result(key, await this.#decide(step, call));
    const decision = await shareOf(this.#object.layer, step).decide(step, {
      take: (sent) =>
        sent.ahead || sent.back ? this.#book(sent, undefined, call) : this.#decide(sent, call),
      refund: (back) => void this.#refund(step, [back, false]),
    });
    return this.#result(key, decision);
  }

  async reserve(key: Name, call?: WaitOptions & CostOptions): Promise<Reservation | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true, waitMs: true });
    const step = { ...this.#step(key, call), mayRefund: true };
    const decision = await this.#book(step, undefined, call);
    const result = this.#reservation(key, step, decision);
    // Throw, because a caller that accepts any delay may not check `ok`.
    if (!decision[1] && isQueueFull(decision[0], step))
      throw fail("TOO_LARGE", {
        object: this.#object.object,
        what: "has too many waiting calls for one key or group",
        remedy: "Use wait, reserve fewer calls at once, or give a shorter waitMs.",
      });
    return result;
  }

  async #askForTurn(
    key: Name,
    call: WaitOptions & CostOptions,
    waiting: { readonly hasSlot: boolean; readonly hasMissed: boolean },
    overflow: Overflow,
  ): Promise<Reservation | NotAdmitted | NoRoom> {
    const step = { ...this.#step(key, call), mayRefund: true };
    // A call that has already waited has respected the rate, so its refusal must not block the key.
    if (waiting.hasMissed || overflow.hasWaited) step.blockMs = undefined;
    const noRoom = ({ refusedBy, delayMs }: Reply, isRefused: boolean): NoRoom => ({
      key: step.keys[refusedBy] ?? "",
      delayMs,
      isRefused,
    });
    if (step.keys.some((each) => overflow.mustYield(each))) {
      // A call that fits now needs no room in the queue.
      const now = await this.#book({ ...step, waitMs: 0, blockMs: undefined }, waiting, call);
      if (now[0].ok || now[1]) return this.#reservation(key, step, now, call.signal);
      const behind = noRoom(now[0], false);
      if (isQueueFull(now[0], step) && overflow.mustYield(behind.key)) return behind;
    }
    const decision = await this.#book(step, waiting, call);
    const [reply, isOutage] = decision;
    // If the key was blocked while this call waited for room, the call keeps waiting.
    const judged = overflow.hasWaited ? { ...reply, blockedMs: 0 } : reply;
    if (!isOutage && isQueueFull(judged, step)) return noRoom(reply, true);
    return this.#reservation(key, step, decision, call.signal);
  }

  #reservation(
    key: Name,
    step: TakeStep,
    decision: Decision,
    signal?: AbortSignal,
  ): Reservation | NotAdmitted {
    const result = this.#result(key, decision);
    if (!result.ok) return result;
    let cancelling: ReturnType<Reservation["cancel"]> | undefined;
    const cancel: Reservation["cancel"] = async () => {
      const duplicate = cancelling !== undefined;
      const allowRetry = (): void => void (cancelling = undefined);
      const first = await (cancelling ??= this.#refund(step, decision, signal, allowRetry));
      return first.ok ? { ok: true, duplicate } : first;
    };
    return { ...result, delayMs: decision[0].delayMs, cancel };
  }

  async wait(key: Name, call?: WaitOptions & CostOptions): Promise<Admitted | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true, waitMs: true });
    const { waitMs = Infinity, signal } = call ?? {};
    const { layer } = this.#object;
    const groupOrKey = this.#step(key, call).keys.at(-1) ?? "";
    const endsAt = layer.clock.monotonicMs() + waitMs;
    const leftMs = (): number => Math.max(0, endsAt - layer.clock.monotonicMs());
    const stalls = stallsOf(layer, this.#policies);
    const following = layer.anySignal([signal, layer.closing]);
    // Makes `close()` wait for this call, so that its refund is still sent.
    const untrack = layer.trackCallback(this.#object.object);
    const limits = { signal: following.signal, timeoutMs: call?.timeoutMs, leftMs };
    const overflow = new Overflow(layer);
    let slot: Reservation | undefined;
    let [turnAt, isUsed, misses] = [Infinity, false, 0];
    try {
      for (;;) {
        const hasSlot: boolean = slot !== undefined;
        const waiting = { hasSlot, hasMissed: misses > 0 };
        const [result, hasStalled] = await askInOrder(layer, groupOrKey, limits, () => {
          if (following.signal.aborted) throw interruptionError(this.#object, signal);
          return stalls.during(() =>
            this.#askForTurn(key, { ...call, waitMs: leftMs() }, waiting, overflow),
          );
        });
        if (!("ok" in result)) {
          void slot?.cancel();
          [slot, turnAt] = [undefined, Infinity];
          await overflow.pause(result, leftMs(), following.signal);
          if (following.signal.aborted) throw interruptionError(this.#object, signal);
          continue;
        }
        // Book again. The delay counts from the backend's decision, so a stall may have outdated
        // it.
        if (result.ok && !result.outage && hasStalled && misses < MISSES_MAX) {
          void result.cancel();
          misses++;
          continue;
        }
        const now = layer.clock.monotonicMs();
        if (result.ok) {
          if (!result.outage) overflow.leave();
          // The backend's slot replaces a local one.
          void slot?.cancel();
          [slot, turnAt] = [result, now + result.delayMs];
        } else if (result.reason === "limited" || (leftMs() === 0 && !hasSlot)) return result;
        const delayMs = result.ok ? result.delayMs : turnAt - now;
        const isFinal = slot?.outage === false || delayMs <= ASK_AGAIN_MS;
        const retryMs = result.ok || hasSlot ? Infinity : Math.min(leftMs(), result.retryAfterMs);
        const pauseMs = isFinal ? delayMs : Math.min(retryMs, ASK_AGAIN_MS);
        if (pauseMs > 0) await sleep(layer.clock, pauseMs, following.signal);
        // A timer can fire a little early, and a very long one is cut short.
        while (isFinal && !following.signal.aborted && turnAt - layer.clock.monotonicMs() > 1e-3)
          await sleep(
            layer.clock,
            Math.max(1, turnAt - layer.clock.monotonicMs()),
            following.signal,
          );
        if (following.signal.aborted) throw interruptionError(this.#object, signal);
        if (!isFinal || slot === undefined) continue;
        isUsed = (result.ok && delayMs === 0) || takeTurn(layer.clock, turnAt, this.#policies);
        const { remaining, outage, headers }: Admitted = slot;
        if (isUsed) return { ok: true, remaining, outage, headers };
        void slot.cancel();
        [slot, turnAt, misses] = [undefined, Infinity, misses + 1];
      }
    } finally {
      if (!isUsed) void slot?.cancel();
      overflow.leave();
      following.stop();
      untrack();
    }
  }

  async reset(key: Name, options?: CallOptions): Promise<Deleted> {
    const [own = ""] = this.#step(key).keys;
    const existed = await this.#object.delete(own as never, options);
    forgetRefusals(this.#object, [own], "reset");
    const { rate, algorithm = "token-bucket" } = this.#options;
    return deleteResult(`key ${nameText(key, "key")} for the rate ${rate} (${algorithm})`, existed);
  }

  async get(key: Name, options?: CallOptions): Promise<LimitUsage> {
    const read = { ...this.#step(key), cost: 0 };
    const { left } = unpackReply(await this.#object.step(take, read, options));
    return {
      key: nameText(key, "key"),
      rate: this.#options.rate,
      remaining: Math.min(...left.map(({ free }) => free)),
      resetMs: Math.max(...left.map(({ resetMs }) => resetMs)),
    };
  }

  follow(key: Name, options: CallOptions = {}): AsyncGenerator<LimitUsage, void> {
    requireCallOptions(this.#object.object, options, {});
    const read = (): Promise<LimitUsage> => this.get(key, options);
    return pollChanges(this.#object, options.signal, read, ({ remaining }) => `${remaining}`);
  }

  list(options?: ListOptions<LimitKey["state"]>): AsyncGenerator<Listed<LimitKey>, void> {
    return listKeys(this.#object, options);
  }

  explain(options?: CallOptions): Promise<LimitExplanation> {
    return explainLimit(this.#object, options);
  }

  watch(options: CallOptions = {}): AsyncGenerator<LimitExplanation, void> {
    return watchExplanation(this.#object, options, () => this.explain(options));
  }

  #step(key: Name, call?: WaitOptions & CostOptions): TakeStep {
    const object = this.#object;
    const { cost = 1, waitMs = 0 } = call ?? {};
    requireKey(object, key);
    requireSweepable(object.withNamespace(object.prefix));
    object.requireCount("cost", cost);
    if (cost > this.#costMax)
      throw object.invalid(
        `cost ${cost} exceeds the maximum burst of ${this.#costMax}`,
        "Raise rate or burst.",
      );
    // A string is always a single key part, even if it contains "/", because it may be user input.
    const parts = typeof key === "string" ? [keyPart(key)] : key.map((part) => keyPart(`${part}`));
    const keys = this.#keyPrefixes.map((start, i) => {
      // The second policy is that of the group.
      const path = (i === 0 ? parts : parts.slice(0, -1)).join("/");
      return start + utf8(boundedKey(path, object.layer.sha256));
    });
    const { prefix } = object;
    const { blockMs } = this.#options;
    return {
      prefix,
      keys,
      policies: this.#policies,
      cost,
      blockMs,
      waitMs: Math.min(waitMs, Number.MAX_SAFE_INTEGER),
    };
  }

  #decide(step: TakeStep, call: CallOptions | undefined): Promise<Decision> {
    return decideCall(this.#object, this.#options.onOutage, step, call);
  }

  /**
   * Decides a call that can be refunded. An abort does not stop the request, because only its reply
   * tells what to refund.
   */
  #book(
    step: TakeStep,
    waiting: { readonly hasSlot: boolean } | undefined,
    { signal, timeoutMs }: CallOptions = {},
  ): Promise<Decision> {
    if (signal?.aborted === true) return this.#decide(step, { signal, timeoutMs });
    const refund = (late: Reply): void => void this.#refund(step, [late, false]);
    const waiter = waiting && { ...waiting, refund };
    const deciding = decideCall(this.#object, this.#options.onOutage, step, { timeoutMs }, waiter);
    if (signal === undefined) return deciding;
    return new Promise((resolve, reject) => {
      const stopListening = onAbort(signal, () => {
        const untrack = this.#object.layer.trackCallback(this.#object.object);
        const refunding = deciding.then((decision) => this.#refund(step, decision, signal));
        refunding.then(untrack, untrack);
        reject(interruptionError(this.#object, signal));
      });
      // Remove the listener first. Otherwise an abort could refund a decision that the caller has.
      void deciding.then(
        (decision) => (stopListening(), resolve(decision)),
        (error) => (stopListening(), reject(error)),
      );
    });
  }

  /** Gives back what `step` has taken, to the backend or to the local count. Never throws. */
  async #refund(
    step: TakeStep,
    [back, isOutage]: Decision,
    signal?: AbortSignal,
    onDefiniteError?: () => void,
  ): ReturnType<Reservation["cancel"]> {
    const { layer, object } = this.#object;
    const refund = { ...step, cost: 0, back: [back] };
    const untrack = layer.trackCallback(object);
    try {
      if (isOutage) decideLocally(layer, this.#options.onOutage, refund);
      else if (back.ok) {
        // Any other refund leaves at once, so that it comes before the caller's next request.
        if (signal?.aborted === true || layer.closing.aborted)
          await refundTogether(this.#object, step, back);
        else await this.#object.step(take, refund);
        forgetRefusals(this.#object, step.keys, "refund");
      }
      return { ok: true, duplicate: false };
    } catch (error) {
      if (QuorateError.is(error) && error.outcome === "definite") onDefiniteError?.();
      // If the refund is lost, the capacity still refills over time.
      return { ok: false, reason: "outage", why: String(error) };
    } finally {
      untrack();
    }
  }

  #result(key: Name, [reply, outage]: Decision): Admitted | NotAdmitted {
    const channel = this.#object.layer.channels?.limit;
    if (channel?.hasSubscribers === true) {
      const outcome = reply.ok ? "admitted" : "refused";
      channel.publish({ kind: "limit", name: this.#object.name, outcome, isOutage: outage });
    }
    return this.#results.of(key, reply, outage);
  }
}

/** Throws INVALID unless `key` is a valid name. */
function requireKey(on: PrimitiveObject, key: Name): void {
  if (typeof key === "string" && isPart(key)) return;
  const parts: readonly unknown[] = Array.isArray(key) ? key : [];
  const at = parts.findIndex((part) => !isPart(part));
  if (parts.length > 0 && at < 0) return;
  const [what, given] = at < 0 ? ["the key", key] : [`part ${at + 1} of the key`, parts[at]];
  throw on.invalid(
    `${what} is ${formatValue(given)}`,
    'Give every call a key as text or as parts, such as "ann" or ["user", 42]. For a client that is not logged in, use its address.',
  );
}
