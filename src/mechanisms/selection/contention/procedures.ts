/**
 * The backend side of every lock: join a queue, check a position, leave. Each procedure is one
 * atomic step.
 *
 * Cost: `enter` and `check` read one range and one key. `enter` also writes one key. `leave` reads
 * and deletes one key.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { tokenBase } from "../../kit/token.ts";
import {
  contendersOf,
  holderOf,
  keysToWatch,
  readFront,
  type Queue,
  type QueuePosition,
  readQueue,
} from "./contenders.ts";
import { refuseDeadlock } from "./deadlock.ts";
import {
  updateRecord,
  type ContenderRecord,
  decodeRecord,
  encodeRecord,
  isNewer,
  newerLayoutError,
  type SeenRecord,
} from "./layout.ts";
import { deleteUnusedPermits, permitsKey, readPermits, storePermits } from "./permits.ts";
import { type Contender, resizeRule, type Rule } from "./rules.ts";
import { writeWaits } from "./wait-records.ts";
import * as is from "../../kit/schema.ts";
import { keysSchema, newContender, ruleSchema, withinSchema } from "./schemas.ts";
import { byPrefix, deadlineProcedure, lockProcedure } from "../../kit/procedure.ts";

const enterArgs = is.shape({
  prefix: is.prefix,
  key: is.key,
  /** The session's lease id in decimal, or "0" for `lease`, which has no session. */
  lease: is.leaseId,
  record: newContender,
  rule: ruleSchema,
  /** If false, the contender joins only if it gets the lock at once. */
  queue: is.flag,
  /** For `lease`: the time until the deadline. */
  ttlMs: is.optional(is.durationMs),
  /** The locks that the caller keeps while it waits. */
  within: is.optional(withinSchema),
  /** If true, the stored number of permits applies even if `rule` has a different number. */
  settled: is.optional(is.flag),
  /**
   * A plain value that etcd programs can read. It is stored at the caller's key instead of the
   * usual JSON record.
   */
  raw: is.optional(is.bytes),
  /** If true, tokens are plain revisions, as etcd programs expect. */
  etcdName: is.optional(is.flag),
});
export type EnterArgs = is.Read<typeof enterArgs>;

/** Adds a contender to the queue and returns its position. Idempotent. */
export const enter: Procedure<EnterArgs, QueuePosition> = lockProcedure(
  "selection/contention/enter@4",
  enterArgs,
  (tx, args) => {
    const prefix = args.prefix as Bytes;
    const key = args.key as Bytes;
    const base = tokenBase(tx, args.etcdName);
    const queue = args.queue ? readFront(tx, prefix, key) : readQueue(tx, prefix);
    const { present } = queue;
    // A retried request keeps the existing key, because the create revision is the place in the
    // queue.
    const existing = present.findIndex((kv) => kv.key === key);
    if (existing >= 0) return positionOf(tx, queue, existing, args.rule, base, prefix);
    const position = positionAtEnd(tx, queue, base, args);
    if (position.state === "refused") return position;
    const joined = { ...position, expiresAt: storeContender(tx, args) };
    // If the waiter holds other locks, give it no key to watch. This makes it run `check` at once,
    // and `check` detects deadlocks.
    return args.within === undefined ? joined : { ...joined, behind: undefined, ahead: undefined };
  },
  byPrefix,
);

/**
 * Returns the position of a new contender at the end of the queue. Does not write the contender's
 * key.
 */
function positionAtEnd(
  tx: Tx,
  { present, all }: Queue,
  base: number,
  args: EnterArgs,
): QueuePosition {
  const { mode, weight = 1 } = args.record;
  const own: Contender = { key: args.key, shared: mode === "read", weight, created: Infinity };
  const rule = resolveRule(tx, args, all && present.length === 0);
  if (rule === undefined)
    return { state: "refused", outdated: true, created: 0, tokenBase: base, waiting: 0 };
  refuseTooHeavy(args.prefix as Bytes, rule, own);
  const { behind, ahead } = all
    ? keysToWatch(rule, [...contendersOf(rule, present), own], present.length)
    : {};
  const owns = all && behind === undefined;
  const summary = {
    tokenBase: base,
    holder: owns ? undefined : holderOf(tx, present[0], base),
    permits: rule.kind === "permits" ? rule.permits : undefined,
  };
  if (!owns && !args.queue)
    return { ...summary, state: "refused", created: 0, waiting: Math.max(0, present.length - 1) };
  return {
    ...summary,
    state: owns ? "owns" : "waits",
    created: tx.commitRevision,
    behind,
    ahead,
    waiting: present.length,
  };
}

