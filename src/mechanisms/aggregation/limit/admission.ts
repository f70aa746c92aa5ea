/**
 * Decides whether a call fits its policies. The backend runs this code, and so does a process that
 * admits calls by itself during an outage.
 */
import { RULES } from "./algorithms.ts";
import { type Policy, type Refund, type State, UNUSED } from "./rules.ts";

export interface TakeRequest {
  /** The call must fit every policy. */
  readonly policies: readonly Policy[];
  /** A cost of 0 reads the state without taking capacity. */
  readonly cost: number;
  /** The longest delay that the caller accepts. */
  readonly waitMs: number;
  /** The call may not run before this delay has passed. */
  readonly afterMs?: number | undefined;
  /** Extra capacity to take in advance, if plenty is available. */
  readonly ahead?: number | undefined;
  /** If true, the reply includes each policy's `mark`: the data that a refund needs. */
  readonly mayRefund?: boolean | undefined;
  /** Unused capacity to refund, from earlier replies. */
  readonly back?: readonly Pick<Reply, "taken" | "left">[] | undefined;
  /** Capacity that an earlier call has used beyond its reservation. It is never refused. */
  readonly debt?: number | undefined;
}

export interface Reply {
  readonly ok: boolean;
  /**
   * How long the caller must wait. After this delay, an admitted call proceeds and a refused call
   * can retry.
   */
  readonly delayMs: number;
  /** 1 if the group's policy alone requires the delay, and otherwise 0. */
  readonly refusedBy: number;
  readonly taken: number;
  /** How long the first key stays blocked, or 0. */
  readonly blockedMs: number;
  /**
   * The state of each policy after this call: its remaining capacity, the time until all capacity
   * is available again, and the data that `refund` needs.
   */
  readonly left: readonly Left[];
}

export interface Left {
  readonly free: number;
  readonly resetMs: number;
  readonly mark: State;
}

/**
 * The largest fraction of the remaining capacity that a process may take in advance. This prevents
 * hoarding when little is left.
 */
export const SHARE_OF_FREE = 1 / 8;

/** Limits the search for a time that fits both policies. Each round skips one fully booked interval. */
export const ROUNDS_MAX = 32;

/** Returns the earliest time from `from` at which a call fits every policy. */
function fitsAt(states: readonly State[], request: TakeRequest, from: number): number {
  const { policies, cost } = request;
  let at = from;
  // `fitting` counts the policies in a row that accept `at`.
  for (let turn = 0, fitting = 0; fitting < policies.length; turn++) {
    // Stop searching. Any call fits once the usage in all states has expired.
    if (turn === 2 * ROUNDS_MAX) return Math.max(at, ...states.map(([end = 0]) => end));
    const i = turn % policies.length;
    const policy = policies[i] as Policy;
    const next = RULES[policy.algorithm].availableAt(states[i] ?? UNUSED, at, policy, cost);
    [at, fitting] = [next, next > at ? 1 : fitting + 1];
  }
  return at;
}

/**
 * Each call reads its whole state, so waiters may not grow one beyond this many numbers. That is
 * 2,000 times in a window, or about 1,000 bookings or 10,000 turns in a token bucket.
 */
export const STATE_MAX = 4_002;

/**
 * Reports whether a turn at `at` has no room. A key and its group may together have twice `STATE_MAX`.
 * So the keys with the longest queues stop first, and leave room in the group for the others.
 */
function overflows(
  states: readonly State[],
  request: TakeRequest,
  now: number,
  at: number,
): boolean {
  let total = 0;
  return request.policies.some((policy, i) => {
    const [rules, state] = [RULES[policy.algorithm], states[i] ?? UNUSED];
    const [size, room] = [rules.size(state), (i + 1) * STATE_MAX - total];
    total += size;
    if (size + 4 <= room) return false;
    // Measure the state after `take`, because `take` drops the bookings that are in the past.
    return rules.size(rules.take(state, now, policy, request.cost, at)) > Math.max(room, size);
  });
}

/** A debt may be this many times the burst. That bounds the work of `withDebt`. */
export const DEBT_BURSTS_MAX = 100;

