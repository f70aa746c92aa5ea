/**
 * Rate limits: how often something may happen, for all processes together.
 *
 * - A call needs room in its own limit and in the one around it, or it counts in neither.
 * - Time is the backend's. Each call brings its own rate, which applies to what was taken before, too.
 * - If the backend does not answer in time, `onOutage` decides. Only a limit that is used up is the caller's fault.
 */
import { QuorateError } from "../../../base/errors.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { sleep } from "../../../base/ports/clock.ts";
import type { WaitOptions } from "../../kit/follow.ts";
import { summaries, whyStopped } from "../../kit/follow.ts";
import type { Name } from "../../kit/name.ts";
import { keyPart, nameText } from "../../kit/name.ts";
import type { Kind, PrimitiveObject, Refused } from "../../kit/object.ts";
import { objectOf } from "../../kit/object.ts";
import { type Accepted, type Deleted, deleted } from "../../kit/results.ts";
import { decideAlone, shareOf } from "./local.ts";
import type { LimitOptions, RatedPolicy } from "./policy.ts";
import { policiesOf } from "./policy.ts";
import type { Reply, TakeStep } from "./procedures.ts";
import { take } from "./procedures.ts";
import type { Admitted, NotAdmitted } from "./result.ts";
import { resultOf } from "./result.ts";

export const LIMIT: Kind = {
  name: "limit",
  under: "l",
  requires: { consistency: "linearizable" },
};

export interface CostOptions {
  /** How many of the rate the call takes; default 1. */
  readonly cost?: number | undefined;
}

export interface Reservation extends Admitted {
  /** How long to wait before it may happen; 0 unless `waitMs` was given. */
  readonly delayMs: number;
  /** Gives back what has not flowed back by itself, because it did not happen. Never throws. */
  cancel(): Promise<Accepted | Refused<"outage">>;
}

export interface LimitExplanation {
  readonly object: string;
  readonly key: string;
  readonly rate: string;
  readonly remaining: number;
  /** When everything is free again, if nobody comes. */
  readonly resetMs: number;
}

export interface LimitSummary {
  readonly object: string;
  /** How many keys have used a part of their rate. */
  readonly keys: number;
}

export interface LimitHandle {
  readonly name: string;
  /**
   * Whether it may happen now. `timeoutMs` (default 1 s) is how long the backend may take before `onOutage` decides.
   * Cost: 1 round trip and flush, shared by all callers of this process; no flush if it is refused.
   */
  allow(key: Name, options?: CallOptions & CostOptions): Promise<Admitted | NotAdmitted>;
  /** The same, and it can be given back. With `waitMs` it may also get a place in the future: see `delayMs`. */
  reserve(key: Name, options?: WaitOptions & CostOptions): Promise<Reservation | NotAdmitted>;
  /** Waits for its turn, in the order of asking; `limited` at once if that would take more than `waitMs` (default: no limit). */
  wait(key: Name, options?: WaitOptions & CostOptions): Promise<Admitted | NotAdmitted>;
  /** Forgets what `key` has used, not what it is within. */
  reset(key: Name, options?: CallOptions): Promise<Deleted>;
  /** What `key` has left. Without a key: how many there are. */
  explain(key: Name, options?: CallOptions): Promise<LimitExplanation>;
  explain(options?: CallOptions): Promise<LimitSummary>;
  /** What `explain(key)` says, now and when it has changed, at most once a second. */
  follow(key: Name, options?: CallOptions): AsyncGenerator<LimitExplanation, void>;
  /** The same for `explain()`. */
  watch(options?: CallOptions): AsyncGenerator<LimitSummary, void>;
}

/** A healthy backend answers in milliseconds. After a second most pauses are over, and a request can still be served. */
const TIMEOUT_MS = 1_000;

/** The limit called `name`. No I/O. Throws INVALID for a name or options that cannot be used. */
export function limit(on: OnCommitment, name: Name, options: LimitOptions): LimitHandle {
  return new Limit(on, name, options);
}

type Asked = readonly [reply: Reply, isOutage: boolean];

class Limit implements LimitHandle {
  readonly name: string;
  readonly #object: PrimitiveObject;
  readonly #options: LimitOptions;
  readonly #policies: readonly RatedPolicy[];

  constructor(on: OnCommitment, name: Name, options: LimitOptions) {
    this.#object = objectOf(on, LIMIT, name);
    this.#policies = policiesOf(this.#object, options);
    this.#options = options;
    this.name = this.#object.name;
  }