/** Stores the contender. Returns its deadline, if it has one. */
function storeContender(tx: Tx, args: EnterArgs): number | undefined {
  // Round up, because deadlines are stored in whole milliseconds and must not fire early.
  const expiresAt = args.ttlMs === undefined ? undefined : Math.ceil(tx.now + args.ttlMs);
  const record: ContenderRecord = { ...args.record, layout: 1, since: tx.now, expiresAt };
  const value = args.raw === undefined ? encodeRecord(record) : (args.raw as Bytes);
  tx.put(args.key as Bytes, value, { lease: BigInt(args.lease) });
  if (expiresAt !== undefined) tx.setDeadline(expiresAt, args.key, expire, { key: args.key });
  if (args.within !== undefined)
    writeWaits(tx, args.within, args.key.slice(args.prefix.length), BigInt(args.lease));
  return expiresAt;
}

/**
 * Returns the rule that determines the holders. If a semaphore is unused, also stores the caller's
 * number of permits. If it is in use with a different number, returns undefined. The caller must
 * then run `resize`, which wakes the waiters.
 */
function resolveRule(tx: Tx, args: EnterArgs, isFree: boolean): Rule | undefined {
  const { rule, settled } = args;
  if (rule.kind !== "permits") return rule;
  const prefix = args.prefix as Bytes;
  const stored = readPermits(tx, prefix);
  if (stored !== undefined && (stored.permits === rule.permits || settled === true)) return stored;
  if (stored !== undefined && !isFree) return undefined;
  tx.put(permitsKey(prefix), utf8(String(rule.permits)));
  return rule;
}

/**
 * Throws INVALID if the caller needs more permits than the semaphore has in total. Such a waiter
 * would block the queue forever.
 */
function refuseTooHeavy(prefix: Bytes, rule: Rule, own: Contender): void {
  if (rule.kind !== "permits" || own.weight <= rule.permits) return;
  throw fail("INVALID", {
    object: text(prefix),
    what: `weight is ${own.weight}, the stored number of permits is ${rule.permits}`,
    remedy: "Ask for less, or call with a higher number of permits.",
    details: { permits: rule.permits },
  });
}

function positionOf(
  tx: Tx,
  { present }: Queue,
  at: number,
  given: Rule,
  base: number,
  prefix: Bytes,
): QueuePosition {
  const own = present[at] as KeyValue;
  const rule = readRule(tx, prefix, given);
  const byAge = contendersOf(rule, present);
  const { behind, ahead } = keysToWatch(rule, byAge, at);
  // The number of permits may have dropped below this waiter's weight since it joined.
  if (behind !== undefined) refuseTooHeavy(prefix, rule, byAge[at] as Contender);
  return {
    state: behind === undefined ? "owns" : "waits",
    created: own.createRevision,
    tokenBase: base,
    behind,
    ahead,
    holder: behind === undefined ? undefined : holderOf(tx, present[0], base),
    waiting: Math.max(0, present.length - 1),
    expiresAt: decodeRecord(own).expiresAt,
    permits: rule.kind === "permits" ? rule.permits : undefined,
  };
}

export function readRule(tx: Tx, prefix: Bytes, rule: Rule): Rule {
  if (rule.kind !== "permits") return rule;
  return readPermits(tx, prefix) ?? rule;
}

