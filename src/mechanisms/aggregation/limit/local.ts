/**
 * Admits calls without the backend, either during an outage or from a share. A share is capacity
 * that this process has taken in advance.
 *
 * Invariants:
 * - I1 A share expires at most 1/20 of a period after it was requested, so no period exceeds the
 *   rate by more than 5 %.
 * - I2 The next request to the backend refunds the unused part of a share.
 */
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { lru } from "../../kit/lru.ts";
import { decide, type Reply, type TakeRequest } from "./admission.ts";
import type { State } from "./rules.ts";
import type { LimitOptions } from "./policy.ts";
import type { TakeStep } from "./procedures.ts";

const PERIOD_SHARE = 1 / 20;
const SHARE_MS_MAX = 5_000;
const OUTAGE_SHARE = 1 / 10;
const OUTAGE_RETRY_MS = 1_000;

/** Capacity that this process has taken in advance for calls with identical parameters. */
class Share {
  #reply: Reply | undefined;
  #available = 0;
  #used = 0;
  #expiresAt = -Infinity;

  /**
   * Admits a call using capacity taken in advance. Returns undefined if too little is left or the
   * capacity has expired.
   */
  use({ cost }: TakeRequest, now: number): Reply | undefined {
    if (this.#reply === undefined || this.#available < cost || now >= this.#expiresAt)
      return undefined;
    this.#available -= cost;
    this.#used += cost;
    const left = this.#reply.left.map((each) => ({ ...each, free: each.free + this.#available }));
    return { ...this.#reply, left };
  }

  /**
   * Returns a copy of the request `step` with two additions: a refund of unused capacity, and a
   * request for new capacity in advance. The busier the process, the more it requests. An idle
   * process requests none.
   */
  next<S extends TakeRequest>(step: S, now: number): S {
    const maxShare = Math.floor(
      Math.min(...step.policies.map(({ count }) => count)) * PERIOD_SHARE,
    );
    const ahead = now < this.#expiresAt ? Math.min(maxShare, 2 * this.#used + step.cost) : 0;
    const back =
      this.#available > 0 && this.#reply ? { ...this.#reply, taken: this.#available } : undefined;
    this.#available = 0;
    return { ...step, ahead, mayRefund: true, back };
  }

  keep({ cost, policies }: TakeRequest, reply: Reply, requestedAt: number): void {
    // Concurrent requests may each bring back extra capacity. The first reply sets when all of that
    // capacity expires.
    if (this.#available === 0) {
      const lastsMs = Math.min(...policies.map(({ periodMs }) => periodMs)) * PERIOD_SHARE;
      this.#expiresAt = requestedAt + Math.min(SHARE_MS_MAX, lastsMs);
      [this.#reply, this.#used] = [reply, 0];
    }
    this.#available += Math.max(0, reply.taken - cost);
  }
}

export function shareOf({ keyspace, prefix }: CommitmentLayer, step: TakeStep): Share {
  return lru(keyspace, `limit share ${prefix}${JSON.stringify(step)}`, new Share());
}

/** Applies the `onOutage` policy to a call. */
export function decideLocally(
  { keyspace, prefix, clock }: CommitmentLayer,
  onOutage: LimitOptions["onOutage"],
  step: TakeStep & TakeRequest,
): Reply {
  if (onOutage !== "local-share") {
    const ok = onOutage === "open";
    const delayMs = Math.max(step.afterMs ?? 0, ok ? 0 : OUTAGE_RETRY_MS);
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