  async allow(key: Name, call?: CallOptions & CostOptions): Promise<Admitted | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true });
    const step = { ...this.#step(key, call), waitMs: 0 };
    if (this.#options.share !== true) return this.#result(key, await this.#ask(step, call));
    const share = shareOf(this.#object.layer, step);
    const askedAt = this.#object.layer.clock.monotonicMs();
    const known = share.use(step, askedAt);
    if (known !== undefined) return this.#result(key, [known, false]);
    const asked = await this.#ask(share.next(step, askedAt), call);
    if (!asked[1]) share.keep(step, asked[0], askedAt);
    return this.#result(key, asked);
  }

  async reserve(key: Name, call?: WaitOptions & CostOptions): Promise<Reservation | NotAdmitted> {
    const step = this.#step(key, call);
    const [reply, isOutage] = await this.#ask(step, call);
    const result = this.#result(key, [reply, isOutage]);
    if (!result.ok) return result;
    const giveBack: Reservation["cancel"] = async () => {
      try {
        if (!isOutage) await this.#object.step(take, { ...step, cost: 0, back: reply });
        return { ok: true, duplicate: false };
      } catch (error) {
        // If it does not arrive, it flows back with time.
        return { ok: false, reason: "outage", why: String(error) };
      }
    };
    let cancelling: ReturnType<typeof giveBack> | undefined;
    const cancel: Reservation["cancel"] = async () => {
      const duplicate = cancelling !== undefined;
      const first = await (cancelling ??= giveBack());
      return first.ok ? { ok: true, duplicate } : first;
    };
    return { ...result, delayMs: reply.delayMs, cancel };
  }

  async wait(key: Name, call?: WaitOptions & CostOptions): Promise<Admitted | NotAdmitted> {
    requireCallOptions(this.#object.object, call, { cost: true, waitMs: true });
    const { waitMs = Infinity, signal } = call ?? {};
    const { layer } = this.#object;
    const endsAt = layer.clock.monotonicMs() + waitMs;
    const following = layer.follow([signal, layer.closing]);
    try {
      for (;;) {
        const leftMs = Math.max(0, endsAt - layer.clock.monotonicMs());
        const place = await this.reserve(key, { ...call, waitMs: leftMs });
        if (!place.ok && (place.reason === "limited" || leftMs === 0)) return place;
        const pauseMs = place.ok ? place.delayMs : Math.min(leftMs, place.retryAfterMs);
        if (pauseMs > 0) await sleep(layer.clock, pauseMs, following.signal);
        if (following.signal.aborted) {
          if (place.ok) void place.cancel();
          throw whyStopped(this.#object, signal);
        }
        if (place.ok) return place;
      }
    } finally {
      following.stop();
    }
  }

  async reset(key: Name, options?: CallOptions): Promise<Deleted> {
    const existed = await this.#object.delete(this.#step(key).keys[0] as never, options);
    return deleted(`key ${nameText(key, "key")}`, existed);
  }

  explain(key: Name, options?: CallOptions): Promise<LimitExplanation>;
  explain(options?: CallOptions): Promise<LimitSummary>;
  async explain(
    key?: Name | CallOptions,
    options?: CallOptions,
  ): Promise<LimitExplanation | LimitSummary> {
    if (typeof key === "object" && !Array.isArray(key))
      return await this.#summary(key as CallOptions);
    if (key === undefined) return await this.#summary({});
    const { left } = await this.#object.step(take, { ...this.#step(key), cost: 0 }, options);
    return {
      ...{ object: this.#object.object, key: nameText(key, "key"), rate: this.#options.rate },
      remaining: Math.min(...left.map(({ free }) => free)),
      resetMs: Math.max(...left.map(({ resetMs }) => resetMs)),
    };
  }

  follow(key: Name, options: CallOptions = {}): AsyncGenerator<LimitExplanation, void> {
    requireCallOptions(this.#object.object, options, {});
    const read = (): Promise<LimitExplanation> => this.explain(key, options);
    return summaries(this.#object, options.signal, read, ({ remaining }) => `${remaining}`);
  }

  watch(options: CallOptions = {}): AsyncGenerator<LimitSummary, void> {
    requireCallOptions(this.#object.object, options, {});
    return summaries(this.#object, options.signal, () => this.#summary(options), JSON.stringify);
  }

  async #summary(options: CallOptions): Promise<LimitSummary> {
    const object = this.#object;
    // Capital letters are what keys are within; the key of the prefix itself has the deadline.
    const keys = await object.count(object.key("a"), object.key("{"), options);
    return { object: object.object, keys };
  }

  #step(key: Name, call?: WaitOptions & CostOptions): TakeStep {
    const [object, policies] = [this.#object, this.#policies];
    requireCallOptions(object.object, call, { cost: true, waitMs: true });
    const { cost = 1, waitMs = 0 } = call ?? {};
    nameText(key, `key of ${object.object}`);
    object.requireCount("cost", cost);
    const most = Math.min(...policies.map(({ burst }) => burst));
    if (cost > most)
      throw object.invalid(`cost ${cost} never fits into ${most} at once`, "Raise rate or burst.");
    // One text is one part, whatever it contains: users choose their names.
    const parts = (typeof key === "string" ? [key] : key).map((part) => keyPart(String(part)));
    const keys = policies.map(({ letter }, i) =>
      object.key(letter + parts.slice(0, parts.length - i).join("/")),
    );
    const { prefix } = object;
    return { prefix, keys, policies, cost, waitMs: Math.min(waitMs, Number.MAX_SAFE_INTEGER) };
  }

  async #ask(step: TakeStep, { signal, timeoutMs = TIMEOUT_MS }: CallOptions = {}): Promise<Asked> {
    const { layer } = this.#object;
    try {
      const reply = await this.#object.step(take, step, { signal, timeoutMs });
      return [reply, false];
    } catch (error) {
      if (!isOutage(error)) throw error;
      return [decideAlone(layer, this.#options.onOutage, step), true];
    }
  }

  #result(key: Name, [reply, outage]: Asked): Admitted | NotAdmitted {
    const about = { name: this.name, key: nameText(key, "key"), outage };
    return resultOf(about, this.#policies, reply);
  }
}

/** Whether the backend could not be asked, rather than that the call was wrong. */
function isOutage(error: unknown): boolean {
  if (!QuorateError.is(error) || error.code === "ABORTED") return false;
  return error.retry !== "never" || error.outcome === "indefinite" || error.code === "QUOTA";
}