/** Returns a contender's current position. Writes nothing. */
export const check = lockProcedure(
  "selection/contention/check@1",
  is.shape({
    prefix: is.prefix,
    key: is.key,
    created: is.count,
    rule: ruleSchema,
    /** The keys that the caller holds while it waits. Enables deadlock detection. */
    held: is.optional(keysSchema),
    etcdName: is.optional(is.flag),
  }),
  (tx, args): QueuePosition => {
    const queue = readQueue(tx, args.prefix as Bytes);
    const { present } = queue;
    const at = present.findIndex((kv) => kv.key === args.key && kv.createRevision === args.created);
    if (at >= 0) {
      const { prefix, key, rule, held, created } = args;
      const base = tokenBase(tx, args.etcdName);
      const found = positionOf(tx, queue, at, rule, base, prefix as Bytes);
      if (found.state === "waits" && held !== undefined)
        refuseDeadlock(tx, { places: [{ prefix, key }], rule, held, created }, readRule);
      return found;
    }
    return { state: "absent", created: 0, tokenBase: 0, waiting: present.length };
  },
  byPrefix,
);

/** Removes a holder or waiter from the queue. Idempotent. */
export const leave = lockProcedure(
  "selection/contention/leave@3",
  is.shape({
    key: is.key,
    /** The expected create revision of the key. 0 matches any revision. */
    created: is.count,
    /** The keys of the caller's deadlock detection records, which are also deleted. */
    waits: is.optional(keysSchema),
    /**
     * For a semaphore: its prefix. The last contender to leave deletes the stored number of
     * permits.
     */
    semaphore: is.optional(is.prefix),
    /** If true, the key is deleted only if `lease` created it. */
    onlyLease: is.optional(is.flag),
  }),
  (tx, args): { readonly left: boolean } => {
    for (const each of args.waits ?? []) tx.delete(each as Bytes);
    const kv = tx.get(args.key as Bytes);
    if (kv === undefined || (args.created !== 0 && kv.createRevision !== args.created))
      return { left: false };
    const { expiresAt } = decodeRecord(kv);
    if (args.onlyLease === true && isNewer(kv)) throw newerLayoutError(`hold ${args.key}`);
    if (args.onlyLease === true && expiresAt === undefined) return { left: false };
    if (args.semaphore !== undefined) deleteUnusedPermits(tx, args.semaphore as Bytes, kv.key);
    tx.delete(kv.key);
    if (expiresAt !== undefined) tx.cancelDeadline(expiresAt, args.key);
    return { left: true };
  },
  (args) => args.key,
);

/** Deletes a lease whose deadline has passed. */
export const expire = deadlineProcedure(
  "selection/contention/expire@1",
  is.shape({ key: is.key }),
  (tx, args): { readonly ended: boolean } => {
    const kv = tx.get(args.key as Bytes);
    if (kv === undefined) return { ended: false };
    const { expiresAt, weight } = decodeRecord(kv);
    if (expiresAt === undefined || expiresAt > tx.now) return { ended: false };
    // Only the holder of a semaphore has a weight.
    if (weight !== undefined)
      deleteUnusedPermits(tx, kv.key.slice(0, kv.key.lastIndexOf("/") + 1) as Bytes, kv.key);
    tx.delete(kv.key);
    return { ended: true };
  },
  (args) => args.key,
);

const extendArgs = is.shape({ key: is.key, ttlMs: is.durationMs });
export type ExtendArgs = is.Read<typeof extendArgs>;

/**
 * Moves a lease's deadline to `ttlMs` from now. Returns no `expiresAt` if the lease does not exist.
 */
export const extend: Procedure<ExtendArgs, { readonly expiresAt?: number }> = lockProcedure(
  "selection/contention/extend@2",
  extendArgs,
  (tx, args) => extendKey(tx, args, [args.key]),
  (args) => args.key,
);

/**
 * Moves the deadline of one of the `keys` that a call extends. Throws INVALID if the lease has other
 * keys too, because they would expire while the caller believes that it holds them.
 */
