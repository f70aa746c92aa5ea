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
import { BATCH_KEYS_MAX, type Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/batch.ts";
import { parseNumbers } from "../../kit/numbers.ts";
import { sweepLater, sweepProcedure } from "../../kit/sweep.ts";
import { decide, packReply, type PackedReply, type Reply } from "./admission.ts";
import { RULES, UNUSED, type Policy, type State } from "./algorithms.ts";
import * as is from "../../kit/schema.ts";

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
    back: is.optional(is.shape({ taken: amount, left: is.list(leftSchema, POLICIES_MAX) })),
  }),
  "a step with one key under its prefix for each policy",
  ({ prefix, keys, policies }) =>
    keys.length > 0 &&
    keys.length % policies.length === 0 &&
    keys.every((key) => key.startsWith(prefix)),
);
export type TakeStep = is.Read<typeof takeStep>;

/** Takes capacity for a batch of calls. Cost: each call reads and writes one key per policy. */
export const take: BatchProcedure<TakeStep, PackedReply> = batchProcedure(
  "aggregation/limit/take@3",
  takeStep,
  (tx, step) => packReply(takeOne(tx, step)),
  { fold, unfold },
);

function takeOne(tx: Tx, step: TakeStep): Reply {
  const { now } = tx;
  const { prefix, keys, blockMs } = step;
  const kvs = keys.map((key) => tx.get(key as Bytes));
  if (!kvs.includes(undefined)) tx.useReserve("work");
  const found = kvs.map((kv) => entryOf(kv, now));
  const write = (i: number, entry: Entry): void => {
    const key = keys[i] as Bytes;
    const end = expiryOf(entry);
    if (end > now) {
      tx.put(key, encodeEntry(entry, now));
      if (kvs[i] === undefined) sweepLater(tx, sweep, prefix, end);
    } else if (kvs[i] !== undefined) tx.delete(key);
  };
  const before = found.map(({ state }) => state);
  const blockedMs = (found[0]?.blockedUntil ?? 0) - now;
  // No delay is short enough for a blocked key, so its call takes nothing.
  const { reply, states } = decide(before, blockedMs > 0 ? { ...step, waitMs: -1 } : step, now);
  states?.forEach((state, i) => write(i, { state, blockedUntil: found[i]?.blockedUntil ?? 0 }));
  if (blockedMs > 0) return blocked(reply, blockedMs);
  if (reply.ok || reply.refusedBy !== 0 || blockMs === undefined || step.cost === 0) return reply;
  write(0, { state: (states ?? before)[0] ?? UNUSED, blockedUntil: Math.ceil(now) + blockMs });
  return blocked(reply, Math.ceil(now) + blockMs - now);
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
    a.back === b.back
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

const NO_ENTRY: Entry = { state: UNUSED, blockedUntil: 0 };

function encodeEntry({ state, blockedUntil }: Entry, now: number): Bytes {
  // Fractions are slow to write and to read, and an entry may expire a little late.
  const numbers = state
    .map((each, i) =>
      i === 0 || Number.isInteger(each) ? Math.ceil(each) : Number(each.toFixed(6)),
    )
    .join(" ");
  return (blockedUntil > now ? `${numbers};${blockedUntil}` : numbers) as Bytes;
}

/** Returns undefined for a malformed value. */
function parseEntry({ value }: KeyValue): Entry | undefined {
  const end = value.indexOf(";");
  const state = parseNumbers(end < 0 ? value : value.slice(0, end));
  const blockedUntil = end < 0 ? 0 : Number(value.slice(end + 1));
  const isValid = state !== undefined && state.length % 2 === 0 && Number.isFinite(blockedUntil);
  return isValid ? { state, blockedUntil } : undefined;
}

function expiryOf({ state, blockedUntil }: Entry): number {
  return Math.max(state[0] ?? 0, blockedUntil);
}

/**
 * An entry is ignored if its timestamp is more than this far in the future. Such a timestamp comes
 * from a faulty clock, and would block the key until that time.
 */
const CLOCK_SKEW_MS_MAX = 60_000;

/** Parses an entry. Any client can write under the prefix, so a malformed entry counts as empty. */
function entryOf(kv: KeyValue | undefined, now: number): Entry {
  const entry = kv && parseEntry(kv);
  if (entry === undefined) return NO_ENTRY;
  return (entry.state[1] ?? Infinity) <= now + CLOCK_SKEW_MS_MAX ? entry : NO_ENTRY;
}

export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "aggregation/limit/sweep@2",
  (kv) => {
    const entry = parseEntry(kv);
    return entry && expiryOf(entry);
  },
);
