/**
 * The procedures of rate limits. Each key is stored as one entry that holds a few numbers.
 *
 * Invariants:
 * - I1 A step counts against all of its keys or against none. A refusal writes nothing, unless
 *   it starts a block.
 * - I2 The time of a key never goes backwards, even if its calls use different clocks.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { BatchProcedure } from "../../kit/batch.ts";
import { batchProcedure } from "../../kit/batch.ts";
import { sweepLater, sweepProcedure } from "../../kit/sweep.ts";
import type { Policy, State } from "./algorithms.ts";
import { RULES } from "./algorithms.ts";
import * as is from "../../kit/schema.ts";

export interface TakeRequest {
  /** The call must fit every policy. */
  readonly policies: readonly Policy[];
  /** A cost of 0 reads the state without taking capacity. */
  readonly cost: number;
  /** The longest delay that the caller accepts. */
  readonly waitMs: number;
  /** Extra capacity to take in advance, if plenty is available. */
  readonly ahead?: number | undefined;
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
  readonly left: readonly {
    readonly free: number;
    readonly resetMs: number;
    readonly mark: State;
  }[];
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
  { policies, cost, waitMs, ahead = 0, back }: TakeRequest,
  backendNow: number,
): { readonly reply: Reply; readonly states: readonly State[] | undefined } {
  const now = Math.max(backendNow, ...found.map(([, time = 0]) => time));
  const all = policies.map((policy, i) => {
    const [rules, state, mark] = [RULES[policy.algorithm], found[i] ?? [], back?.left[i]?.mark];
    const isRefund = back !== undefined && mark !== undefined && state.length > 0;
    const before = isRefund ? rules.refund(state, now, policy, back.taken, mark) : state;
    const free = rules.free(before, now, policy);
    return { policy, rules, before, free, fits: rules.availableAt(before, now, policy, cost) };
  });
  const at = Math.max(...all.map(({ fits }) => fits));
  const ok = at - now <= waitMs;
  const spare = Math.floor((Math.min(...all.map(({ free }) => free)) - cost) * SHARE_OF_FREE);
  const taken = ok && cost > 0 ? cost + Math.max(0, Math.min(ahead, spare)) : 0;
  const states = all.map(({ policy, rules, before }) =>
    taken === 0 ? before : rules.take(before, now, policy, taken, at),
  );
  const left = all.map(({ policy, rules }, i) => {
    const state = states[i] ?? [];
    return {
      free: Math.max(0, Math.floor(rules.free(state, now, policy) + 1e-6)),
      resetMs: Math.ceil(rules.availableAt(state, now, policy, policy.burst) - now),
      mark: rules.mark(state, policy, at),
    };
  });
  const refusedBy = all.findIndex(({ fits }) => fits === at);
  const reply = { ok, delayMs: Math.ceil(at - now), refusedBy, taken, left };
  return { reply, states: taken > 0 || back !== undefined ? states : undefined };
}

export interface TakeStep extends TakeRequest {
  /** The common prefix of all keys of the limit. */
  readonly prefix: string;
  /** One key per policy. */
  readonly keys: readonly string[];
  /** How long to block the first key if its policy refuses the call. */
  readonly blockMs?: number | undefined;
}

/** A call has the policy of its key, and may have one for its group. */
const POLICIES_MAX = 2;
const policySchema = is.struct<Policy>({
  algorithm: is.oneOf(...(Object.keys(RULES) as Policy["algorithm"][])),
  count: is.positive,
  periodMs: is.positive,
  burst: is.positive,
});
const amount = is.between(0, Number.MAX_SAFE_INTEGER);
const leftSchema = is.shape({ free: is.number, resetMs: is.number, mark: is.list(is.number, 2) });
const takeStep = is.where(
  is.struct<TakeStep>({
    prefix: is.prefix,
    keys: is.list(is.key, POLICIES_MAX),
    policies: is.list(policySchema, POLICIES_MAX),
    cost: is.count,
    waitMs: is.durationMs,
    blockMs: is.optional(is.positive),
    ahead: is.optional(amount),
    back: is.optional(is.shape({ taken: amount, left: is.list(leftSchema, POLICIES_MAX) })),
  }),
  "a step with one key under its prefix for each policy",
  ({ prefix, keys, policies }) =>
    keys.length > 0 &&
    keys.length === policies.length &&
    keys.every((key) => key.startsWith(prefix)),
);

