/**
 * The backend side of every lock: join a queue, check a position, leave. Each procedure is one
 * atomic step. For `q.locks`, it covers the queues of all names.
 *
 * Invariants:
 * - I1 A call joins all of its queues or none.
 * - I2 All keys of a call have the same create revision. A call waits only for older calls, so
 *   its waits cannot form a cycle.
 *
 * Cost: for each queue, `enter` and `check` read one range and one key, and `enter` writes one key.
 * `leave` reads and deletes one key.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { tokenBase } from "../../kit/holds/token.ts";
import {
  type Blocked,
  contenderUnder,
  holderOf,
  NAMES_MAX,
  type Queue,
  type QueuePosition,
  READ_LIMIT,
  readQueue,
  type Stored,
} from "./contenders.ts";
import { refuseDeadlock } from "./deadlock.ts";
import {
  updateRecord,
  decodeRecord,
  decodeShared,
  encodeRecord,
  isNewer,
  newerLayoutError,
  prefixOfKey,
  type SeenRecord,
} from "./layout.ts";
import { deleteUnusedPermits, permitsKey, readPermits, storePermits } from "./permits.ts";
import { type Contender, countHolders, isTooHeavy, resizeRule, type Rule } from "./rules.ts";
import { type Place, writeWaits } from "./wait-records.ts";
import * as is from "../../kit/records/schema.ts";
import { keysSchema, newContender, ruleSchema } from "./schemas.ts";
import { byPrefix, deadlineProcedure, lockProcedure } from "../../kit/records/procedure.ts";

/** For `q.locks`: the caller's keys in the queues of the further names. */
const others = is.optional(is.list(is.key, NAMES_MAX - 1));

interface Named {
  readonly key: string;
  readonly others?: readonly string[] | undefined;
}

function keysOf({ key, others = [] }: Named): readonly Bytes[] {
  return [key, ...others] as Bytes[];
}

/** A caller's place, with its queue and the key that it has there. */
interface Found extends Place, Queue {
  readonly own: KeyValue | undefined;
}

const UNREAD: Queue = { kvs: [], all: false, present: [] };

/** Reads each queue completely ("all"), up to its share of `READ_LIMIT` ("short"), or not at all. */
function readPlaces(
  tx: Tx,
  args: Place & Named,
  which: "all" | "short" | "none",
): readonly Found[] {
  const keys = keysOf(args);
  return keys.map((key, at) => {
    const prefix = at === 0 ? args.prefix : prefixOfKey(key);
    const limit = which === "all" ? undefined : Math.floor(READ_LIMIT / keys.length);
    const { kvs, all, present } = which === "none" ? UNREAD : readQueue(tx, prefix, limit);
    const own = all ? present.find((kv) => kv.key === key) : tx.get(key);
    return { kvs, all, present, prefix, key, own };
  });
}

/** Reads whole queues, and deletes some leases whose deadlines have passed but have not fired. */
function readWithoutExpired(tx: Tx, args: Place & Named): readonly Found[] {
  const places = readPlaces(tx, args, "all");
  const expired = places
    .flatMap(({ present, own }) => present.filter((kv) => kv.lease === 0n && kv !== own))
    .filter((kv) => (decodeRecord(kv).expiresAt ?? Infinity) <= tx.now);
  for (const { key } of expired.slice(0, NAMES_MAX)) tx.delete(key);
  return expired.length === 0 ? places : readPlaces(tx, args, "all");
}

const enterArgs = is.shape({
  prefix: is.prefix,
  key: is.key,
  others,
  /** The session's lease id in decimal, or "0" for `lease`, which has no session. */
  lease: is.leaseId,
  record: newContender,
  rule: ruleSchema,
  /** If false, the contender joins only if it gets the lock at once. */
  queue: is.flag,
  /** For `lease`: the time until the deadline. */
  ttlMs: is.optional(is.durationMs),
  /** For a call that joins again: the time of its first join. */
  since: is.optional(is.instantMs),
  /** The keys that the caller holds while it waits. */
  held: is.optional(keysSchema),
  /** If true, the stored number of permits applies even if `rule` has a different number. */
  settled: is.optional(is.flag),
  /**
   * A plain value that etcd programs can read. It is stored at the caller's key instead of the
   * usual JSON record.
   */
  raw: is.optional(is.bytes),
  /** If true, tokens are plain revisions, as etcd programs expect. */
  etcdName: is.optional(is.flag),
  /** If true, the caller has a copy of each queue, so the result need not list the keys. */
  hasCopies: is.optional(is.flag),
  /** If true, a call with `queue` skips reading the queues. A watch tells it its position. */
  skipsQueues: is.optional(is.flag),
});
export type EnterArgs = is.Read<typeof enterArgs>;