/** Takes what is free now, and books the rest like calls that wait. So it delays no call that has its turn. */
function withDebt(before: State, now: number, policy: Policy, debt: number): State {
  const rules = RULES[policy.algorithm];
  const free = Math.min(debt, Math.floor(rules.free(before, now, policy) + 1e-6));
  let state = free > 0 ? rules.take(before, now, policy, free, now) : before;
  for (let left = debt - Math.max(0, free); left > 0;) {
    if (rules.size(state) >= STATE_MAX) return rules.take(state, now, policy, left, now);
    // Fill fixed windows one by one, or a call could use the rest of an earlier one.
    const room =
      policy.algorithm === "fixed-window"
        ? rules.free(state, rules.availableAt(state, now, policy, 1), policy)
        : policy.burst;
    const part = Math.min(left, Math.max(1, room));
    state = rules.take(state, now, policy, part, rules.availableAt(state, now, policy, part));
    left -= part;
  }
  return state;
}

export interface Decided {
  readonly reply: Reply;
  /** Undefined if nothing changes. */
  readonly states: readonly State[] | undefined;
  /** True if the first policy alone refuses the call. */
  readonly exceedsOwn: boolean;
}

/** Admits or refuses a request, given the states of its keys. */
export function decide(found: readonly State[], request: TakeRequest, backendNow: number): Decided {
  const { policies, cost, waitMs, afterMs = 0, ahead = 0, mayRefund = false, back, debt } = request;
  let now = backendNow;
  for (const state of found) now = Math.max(now, state[1] ?? 0);
  let free = Infinity;
  const states = policies.map((policy, i) => {
    const rules = RULES[policy.algorithm];
    const refunds = back
      ?.map(({ taken, left }): Refund => [taken, left[i]?.mark ?? UNUSED])
      .filter(([, mark]) => mark.length > 0);
    let state = found[i] ?? UNUSED;
    if (refunds !== undefined && refunds.length > 0 && state.length > 0)
      state = rules.refund(state, now, policy, refunds);
    if (debt !== undefined) state = withDebt(state, now, policy, debt);
    if (ahead > 0) free = Math.min(free, rules.free(state, now, policy));
    return state;
  });
  const at = fitsAt(states, request, now + afterMs);
  const ok = at - now <= waitMs && !(at > now && cost > 0 && overflows(states, request, now, at));
  const [ownAt = at, groupAt = now] =
    at > now && policies.length > 1
      ? policies.map((each, i) =>
          RULES[each.algorithm].availableAt(states[i] ?? [], now, each, cost),
        )
      : [];
  const refusedBy = groupAt >= at && groupAt > ownAt ? 1 : 0;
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
  const reply = { ok, delayMs: Math.ceil(at - now), refusedBy, taken, blockedMs: 0, left };
  const hasChanged = taken > 0 || back !== undefined || debt !== undefined;
  return { reply, states: hasChanged ? states : undefined, exceedsOwn: ownAt - now > waitMs };
}

/** Reports whether a call was refused only because the state would grow beyond `STATE_MAX`. */
export function isQueueFull({ ok, blockedMs, delayMs }: Reply, { waitMs }: TakeRequest): boolean {
  return !ok && blockedMs === 0 && delayMs <= waitMs;
}

/**
 * A reply as it is sent and logged: `ok`, `delayMs`, `refusedBy`, and `taken` or, for a refusal,
 * `blockedMs`. For each policy, a length-prefixed list follows: `free`, `resetMs` and the mark.
 */
export type PackedReply = readonly number[];

export function packReply({ ok, delayMs, refusedBy, taken, blockedMs, left }: Reply): PackedReply {
  const packed = [ok ? 1 : 0, delayMs, refusedBy, ok ? taken : blockedMs];
  for (const { free, resetMs, mark } of left) packed.push(2 + mark.length, free, resetMs, ...mark);
  return packed;
}

export function unpackReply(packed: PackedReply): Reply {
  const get = (at: number): number => packed[at] ?? 0;
  const left: Left[] = [];
  for (let at = 4; at < packed.length;) {
    const mark = get(at) > 2 ? packed.slice(at + 3, at + 1 + get(at)) : UNUSED;
    left.push({ free: get(at + 1), resetMs: get(at + 2), mark });
    at += 3 + mark.length;
  }
  const ok = get(0) === 1;
  const [taken, blockedMs] = [ok ? get(3) : 0, ok ? 0 : get(3)];
  return { ok, delayMs: get(1), refusedBy: get(2), taken, blockedMs, left };
}