/** Takes capacity for a batch of calls. Cost: each call reads and writes one key per policy. */
export const take: BatchProcedure<TakeStep, Reply> = batchProcedure(
  "aggregation/limit/take@2",
  takeStep,
  (tx, { prefix, keys, blockMs, ...request }) => {
    const { now } = tx;
    const kvs = keys.map((key) => tx.get(key as Bytes));
    if (!kvs.includes(undefined)) tx.useReserve("work");
    const found = kvs.map((kv) => entryOf(kv, now));
    const write = (i: number, entry: Entry): void => {
      const [key, end] = [keys[i] as Bytes, expiryOf(entry)];
      if (end > now) {
        tx.put(key, encodeEntry(entry, now));
        if (kvs[i] === undefined) sweepLater(tx, sweep, prefix, end);
      } else if (kvs[i] !== undefined) tx.delete(key);
    };
    const before = found.map(({ state }) => state);
    const blockedMs = (found[0]?.blockedUntil ?? 0) - now;
    // No delay is short enough for a blocked key, so its call takes nothing.
    const { reply, states } = decide(
      before,
      blockedMs > 0 ? { ...request, waitMs: -1 } : request,
      now,
    );
    for (const [i, state] of (states ?? []).entries())
      write(i, { state, blockedUntil: found[i]?.blockedUntil ?? 0 });
    if (blockedMs > 0) return blocked(reply, blockedMs);
    if (reply.ok || reply.refusedBy !== 0 || blockMs === undefined || request.cost === 0)
      return reply;
    write(0, { state: (states ?? before)[0] ?? [], blockedUntil: Math.ceil(now) + blockMs });
    return blocked(reply, Math.ceil(now) + blockMs - now);
  },
);

/** Turns a refusal by the rate into a refusal by the block of the first key. */
function blocked(reply: Reply, forMs: number): Reply {
  const delayMs = Math.max(reply.delayMs, Math.ceil(forMs));
  const left = reply.left.map((each, i) =>
    i > 0 ? each : { ...each, free: 0, resetMs: Math.max(each.resetMs, delayMs) },
  );
  return { ...reply, refusedBy: 0, delayMs, left };
}

/** Stored as the numbers of `state`. While the key is blocked, `;` and `blockedUntil` follow. */
interface Entry {
  readonly state: State;
  readonly blockedUntil: number;
}

function encodeEntry({ state, blockedUntil }: Entry, now: number): Bytes {
  const numbers = state.map((each) => Number(each.toFixed(6))).join(" ");
  return (blockedUntil > now ? `${numbers};${blockedUntil}` : numbers) as Bytes;
}

/** Returns undefined for a malformed value. */
function parseEntry({ value }: KeyValue): Entry | undefined {
  const [numbers = "", block = "0"] = value.split(";", 2);
  const state = numbers.split(" ").map((each) => (each === "" ? NaN : Number(each)));
  const blockedUntil = Number(block);
  const isValid =
    state.length % 2 === 0 && state.every(Number.isFinite) && Number.isFinite(blockedUntil);
  return isValid ? { state, blockedUntil } : undefined;
}

function expiryOf({ state: [end = 0], blockedUntil }: Entry): number {
  return Math.max(end, blockedUntil);
}

/**
 * An entry is ignored if its timestamp is more than this far in the future. Such a timestamp comes
 * from a faulty clock, and would block the key until that time.
 */
const CLOCK_SKEW_MS_MAX = 60_000;

/** Parses an entry. Any client can write under the prefix, so a malformed entry counts as empty. */
function entryOf(kv: KeyValue | undefined, now: number): Entry {
  const entry = kv && parseEntry(kv);
  const [, time = Infinity] = entry?.state ?? [];
  return entry !== undefined && time <= now + CLOCK_SKEW_MS_MAX
    ? entry
    : { state: [], blockedUntil: 0 };
}

export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "aggregation/limit/sweep@2",
  (kv) => {
    const entry = parseEntry(kv);
    return entry && expiryOf(entry);
  },
);