/** Adds a contender to its queues and returns its position. Idempotent. */
export const enter: Procedure<EnterArgs, QueuePosition> = lockProcedure(
  "selection/contention/enter@4",
  enterArgs,
  (tx, args) => {
    const which = args.skipsQueues === true ? "none" : "short";
    const places = args.queue ? readPlaces(tx, args, which) : readWithoutExpired(tx, args);
    // A retried request keeps the existing keys, because the create revision is the place in the
    // queue.
    if (places.every(({ own }) => own !== undefined)) return positionOf(tx, places, args);
    const base = tokenBase(tx, args.etcdName);
    const refused = { state: "refused", created: 0, tokenBase: base, now: tx.now } as const;
    const isFree = places.every(({ all, present }) => all && present.length === 0);
    const rule = resolveRule(tx, args, isFree);
    if (rule === undefined) return { ...refused, outdated: true, waiting: 0 };
    const { mode, weight = 1 } = args.record;
    const own: Contender = { key: args.key, shared: mode === "read", weight, created: Infinity };
    refuseTooHeavy(args.prefix, rule, own);
    const blocked = isFree ? undefined : findBlocked(places, rule, base, own);
    if (blocked !== undefined && !args.queue)
      return { ...refused, ...blocked, waiting: blocked.waiting - 1 };
    const { value, expiresAt } = storeContender(tx, args, places);
    const { commitRevision: created, now } = tx;
    const joined = { state: "owns", created, tokenBase: base, now, waiting: 0, expiresAt } as const;
    const isShort = places.every(({ all }) => all);
    if (isShort && blocked === undefined) return joined;
    writeWaits(tx, args, places);
    if (isShort && args.hasCopies === true) return { ...joined, ...blocked, state: "waits" };
    const queues = places.map(({ key, kvs, all }) =>
      all ? [...kvs, { key: key as Bytes, value, createRevision: 0 }].map(storedOf) : null,
    );
    return { ...joined, ...blocked, state: "waits", queues };
  },
  byPrefix,
);

function storedOf({ key, value, createRevision }: Stored): Stored {
  return { key, value, createRevision };
}

/**
 * Describes the first queue that blocks the caller. Skips queues that were not read completely.
 * `joining` is a caller whose key is not stored yet.
 */
function findBlocked(
  places: readonly Found[],
  rule: Rule,
  base: number,
  joining?: Contender,
): Blocked | undefined {
  for (const [at, { key, present, all }] of places.entries()) {
    const byAge = present.map((kv) => contenderUnder(rule, kv));
    const own = joining ? byAge.push(joining) - 1 : byAge.findIndex((each) => each.key === key);
    const holding = countHolders(rule, byAge);
    if (all && own >= holding)
      return { at, holder: holderOf(present[0], base), waiting: byAge.length - holding };
  }
  return undefined;
}

