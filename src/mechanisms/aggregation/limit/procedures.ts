/**
 * The procedures of rate limits. Each key is stored as one entry that holds a few numbers, and
 * more while calls wait. On Redis, `backends/redis/limits` repeats them as a script.
 *
 * Invariants:
 * - I1 A step counts against all of its keys or against none. A refusal writes nothing, unless
 *   it starts a block.
 * - I2 The time of a key never goes backwards, even if its calls use different clocks.
 * - I3 A refund applies only to the entry that counted its call, and not to one made after a reset.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { DEADLINE_BYTES_MAX } from "../../../contract/deadline.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { BATCH_KEYS_MAX, type Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import { sweepLater, sweepProcedure } from "../../kit/records/sweep.ts";
import {
  DEBT_BURSTS_MAX,
  decide,
  type Decided,
  type Left,
  packReply,
  type PackedReply,
  type Reply,
} from "./admission.ts";
import { RULES } from "./algorithms.ts";
import { encodeEntry, type Entry, entryKeyUnder, expiryOf, parseEntry } from "./entry.ts";
import { type Policy, UNUSED } from "./rules.ts";
import * as is from "../../kit/records/schema.ts";

/** A call has the policy of its key, and may have one for its group. */
const POLICIES_MAX = 2;
const policySchema = is.struct<Policy>({
  algorithm: is.oneOf(...(Object.keys(RULES) as Policy["algorithm"][])),
  count: is.positive,
  periodMs: is.positive,
  burst: is.positive,
  edges: is.optional(is.list(is.instantMs, 8)),
});
const amount = is.between(0, Number.MAX_SAFE_INTEGER);
const leftSchema = is.shape({ free: is.number, resetMs: is.number, mark: is.list(is.number, 4) });
const backSchema = is.shape({ taken: amount, left: is.list(leftSchema, POLICIES_MAX) });
/** One step refunds at most this many calls. */
export const REFUNDS_MAX = 128;

export const takeStep = is.where(
  is.shape({
    /** The common prefix of all keys of the limit. */
    prefix: is.prefix,
    /** One key per policy. A folded step has the keys of several calls, one call after another. */
    keys: is.list(is.key, BATCH_KEYS_MAX),
    policies: is.list(policySchema, POLICIES_MAX),
    cost: is.count,
    waitMs: is.durationMs,
    /** How long to block the first key if its policy refuses the call. */
    blockMs: is.optional(is.positive),
    ahead: is.optional(amount),
    mayRefund: is.optional(is.flag),
    back: is.optional(is.list(backSchema, REFUNDS_MAX)),
    debt: is.optional(is.positive),
  }),
  "a step with one key under its prefix for each policy, and a limited debt",
  ({ prefix, keys, policies, debt = 0 }) =>
    policies.every(({ burst }) => debt <= DEBT_BURSTS_MAX * burst) &&
    keys.length > 0 &&
    keys.length % policies.length === 0 &&
    keys.every((key) => key.startsWith(prefix)),
);
export type TakeStep = is.Read<typeof takeStep>;

/** Takes capacity for a batch of calls. Cost: each call reads and writes one key per policy. */
export const take: BatchProcedure<TakeStep, PackedReply> = batchProcedure(
  "aggregation/limit/take@4",
  takeStep,
  (tx, step) => packReply(takeOne(tx, step)),
  { fold, unfold },
);

function takeOne(tx: Tx, step: TakeStep): Reply {
  const { now } = tx;
  const { prefix, keys, blockMs, cost, mayRefund } = step;
  const kvs = keys.map((key) => tx.get(key as Bytes));
  if (!kvs.includes(undefined)) tx.useReserve("work");
  const found = kvs.map((kv) => entryOf(kv, now));
  const write = (i: number, entry: Entry): void => {
    const key = keys[i] as Bytes;
    const end = expiryOf(entry);
    if (end > now) {
      tx.put(key, encodeEntry(entry, step.policies[i] as Policy, now));
      if (kvs[i] === undefined) sweepLater(tx, sweep, prefix, end);
    } else if (kvs[i] !== undefined) tx.delete(key);
  };
  const before = found.map(({ state }) => state);
  const back = step.back?.map(({ taken, left }) => ({ taken, left: left.map(markedFor(found)) }));
  // `waitMs: -1` forces a refusal, so a blocked key uses no capacity.
  const decideUntil = (blockedUntil: number): Decided =>
    blockedUntil > now
      ? decide(before, { ...step, back, waitMs: -1, afterMs: blockedUntil - now }, now)
      : decide(before, back === undefined ? step : { ...step, back }, now);
  let blockedUntil = found[0]?.blockedUntil ?? 0;
  let decided = decideUntil(blockedUntil);
  const blocks = blockMs !== undefined && blockedUntil <= now && decided.exceedsOwn && cost > 0;
  if (blocks) decided = decideUntil((blockedUntil = Math.ceil(now) + blockMs));
  const { reply, states = blocks ? before.slice(0, 1) : [] } = decided;
  const entries = states.map((state, i): Entry => {
    const old = found[i] ?? NO_ENTRY;
    const since = old.since || (mayRefund === true ? Math.ceil(now) : 0);
    return { state, since, blockedUntil: i === 0 ? blockedUntil : 0 };
  });
  entries.forEach((entry, i) => write(i, entry));
  if (blockedUntil > now) return blocked(reply, Math.ceil(blockedUntil - now));
  if (mayRefund !== true) return reply;
  const left = reply.left.map((each, i) => ({
    ...each,
    mark: [entries[i]?.since ?? 0, ...each.mark],
  }));
  return { ...reply, left };
}

