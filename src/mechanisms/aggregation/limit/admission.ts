/**
 * Decides whether a call fits its policies. The backend runs this code, and so does a process that
 * admits calls by itself during an outage.
 */
import { RULES, UNUSED, type Policy, type State } from "./algorithms.ts";

export interface TakeRequest {
  /** The call must fit every policy. */
  readonly policies: readonly Policy[];
  /** A cost of 0 reads the state without taking capacity. */
  readonly cost: number;
  /** The longest delay that the caller accepts. */
  readonly waitMs: number;
  /** Extra capacity to take in advance, if plenty is available. */
  readonly ahead?: number | undefined;
  /** If true, the reply has the marks that a refund needs. */
  readonly mayRefund?: boolean | undefined;
  /** Unused capacity to refund, from an earlier reply. */
  readonly back?: Pick<Reply, "taken" | "left"> | undefined;
}

export interface Reply {
  readonly ok: boolean;
  /**
   * How long the caller must wait. After this delay, an admitted call proceeds and a refused call
   * can retry.
   */
  readonly delayMs: number;
  /**
   * The index of the policy that requires the longest wait. Meaningful only if the call was
   * refused.
   */
  readonly refusedBy: number;
  readonly taken: number;
  /**
   * The state of each policy after this call: its remaining capacity, the time until all capacity
   * is available again, and the data that `refund` needs.
   */
  readonly left: readonly Left[];
}

interface Left {
  readonly free: number;
  readonly resetMs: number;
  readonly mark: State;
}

/**
 * The largest fraction of the remaining capacity that a process may take in advance. This prevents
 * hoarding when little is left.
 */
const SHARE_OF_FREE = 1 / 8;

/**
 * Admits or refuses a request, given the states of its keys. The returned `states` is undefined if
 * nothing changes.
 */
export function decide(
  found: readonly State[],
  { policies, cost, waitMs, ahead = 0, mayRefund = false, back }: TakeRequest,
  backendNow: number,
): { readonly reply: Reply; readonly states: readonly State[] | undefined } {
  let now = backendNow;
  for (const state of found) now = Math.max(now, state[1] ?? 0);
  let at = -Infinity;
  let refusedBy = 0;
  let free = Infinity;
  const states = policies.map((policy, i) => {
    const rules = RULES[policy.algorithm];
    const mark = back?.left[i]?.mark;
    let state = found[i] ?? UNUSED;
    if (back !== undefined && mark !== undefined && state.length > 0)
      state = rules.refund(state, now, policy, back.taken, mark);
    const fitsAt = rules.availableAt(state, now, policy, cost);
    if (fitsAt > at) {
      at = fitsAt;
      refusedBy = i;
    }
    free = Math.min(free, rules.free(state, now, policy));
    return state;
  });
  const ok = at - now <= waitMs;
  const spare = Math.floor((free - cost) * SHARE_OF_FREE);
  const taken = ok && cost > 0 ? cost + Math.max(0, Math.min(ahead, spare)) : 0;
  const left = policies.map((policy, i) => {
    const rules = RULES[policy.algorithm];
    let state = states[i] ?? UNUSED;
    if (taken > 0) states[i] = state = rules.take(state, now, policy, taken, at);
    return {
      free: Math.max(0, Math.floor(rules.free(state, now, policy) + 1e-6)),
      resetMs: Math.ceil(rules.availableAt(state, now, policy, policy.burst) - now),
      mark: mayRefund ? rules.mark(state, policy, at) : UNUSED,
    };
  });
  const reply = { ok, delayMs: Math.ceil(at - now), refusedBy, taken, left };
  return { reply, states: taken > 0 || back !== undefined ? states : undefined };
}

/**
 * A reply as it is sent and logged. Each policy has `[free, resetMs, ...mark]`. With field names, it
 * would be four times as long.
 */
export type PackedReply = readonly [
  ok: boolean,
  delayMs: number,
  refusedBy: number,
  taken: number,
  left: readonly (readonly number[])[],
];

export function packReply({ ok, delayMs, refusedBy, taken, left }: Reply): PackedReply {
  const packed = left.map(({ free, resetMs, mark }) =>
    mark.length === 0 ? [free, resetMs] : [free, resetMs, ...mark],
  );
  return [ok, delayMs, refusedBy, taken, packed];
}

export function unpackReply([ok, delayMs, refusedBy, taken, packed]: PackedReply): Reply {
  const left = packed.map((each) => ({
    free: each[0] ?? 0,
    resetMs: each[1] ?? 0,
    mark: each.slice(2),
  }));
  return { ok, delayMs, refusedBy, taken, left };
}