function storeContender(
  tx: Tx,
  args: EnterArgs,
  places: readonly Place[],
): { readonly value: Bytes; readonly expiresAt: number | undefined } {
  const { ttlMs, since = tx.now } = args;
  const lease = BigInt(args.lease);
  // Round up, because deadlines are stored in whole milliseconds and must not fire early.
  const expiresAt = ttlMs === undefined ? undefined : Math.ceil(tx.now + ttlMs);
  const record = Object.assign({}, args.record, { since, expiresAt });
  const value = (args.raw as Bytes) ?? encodeRecord(record);
  for (const { key } of places) {
    tx.put(key as Bytes, value, { lease });
    if (expiresAt !== undefined) tx.setDeadline(expiresAt, key, expire, { key });
  }
  return { value, expiresAt };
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

/** Throws INVALID for a waiter that would block the queue forever. */
function refuseTooHeavy(prefix: string, rule: Rule, own: Contender): void {
  if (rule.kind !== "permits" || !isTooHeavy(rule, own)) return;
  throw fail("INVALID", {
    object: text(prefix as Bytes),
    what: `weight is ${own.weight}, the stored number of permits is ${rule.permits}`,
    remedy: "Ask for less, or call with a higher number of permits.",
    details: { permits: rule.permits },
  });
}

/** Returns the position of a caller that has a key in each of its queues. */
function positionOf(
  tx: Tx,
  places: readonly Found[],
  args: Pick<EnterArgs, "prefix" | "rule" | "etcdName">,
): QueuePosition {
  const own = places[0]?.own as KeyValue;
  const stored = args.rule.kind === "permits" ? readPermits(tx, args.prefix as Bytes) : undefined;
  const [rule, base] = [stored ?? args.rule, tokenBase(tx, args.etcdName)];
  // The number of permits may have dropped below this waiter's weight since it joined.
  refuseTooHeavy(args.prefix, rule, contenderUnder(rule, own));
  const blocked = findBlocked(places, rule, base);
  return {
    state: blocked === undefined && places.every(({ all }) => all) ? "owns" : "waits",
    created: own.createRevision,
    tokenBase: base,
    now: tx.now,
    waiting: 0,
    expiresAt: decodeRecord(own).expiresAt,
    ...blocked,
  };
}

/** Returns a contender's current position. Writes nothing. */
export const check = lockProcedure(
  "selection/contention/check@1",
  is.shape({
    prefix: is.prefix,
    key: is.key,
    others,
    created: is.count,
    rule: ruleSchema,
    /** The keys that the caller holds while it waits. Enables deadlock detection. */
    held: is.optional(keysSchema),
    etcdName: is.optional(is.flag),
    /** If true, it also reads a long queue. */
    whole: is.optional(is.flag),
  }),
  (tx, args): QueuePosition => {
    const { rule, held, created } = args;
    const places = readPlaces(tx, args, args.whole === true ? "all" : "short");
    if (places.some(({ own }) => own?.createRevision !== created)) {
      const waiting = places[0]?.present.length ?? 0;
      return { state: "absent", created: 0, tokenBase: 0, now: tx.now, waiting };
    }
    const position = positionOf(tx, places, args);
    if (position.state === "waits" && held !== undefined)
      refuseDeadlock(tx, { places, rule, held, created });
    return position;
  },
  byPrefix,
);

/** Removes a holder or waiter from its queues. Idempotent. `left` is true if it was in one. */
export const leave = lockProcedure(
  "selection/contention/leave@3",
  is.shape({
    key: is.key,
    others,
    /** The expected create revision of the keys. 0 matches any revision. */
    created: is.count,
    /** The keys of the caller's deadlock detection records, which are also deleted. */
    waits: is.optional(keysSchema),
    /**
     * For a semaphore: its prefix. The last contender to leave deletes the stored number of
     * permits.
     */
    semaphore: is.optional(is.prefix),
    /** True if the queue was long when the caller joined. It changes only the cost. */
    isLong: is.optional(is.flag),
    /** If true, a key is deleted only if `lease` created it. */
    onlyLease: is.optional(is.flag),
  }),
  (tx, args): { readonly left: boolean } => {
    for (const each of args.waits ?? []) tx.delete(each as Bytes);
    let left = false;
    for (const key of keysOf(args)) {
      const kv = tx.get(key);
      if (kv === undefined || (args.created !== 0 && kv.createRevision !== args.created)) continue;
      // A key that is attached to a session has no deadline.
      const expiresAt = kv.lease === 0n ? decodeRecord(kv).expiresAt : undefined;
      if (args.onlyLease === true && isNewer(kv)) throw newerLayoutError(`hold ${key}`);
      if (args.onlyLease === true && expiresAt === undefined) continue;
      if (args.semaphore !== undefined)
        deleteUnusedPermits(tx, args.semaphore as Bytes, key, args.isLong);
      tx.delete(key);
      if (expiresAt !== undefined) tx.cancelDeadline(expiresAt, key);
      left = true;
    }
    return { left };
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
    if (weight !== undefined) deleteUnusedPermits(tx, prefixOfKey(kv.key), kv.key);
    tx.delete(kv.key);
    return { ended: true };
  },
  (args) => args.key,
);

/**
 * Moves a lease's deadline to `ttlMs` from now. Returns no `expiresAt` if one of its keys is gone.
 * Throws INVALID if the lease has further keys, because they would expire while the caller believes
 * that it holds them.
 */
export const extend = lockProcedure(
  "selection/contention/extend@2",
  is.shape({ key: is.key, others, ttlMs: is.durationMs }),
  (tx, args): { readonly expiresAt?: number } => {
    const kvs = readHold(tx, args, (kv) => (decodeRecord(kv).expiresAt ?? 0) > tx.now);
    if (kvs[0] === undefined) return {};
    const id = args.key.slice(prefixOfKey(args.key).length);
    const leased = (decodeRecord(kvs[0]).with ?? []).map((prefix) => (prefix + id) as Bytes);
    if (leased.some((key) => !keysOf(args).includes(key) && tx.get(key) !== undefined))
      throw fail("INVALID", {
        object: `hold ${args.key}`,
        what: `has a lease on ${leased.length} locks, and the call does not name them all`,
        remedy: "Extend it with q.locks and the same names, or give the other names in `with`.",
      });
    return setDeadlines(tx, kvs, args.ttlMs, {});
  },
  (args) => args.key,
);

/**
 * Turns a holder into a lease: detaches its keys from the session, and gives them a deadline. They
 * keep their create revision, and so their token. Returns no `expiresAt` if a key is gone.
 */
export const detach = lockProcedure(
  "selection/contention/detach@1",
  is.shape({ key: is.key, others, created: is.count, ttlMs: is.durationMs }),
  (tx, args): { readonly expiresAt?: number } => {
    const kvs = readHold(tx, args, (kv) => kv.createRevision === args.created);
    const { layout, expiresAt } = kvs[0] === undefined ? {} : decodeRecord(kvs[0]);
    if (layout !== 1) return {};
    if (expiresAt !== undefined) return { expiresAt };
    return setDeadlines(tx, kvs, args.ttlMs, { since: tx.now });
  },
  (args) => args.key,
);

/** Records that a holder got the lock `heldMs` ago. Does nothing if one of its keys is gone. */
export const stamp = lockProcedure(
  "selection/contention/stamp@1",
  is.shape({ key: is.key, others, created: is.count, heldMs: is.durationMs }),
  (tx, args): null => {
    const isOwn = (kv: KeyValue): boolean =>
      kv.createRevision === args.created && decodeRecord(kv).layout === 1;
    for (const kv of readHold(tx, args, isOwn))
      tx.put(kv.key, updateRecord(kv, { since: tx.now - args.heldMs }), { lease: kv.lease });
    return null;
  },
  (args) => args.key,
);

/** Returns all keys of a hold, or none if one is gone or does not match. */
function readHold(tx: Tx, named: Named, matches: (kv: KeyValue) => boolean): readonly KeyValue[] {
  const keys = keysOf(named);
  const kvs = keys.flatMap((key) => tx.get(key) ?? []);
  if (kvs.some(isNewer)) throw newerLayoutError(`hold ${named.key}`);
  return kvs.length === keys.length && kvs.every(matches) ? kvs : [];
}

function setDeadlines(
  tx: Tx,
  kvs: readonly KeyValue[],
  ttlMs: number,
  changes: SeenRecord,
): { readonly expiresAt: number } {
  const expiresAt = Math.ceil(tx.now + ttlMs);
  for (const kv of kvs) {
    const before = decodeRecord(kv).expiresAt;
    if (before !== undefined) tx.cancelDeadline(before, kv.key);
    tx.put(kv.key, updateRecord(kv, { ...changes, expiresAt }));
    tx.setDeadline(expiresAt, kv.key, expire, { key: kv.key });
  }
  return { expiresAt };
}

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
    const { present } = readQueue(tx, args.prefix);
    return {
      tokenBase: tokenBase(tx, args.etcdName),
      now: tx.now,
      permits: args.permits ? readPermits(tx, args.prefix as Bytes) : undefined,
      contenders: present.slice(0, args.limit).map((kv) => ({
        key: kv.key,
        created: kv.createRevision,
        record: args.etcdName === true ? decodeShared(kv) : decodeRecord(kv),
      })),
    };
  },
  byPrefix,
);

/** Changes the number of permits. Current holders keep their permits. */
export const resize = lockProcedure(
  "selection/contention/resize@3",
  is.shape({
    prefix: is.prefix,
    permits: is.positive,
    /** The create revision of the youngest holder. If it is given, the queue is not read. */
    kept: is.optional(is.count),
  }),
  (tx, { prefix, permits, kept }): null => {
    const before = readPermits(tx, prefix as Bytes);
    if (before === undefined || (before.permits === permits && kept === undefined)) return null;
    const byAge = (): readonly Contender[] =>
      readQueue(tx, prefix).present.map((kv) => contenderUnder(before, kv));
    const after =
      kept === undefined
        ? resizeRule(before, byAge(), permits)
        : { ...before, permits, kept: Math.max(kept, before.kept ?? 0) };
    storePermits(tx, prefix as Bytes, after);
    return null;
  },
  // This contention key differs from that of `enter`, so that they never share a commit. A waiter
  // watches from the revision after its `enter`, so it would miss a resize in the same commit.
  ({ prefix }) => `${prefix}resize`,
);
