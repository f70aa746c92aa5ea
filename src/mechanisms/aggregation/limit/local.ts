/**
 * What a process decides without the backend: from a share that it has taken ahead, or during an outage.
 *
 * Invariants:
 * I1 a share ends a twentieth of the period after it was asked for, so no period has more than 5 % above the rate.
 * I2 what is left of a share goes back with the next call.
 */
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { lru } from "../../kit/lru.ts";
import type { State } from "./algorithms.ts";
import type { LimitOptions } from "./policy.ts";
import type { Ask, Reply, TakeStep } from "./procedures.ts";
import { decide } from "./procedures.ts";

const PERIOD_SHARE = 1 / 20;
const SHARE_MS_MAX = 5_000;
const OUTAGE_SHARE = 1 / 10;
const OUTAGE_RETRY_MS = 1_000;

/** What one process has ahead for equal calls. */
class Share {
  #reply: Reply | undefined;
  #has = 0;
  #used = 0;
  #endsAt = -Infinity;

  /** Admits a call, if there is enough. */
  use({ cost }: Ask, now: number): Reply | undefined {
    if (this.#reply === undefined || this.#has < cost || now >= this.#endsAt) return undefined;
    this.#has -= cost;
    this.#used += cost;
    const left = this.#reply.left.map((each) => ({ ...each, free: each.free + this.#has }));
    return { ...this.#reply, left };
  }

  /** What the next call asks for besides: a busy process takes more ahead, an idle one nothing. */
  next<S extends Ask>(step: S, now: number): S {
    const most = Math.floor(Math.min(...step.policies.map(({ count }) => count)) * PERIOD_SHARE);
    const ahead = now < this.#endsAt ? Math.min(most, 2 * this.#used + step.cost) : 0;
    const back = this.#has > 0 && this.#reply ? { ...this.#reply, taken: this.#has } : undefined;
    this.#has = 0;
    return { ...step, ahead, back };
  }

  keep({ cost, policies }: Ask, reply: Reply, askedAt: number): void {
    // Calls of the same moment each bring a share: the first one says when all of it ends.
    if (this.#has === 0) {
      const lastsMs = Math.min(...policies.map(({ periodMs }) => periodMs)) * PERIOD_SHARE;
      this.#endsAt = askedAt + Math.min(SHARE_MS_MAX, lastsMs);
      [this.#reply, this.#used] = [reply, 0];
    }
    this.#has += Math.max(0, reply.taken - cost);
  }
}

export function shareOf({ keyspace, prefix }: CommitmentLayer, step: TakeStep): Share {
  return lru(keyspace, `limit share ${prefix}${JSON.stringify(step)}`, new Share());
}

/** Decides during an outage. */
export function decideAlone(
  { keyspace, prefix, clock }: CommitmentLayer,
  onOutage: LimitOptions["onOutage"],
  step: TakeStep,
): Reply {
  if (onOutage !== "local-share") {
    const [ok, delayMs] = onOutage === "open" ? [true, 0] : [false, OUTAGE_RETRY_MS];
    return { ok, delayMs, refusedBy: 0, taken: 0, left: [{ free: 0, resetMs: 0, mark: [] }] };
  }
  const policies = step.policies.map((policy) => {
    const burst = Math.max(step.cost, Math.floor(policy.burst * OUTAGE_SHARE));
    const count = policy.count * OUTAGE_SHARE;
    return { ...policy, algorithm: "token-bucket" as const, count, burst };
  });
  const held = step.keys.map((key) =>
    lru(keyspace, `limit outage ${prefix}${key}`, { state: [] as State }),
  );
  const found = held.map(({ state }) => state);
  const { reply, states = found } = decide(found, { ...step, policies }, clock.monotonicMs());
  for (const [i, each] of held.entries()) each.state = states[i] ?? [];
  return reply;
}
