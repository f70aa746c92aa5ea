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
import { fail } from "../../../base/errors.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { boundedKey } from "../../kit/values/bounded-key.ts";
import type { Listed, ListOptions } from "../../kit/object/list.ts";
import { pollChanges, type WaitOptions } from "../../kit/object/follow.ts";
import { isPart, keyPart, nameText, type Name } from "../../kit/values/name.ts";
import {
  objectOf,
  type Kind,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import { type Accepted, type Deleted, deleteResult } from "../../kit/object/results.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { isQueueFull, unpackReply } from "./admission.ts";
import { Decider, type Decision } from "./decision.ts";
import { explainLimit, type LimitExplanation, type LimitKey, listKeys } from "./explanation.ts";
import { currentPolicies, policiesOf, type LimitOptions, type RatedPolicy } from "./policy.ts";
import { requireSweepable, take, type TakeStep } from "./procedures.ts";
import { type Reservation, reservationOf, settleById } from "./reservation.ts";
import { Results, type Admitted, type NotAdmitted } from "./result.ts";
import { shareOf } from "./share.ts";
import { waitForTurn } from "./wait.ts";

export const LIMIT: Kind = {
  name: "limit",
  keyPrefix: "l",
  requires: { consistency: "linearizable" },
};

export interface CostOptions {
  /** The amount of capacity that this call uses. Default: 1. */
  readonly cost?: number | undefined;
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
   * Like `allow`, but the reservation can be cancelled or settled. With `waitMs` (default 0), it may reserve a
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
   * sleeps and asks again. Until then, later calls can pass it, and it can still be refused
   * because of `waitMs`.
   */
  wait(key: Name, options?: WaitOptions & CostOptions): Promise<Reservation | NotAdmitted>;
  /**
   * Settles the reservation with this `id`, in any process. Each call counts, so make only one. See
   * `settle` of a reservation. It throws each definite error. Cost: 1 round trip and flush.
   */
  settle(key: Name, id: string, cost: number): Promise<Accepted | Refused<"outage">>;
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
  #policies: readonly RatedPolicy[];
  /** What the stored keys of each policy start with. */
  readonly #keyPrefixes: readonly string[];
  readonly #costMax: number;
  /** The answer to every call, if a rate is 0. */
  readonly #refusal: Decision | undefined;
  readonly #decider: Decider;
  readonly #results: Results;
  /** The first call checks this, because only a call may throw TOO_LARGE. */
  #isSweepable = false;

  constructor(on: OnCommitment, name: Name, options: LimitOptions) {
    this.#object = objectOf(on, LIMIT, name);
    this.#policies = policiesOf(this.#object, options);
    this.#options = options;
    this.name = this.#object.name;
    this.#keyPrefixes = this.#policies.map(({ letter, periodMs }) =>
      this.#object.key(`${letter}${periodMs / 1_000}/`),
    );
    this.#refusal = refusalOf(this.#policies);
    this.#costMax = this.#refusal
      ? Infinity
      : Math.min(...this.#policies.map(({ burst }) => burst));
    this.#decider = new Decider(this.#object, options.onOutage);
    this.#results = new Results(this.name, this.#policies);
  }

  async allow(key: Name, call?: CallOptions & CostOptions): Promise<Admitted | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true });
    const step = this.#step(key, call);
    if (this.#refusal !== undefined) return this.#result(key, this.#refusal);
    const decider = this.#decider;
    // An aborted call must not renew the share, because the refund would never be sent.
    if (this.#options.share !== true || call?.signal?.aborted === true)
      return this.#result(key, await decider.decide(step, call));
    const decision = await shareOf(this.#object.layer, step).decide(step, {
      take: (sent) =>
        sent.ahead || sent.back ? decider.book(sent, call) : decider.decide(sent, call),
      refund: (back) => void decider.refund(step, [back, false]),
    });
    return this.#result(key, decision);
  }

  async reserve(key: Name, call?: WaitOptions & CostOptions): Promise<Reservation | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true, waitMs: true });
    const step = { ...this.#step(key, call), mayRefund: true };
    if (this.#refusal !== undefined) return this.#reserved(key, step, this.#refusal);
    const decision = await this.#decider.book(step, call);
    const [reply, isOutage] = decision;
    const result = this.#reserved(key, step, decision, reply.delayMs);
    // Throw, because a caller that accepts any delay may not check `ok`.
    if (!isOutage && isQueueFull(reply, step))
      throw fail("TOO_LARGE", {
        object: this.#object.object,
        what: "has too many waiting calls for one key or group",
        remedy: "Use wait, reserve fewer calls at once, or give a shorter waitMs.",
      });
    return result;
  }

  async wait(key: Name, call?: WaitOptions & CostOptions): Promise<Reservation | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true, waitMs: true });
    const step = { ...this.#step(key, call), mayRefund: true };
    const decision = this.#refusal ?? (await waitForTurn(this.#object, this.#decider, step, call));
    return this.#reserved(key, step, decision);
  }

  async settle(key: Name, id: string, cost: number): Promise<Accepted | Refused<"outage">> {
    if (this.#refusal !== undefined)
      throw this.#object.invalid("has the rate 0", "Settle with the rate that has reserved.");
    return await settleById(this.#object, this.#decider, this.#step(key), id, cost);
  }

  async reset(key: Name, options?: CallOptions): Promise<Deleted> {
    const [own = ""] = this.#step(key).keys;
    const existed = await this.#object.delete(own as never, options);
    this.#decider.noteReset(own);
    const [{ rate, algorithm } = {}] = this.#policies;
    return deleteResult(`key ${nameText(key, "key")} for the rate ${rate} (${algorithm})`, existed);
  }

  async get(key: Name, options?: CallOptions): Promise<LimitUsage> {
    const read = { ...this.#step(key), cost: 0 };
    const { left } =
      this.#refusal?.[0] ?? unpackReply(await this.#object.step(take, read, options));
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
    if (!this.#isSweepable) requireSweepable(object.withNamespace(object.prefix));
    this.#isSweepable = true;
    if (cost !== 1) object.requireCount("cost", cost);
    if (cost > this.#costMax)
      throw object.invalid(
        `cost ${cost} exceeds the maximum burst of ${this.#costMax}`,
        "Raise rate or burst.",
      );
    // A string is always a single key part, even if it contains "/", because it may be user input.
    const parts =
      typeof key === "object" ? key.map((part) => keyPart(`${part}`)) : [keyPart(`${key}`)];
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
      policies: this.#currentPolicies(),
      cost,
      blockMs,
      waitMs: Math.min(waitMs, Number.MAX_SAFE_INTEGER),
    };
  }

  #currentPolicies(): readonly RatedPolicy[] {
    return (this.#policies = currentPolicies(this.#object, this.#policies, this.#options.timeZone));
  }

  #reserved(key: Name, step: TakeStep, decision: Decision, delayMs = 0): Reservation | NotAdmitted {
    const result = this.#result(key, decision);
    if (!result.ok) return result;
    const current = (): TakeStep => ({ ...step, policies: this.#currentPolicies() });
    return { ...result, delayMs, ...reservationOf(this.#object, this.#decider, current, decision) };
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

/** Returns undefined unless a rate is 0. Such a call can never succeed, so it is told to wait one period. */
function refusalOf(policies: readonly RatedPolicy[]): Decision | undefined {
  const refusedBy = policies.findIndex(({ count }) => count === 0);
  const delayMs = policies[refusedBy]?.periodMs;
  if (delayMs === undefined) return undefined;
  const left = policies.map(() => ({ free: 0, resetMs: delayMs, mark: [] }));
  return [{ ok: false, delayMs, refusedBy, taken: 0, blockedMs: 0, left }, false];
}

/** Throws INVALID unless `key` is a valid name. */
function requireKey(on: PrimitiveObject, key: Name): void {
  if (isPart(key)) return;
  const parts: readonly unknown[] = Array.isArray(key) ? key : [];
  const at = parts.findIndex((part) => !isPart(part));
  if (parts.length > 0 && at < 0) return;
  const [what, given] = at < 0 ? ["the key", key] : [`part ${at + 1} of the key`, parts[at]];
  throw on.invalid(
    `${what} is ${formatValue(given)}`,
    'Give every call a key as text or as parts, such as "ann" or ["user", 42]. For a client that is not logged in, use ipKey(address).',
  );
}