export function extendKey(
  tx: Tx,
  { key, ttlMs }: ExtendArgs,
  keys: readonly string[],
): { readonly expiresAt?: number } {
  const kv = tx.get(key as Bytes);
  if (kv !== undefined && isNewer(kv)) throw newerLayoutError(`hold ${key}`);
  const record = kv === undefined ? {} : decodeRecord(kv);
  if (kv === undefined || record.expiresAt === undefined || record.layout !== 1) return {};
  const id = key.slice(key.lastIndexOf("/") + 1);
  if (record.with?.some((prefix) => !keys.includes(prefix + id)) === true)
    throw fail("INVALID", {
      object: `hold ${key}`,
      what: `has a lease on ${record.with.length} locks, and the call does not name them all`,
      remedy: "Extend it with q.locks and the same names, or give the other names in `with`.",
    });
  const expiresAt = Math.ceil(tx.now + ttlMs);
  tx.cancelDeadline(record.expiresAt, key);
  tx.put(kv.key, updateRecord(kv, { expiresAt }), { lease: kv.lease });
  tx.setDeadline(expiresAt, key, expire, { key });
  return { expiresAt };
}

/**
 * Turns a holder into a lease: detaches its key from the session, and gives it a deadline. The key
 * keeps its create revision, and so its token. Returns no `expiresAt` if the key is gone.
 */
export const detach = lockProcedure(
  "selection/contention/detach@1",
  is.shape({ key: is.key, created: is.count, ttlMs: is.durationMs }),
  (tx, { key, created, ttlMs }): { readonly expiresAt?: number } => {
    const kv = tx.get(key as Bytes);
    if (kv === undefined || kv.createRevision !== created) return {};
    if (isNewer(kv)) throw newerLayoutError(`hold ${key}`);
    const record = decodeRecord(kv);
    if (record.layout !== 1) return {};
    if (record.expiresAt !== undefined) return { expiresAt: record.expiresAt };
    const expiresAt = Math.ceil(tx.now + ttlMs);
    tx.put(kv.key, updateRecord(kv, { since: tx.now, expiresAt }));
    tx.setDeadline(expiresAt, key, expire, { key });
    return { expiresAt };
  },
  (args) => args.key,
);

/** Changes a leader's published value. Returns `done: false` if the leader's key is gone. */
export const proclaim = lockProcedure(
  "selection/contention/proclaim@1",
  is.shape({ key: is.key, created: is.count, value: is.text, raw: is.flag }),
  (tx, args): { readonly done: boolean } => {
    const kv = tx.get(args.key as Bytes);
    if (kv === undefined || kv.createRevision !== args.created) return { done: false };
    const value = args.raw ? (args.value as Bytes) : updateRecord(kv, { value: args.value });
    tx.put(kv.key, value, { lease: kv.lease });
    return { done: true };
  },
  (args) => args.key,
);

/** The data for `explain`. Contenders are sorted by age. */
export interface Listing {
  readonly tokenBase: number;
  readonly now: number;
  /** For a semaphore in use: its stored permit limit. */
  readonly permits?: (Rule & { readonly kind: "permits" }) | undefined;
  readonly contenders: readonly {
    readonly key: string;
    readonly created: number;
    readonly record: SeenRecord;
  }[];
}

export const list = lockProcedure(
  "selection/contention/list@3",
  is.shape({
    prefix: is.prefix,
    permits: is.flag,
    etcdName: is.optional(is.flag),
    limit: is.optional(is.positive),
  }),
  (tx, args): Listing => {
    const { present } = readQueue(tx, args.prefix as Bytes);
    return {
      tokenBase: tokenBase(tx, args.etcdName),
      now: tx.now,
      permits: args.permits ? readPermits(tx, args.prefix as Bytes) : undefined,
      contenders: present.slice(0, args.limit).map((kv) => ({
        key: kv.key,
        created: kv.createRevision,
        record: decodeRecord(kv),
      })),
    };
  },
  byPrefix,
);

/** Changes the number of permits. Current holders keep their permits. */
export const resize = lockProcedure(
  "selection/contention/resize@3",
  is.shape({ prefix: is.prefix, permits: is.positive }),
  (tx, { prefix, permits }): null => {
    const before = readPermits(tx, prefix as Bytes) ?? { kind: "permits", permits };
    const byAge = contendersOf(before, readQueue(tx, prefix as Bytes).present);
    if (before.permits !== permits)
      storePermits(tx, prefix as Bytes, resizeRule(before, byAge, permits));
    return null;
  },
  // This distinct string keeps `resize` and `check` in separate commits. A waiter watches from the
  // revision after its `check`, so it would miss a resize in the same commit.
  ({ prefix }) => `${prefix}resize`,
);