/** Returns a function that keeps a mark only if it was made for the entry of its policy (I3). */
function markedFor(entries: readonly Entry[]): (left: Left, i: number) => Left {
  return ({ mark: [since, ...mark], ...left }, i) => ({
    ...left,
    mark: since === entries[i]?.since ? mark : UNUSED,
  });
}

/** Joins neighbouring steps that differ only in their keys. */
function fold(steps: readonly TakeStep[]): readonly TakeStep[] {
  const folded: (TakeStep & { readonly keys: string[] })[] = [];
  for (const step of steps) {
    const last = folded.at(-1);
    if (last !== undefined && isAlike(last, step)) last.keys.push(...step.keys);
    else folded.push({ ...step, keys: [...step.keys] });
  }
  return folded;
}

function isAlike(a: TakeStep, b: TakeStep): boolean {
  return (
    a.policies === b.policies &&
    a.prefix === b.prefix &&
    a.cost === b.cost &&
    a.waitMs === b.waitMs &&
    a.blockMs === b.blockMs &&
    a.ahead === b.ahead &&
    a.mayRefund === b.mayRefund &&
    a.back === b.back &&
    a.debt === b.debt
  );
}

function unfold(step: TakeStep): readonly TakeStep[] {
  const { keys, policies } = step;
  const steps: TakeStep[] = [];
  for (let at = 0; at < keys.length; at += policies.length)
    steps.push({ ...step, keys: keys.slice(at, at + policies.length) });
  return steps;
}

/** Turns a refusal by the rate into a refusal by the block of the first key. */
function blocked(reply: Reply, blockedMs: number): Reply {
  const { delayMs } = reply;
  const left = reply.left.map((each, i) =>
    i > 0 ? each : { ...each, free: 0, resetMs: Math.max(each.resetMs, delayMs) },
  );
  return { ...reply, refusedBy: 0, blockedMs, left };
}

const NO_ENTRY: Entry = { state: UNUSED, blockedUntil: 0, since: 0 };

/**
 * An entry is ignored if its timestamp is more than this far in the future. Such a timestamp comes
 * from a faulty clock, and would block the key until that time.
 */
export const CLOCK_SKEW_MS_MAX = 60_000;

/** Parses an entry. Any client can write under the prefix, so a malformed entry counts as empty. */
function entryOf(kv: KeyValue | undefined, now: number): Entry {
  const entry = kv && parseEntry(kv.value);
  if (entry === undefined) return NO_ENTRY;
  return (entry.state[1] ?? Infinity) <= now + CLOCK_SKEW_MS_MAX ? entry : NO_ENTRY;
}

/** A sweep's deadline must have room for three JSON copies of the prefix, plus one key. */
const PREFIX_BYTES_MAX = DEADLINE_BYTES_MAX / 4;

/** Throws TOO_LARGE if no sweep could delete the entries under `prefix`, which includes the namespace. */
export function requireSweepable(prefix: string): void {
  // Skip encoding a short prefix: JSON escapes one byte to at most 6.
  if (
    6 * prefix.length < PREFIX_BYTES_MAX ||
    utf8(JSON.stringify(prefix)).length <= PREFIX_BYTES_MAX
  )
    return;
  const what = `has a name and namespace that take more than ${PREFIX_BYTES_MAX} bytes when stored`;
  throw fail("TOO_LARGE", { object: "limit", what, remedy: "Use a shorter name." });
}

const sweepEntries = sweepProcedure("aggregation/limit/sweep@2", (kv) => {
  const entry = parseEntry(kv.value);
  return entry && expiryOf(entry);
});

/**
 * Deletes expired entries. On Redis, a script does that, and procedures cannot read entries. If a
 * move has copied a sweep's deadline to Redis, this procedure deletes only the sweep's marker.
 */
export const sweep: typeof sweepEntries = {
  ...sweepEntries,
  run: (tx, args) => {
    const prefix = (args as Partial<typeof args> | null)?.prefix;
    if (typeof prefix !== "string" || tx.may("read", entryKeyUnder(prefix)))
      sweepEntries.run(tx, args);
    else tx.delete(prefix as Bytes);
  },
};
