/**
 * Joining, looking and leaving as procedures: one atomic step each, on every backend.
 *
 * Cost: `enter` reads one range and one key and writes one key; `look` the same reads; `leave` one read, one write.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { type Procedure, procedure, type Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { tokenBase } from "../../kit/token.ts";
import {
  contenders,
  contendersOf,
  holderOf,
  inFront,
  type Queue,
  type QueuePosition,
  wholeQueue,
} from "./contenders.ts";
import { refuseDeadlock } from "./deadlock.ts";
import { byPriority, currentHolder, enterByGrant, needsGrant, positionByGrant } from "./grant.ts";
import {
  changedRecord,
  type ContenderRecord,
  decodeRecord,
  encodeRecord,
  isNewer,
  newerLayout,
  type SeenRecord,
} from "./layout.ts";
import { forgetPermits, permitsKey, storedPermits, storePermits } from "./permits.ts";
import { type Contender, obstacle, resized, type Rule } from "./rules.ts";
import { noteWaits, type Within } from "./wait-graph.ts";

export interface EnterArgs {
  readonly prefix: string;
  readonly key: string;
  /** The session's lease, decimal; "0" for a deadline-held contender. */
  readonly lease: string;
  readonly record: Omit<ContenderRecord, "since">;
  readonly rule: Rule;
  /** False: join only if that means owning at once. */
  readonly queue: boolean;
  /** Of a deadline-held contender: how long it lasts. */
  readonly ttlMs?: number | undefined;
  /** What is held meanwhile and not released before this is served. */
  readonly within?: Within | undefined;
  /** Accepts the stored number of permits if it is another one than that of `rule`. */
  readonly settled?: boolean | undefined;
  /** Store this instead of the record: for names shared with other programs. */
  readonly raw?: string | undefined;
  /** Other programs see its tokens as revisions. */
  readonly etcdName?: boolean | undefined;
}

export const enter: Procedure<EnterArgs, QueuePosition> = procedure(
  "selection/contention/enter@4",
  (tx, args) => {
    const prefix = args.prefix as Bytes;
    const key = args.key as Bytes;
    const base = tokenBase(tx, args.etcdName);
    // Who is served in another order than by age must know everybody.
    const byGrant = needsGrant(args.record);
    const queue = args.queue && !byGrant ? inFront(tx, prefix, key) : wholeQueue(tx, prefix);
    const { present, all } = queue;
    // A repeated request must not create the contender anew: its age is its place.
    const existing = present.findIndex((kv) => kv.key === key);
    if (existing >= 0) return standing(tx, queue, existing, args.rule, base, prefix);
    const position =
      all && (byGrant || queue.grant !== undefined)
        ? enterByGrant(tx, queue, base, args)
        : enterByAge(tx, queue, base, args);
    if (position.state === "refused") return position;
    const joined = { ...position, expiresAt: join(tx, args) };
    // A waiter that holds other locks gets no key to watch. It then checks its position at once, which detects deadlocks.
    return args.within === undefined
      ? joined
      : { ...joined, behind: undefined, granted: undefined };
  },
  (args) => args.prefix,
);

/** Returns the position of a new contender at the end of the queue. The caller stores the contender. */
function enterByAge(tx: Tx, { present, all }: Queue, base: number, args: EnterArgs): QueuePosition {
  const { mode, weight = 1 } = args.record;
  const mine: Contender = { key: args.key, shared: mode === "read", weight, created: Infinity };
  const rule = settledRule(tx, args, all && present.length === 0);
  if (rule === undefined)
    return { state: "refused", outdated: true, created: 0, tokenBase: base, waiting: 0 };
  refuseTooHeavy(args.prefix as Bytes, rule, mine);
  const behind = all
    ? obstacle(rule, [...contendersOf(rule, present), mine], present.length)
    : undefined;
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
    behind: behind?.key,
    waiting: present.length,
  };
}

/** Stores the contender; when it ends, if it does by itself. */
function join(tx: Tx, args: EnterArgs): number | undefined {
  // Whole milliseconds: the due index cuts fractions, and a deadline must not fire before it has passed.
  const expiresAt = args.ttlMs === undefined ? undefined : Math.ceil(tx.now + args.ttlMs);
  const record: ContenderRecord = { ...args.record, layout: 1, since: tx.now, expiresAt };
  const value = args.raw === undefined ? encodeRecord(record) : (args.raw as Bytes);
  tx.put(args.key as Bytes, value, { lease: BigInt(args.lease) });
  if (expiresAt !== undefined) tx.due(expiresAt, args.key, expire, { key: args.key });
  if (args.within !== undefined)
    noteWaits(tx, args.within, args.key.slice(args.prefix.length), BigInt(args.lease));
  return expiresAt;
}

/**
 * The rule with the stored number of permits, which all contenders go by. Undefined if the caller has another one: it counts, and is
 * stored by `resize` before, so that who waits sees the change. While nobody contends it is stored here.
 */
function settledRule(tx: Tx, args: EnterArgs, isFree: boolean): Rule | undefined {
  const { rule, settled } = args;
  if (rule.kind !== "permits") return rule;
  const prefix = args.prefix as Bytes;
  const stored = storedPermits(tx, prefix);
  if (stored !== undefined && (stored.permits === rule.permits || settled === true)) return stored;
  if (stored !== undefined && !isFree) return undefined;
  tx.put(permitsKey(prefix), utf8(String(rule.permits)));
  return rule;
}

/** Waiting for more than there is would never end, and would hold up everybody behind. */
function refuseTooHeavy(prefix: Bytes, rule: Rule, mine: Contender): void {
  if (rule.kind !== "permits" || mine.weight <= rule.permits) return;
  throw fail("INVALID", {
    object: text(prefix),
    what: `weight is ${mine.weight}, the stored number of permits is ${rule.permits}`,
    remedy: "Ask for less, or call with a higher number of permits.",
    details: { permits: rule.permits },
  });
}

function standing(
  tx: Tx,
  queue: Queue,
  at: number,
  given: Rule,
  base: number,
  prefix: Bytes,
): QueuePosition {
  const { present, grant } = queue;
  const mine = present[at] as KeyValue;
  if (grant !== undefined) return positionByGrant(tx, queue, base, mine);
  const rule = readRule(tx, prefix, given);
  const byAge = contendersOf(rule, present);
  const behind = obstacle(rule, byAge, at);
  // A lower number of permits can leave a waiter that asks for more than there is.
  if (behind !== undefined) refuseTooHeavy(prefix, rule, byAge[at] as Contender);
  return {
    state: behind === undefined ? "owns" : "waits",
    created: mine.createRevision,
    tokenBase: base,
    behind: behind?.key,
    holder: behind === undefined ? undefined : holderOf(tx, present[0], base),
    waiting: Math.max(0, present.length - 1),
    expiresAt: decodeRecord(mine).expiresAt,
    permits: rule.kind === "permits" ? rule.permits : undefined,
  };
}

export function readRule(tx: Tx, prefix: Bytes, rule: Rule): Rule {
  if (rule.kind !== "permits") return rule;
  return storedPermits(tx, prefix) ?? rule;
}

export interface CheckArgs {
  readonly prefix: string;
  readonly key: string;
  readonly created: number;
  readonly rule: Rule;
  /** Keys that it holds meanwhile; a circle of waiting is DEADLOCK. */
  readonly held?: readonly string[] | undefined;
  readonly etcdName?: boolean | undefined;
}

export const check: Procedure<CheckArgs, QueuePosition> = procedure(
  "selection/contention/check@1",
  (tx, args) => {
    const queue = wholeQueue(tx, args.prefix as Bytes);
    const { present } = queue;
    const at = present.findIndex((kv) => kv.key === args.key && kv.createRevision === args.created);
    if (at >= 0) {
      const { prefix, key, rule, held, created } = args;
      const base = tokenBase(tx, args.etcdName);
      const found = standing(tx, queue, at, rule, base, prefix as Bytes);
      if (found.state === "waits" && held !== undefined)
        refuseDeadlock(tx, { places: [{ prefix, key }], rule, held, created }, readRule);
      return found;
    }
    return { state: "absent", created: 0, tokenBase: 0, waiting: present.length };
  },
  (args) => args.prefix,
);

export interface LeaveArgs {
  readonly key: string;
  /** Leaves only the contender created then; 0: whatever is there. */
  readonly created: number;
  /** Keys of its records in the wait graph, which go with it. */
  readonly waits?: readonly string[] | undefined;
  /** The prefix of its semaphore, whose number of permits goes with the last contender. */
  readonly semaphore?: string | undefined;
}

export const leave: Procedure<LeaveArgs, { readonly left: boolean }> = procedure(
  "selection/contention/leave@3",
  (tx, args) => {
    for (const each of args.waits ?? []) tx.delete(each as Bytes);
    const kv = tx.get(args.key as Bytes);
    if (kv === undefined || (args.created !== 0 && kv.createRevision !== args.created))
      return { left: false };
    const { expiresAt } = decodeRecord(kv);
    if (args.semaphore !== undefined) forgetPermits(tx, args.semaphore as Bytes, kv.key);
    tx.delete(kv.key);
    if (expiresAt !== undefined) tx.undue(expiresAt, args.key);
    return { left: true };
  },
  (args) => args.key,
);

export interface ExpireArgs {
  readonly key: string;
}

/** Runs when a deadline has passed. */
export const expire: Procedure<ExpireArgs, { readonly ended: boolean }> = procedure(
  "selection/contention/expire@1",
  (tx, args) => {
    const kv = tx.get(args.key as Bytes);
    if (kv === undefined) return { ended: false };
    const { expiresAt } = decodeRecord(kv);
    if (expiresAt === undefined || expiresAt > tx.now) return { ended: false };
    tx.delete(kv.key);
    return { ended: true };
  },
  (args) => args.key,
);

export interface ExtendArgs {
  readonly key: string;
  readonly ttlMs: number;
}

/** Moves the end of a deadline-held contender to `ttlMs` from now. */
export const extend: Procedure<ExtendArgs, { readonly expiresAt?: number }> = procedure(
  "selection/contention/extend@2",
  (tx, args) => {
    const kv = tx.get(args.key as Bytes);
    if (kv !== undefined && isNewer(kv)) throw newerLayout(`hold ${args.key}`);
    const record = kv === undefined ? {} : decodeRecord(kv);
    if (kv === undefined || record.expiresAt === undefined || record.layout !== 1) return {};
    const expiresAt = Math.ceil(tx.now + args.ttlMs);
    tx.undue(record.expiresAt, args.key);
    tx.put(kv.key, changedRecord(kv, { expiresAt }), { lease: kv.lease });
    tx.due(expiresAt, args.key, expire, { key: args.key });
    return { expiresAt };
  },
  (args) => args.key,
);

export interface ProclaimArgs {
  readonly key: string;
  readonly created: number;
  readonly value: string;
  readonly raw: boolean;
}

/** Changes what an owner says; refused if it no longer is there. */
export const proclaim: Procedure<ProclaimArgs, { readonly done: boolean }> = procedure(
  "selection/contention/proclaim@1",
  (tx, args) => {
    const kv = tx.get(args.key as Bytes);
    if (kv === undefined || kv.createRevision !== args.created) return { done: false };
    const value = args.raw ? (args.value as Bytes) : changedRecord(kv, { value: args.value });
    tx.put(kv.key, value, { lease: kv.lease });
    return { done: true };
  },
  (args) => args.key,
);

/** What `explain` shows: contenders in the order in which they are served. */
export interface Listing {
  readonly tokenBase: number;
  readonly now: number;
  /** Of a semaphore that has been used: its stored rule. */
  readonly permits?: (Rule & { readonly kind: "permits" }) | undefined;
  /** Of an object that is owned by grant. */
  readonly granted?: ListedGrant | undefined;
  readonly contenders: readonly {
    readonly key: string;
    readonly created: number;
    readonly record: SeenRecord;
  }[];
}

export interface ListedGrant {
  /** The owner, if there is one. */
  readonly key?: string | undefined;
  readonly token?: number | undefined;
}

export interface ListArgs {
  readonly prefix: string;
  readonly permits: boolean;
  readonly etcdName?: boolean | undefined;
}

export const list: Procedure<ListArgs, Listing> = procedure(
  "selection/contention/list@3",
  (tx, args) => {
    const { present, grant } = wholeQueue(tx, args.prefix as Bytes);
    const holder = currentHolder(tx, { present, grant });
    return {
      tokenBase: tokenBase(tx, args.etcdName),
      now: tx.now,
      permits: args.permits ? storedPermits(tx, args.prefix as Bytes) : undefined,
      granted: grant && { key: holder?.kv.key, token: holder?.token },
      contenders: (grant === undefined ? present : byPriority(present)).map((kv) => ({
        key: kv.key,
        created: kv.createRevision,
        record: decodeRecord(kv),
      })),
    };
  },
  (args) => args.prefix,
);

export interface ResizeArgs {
  readonly prefix: string;
  readonly permits: number;
}

/** Stores another number of permits; all who own go on owning. */
export const resize: Procedure<ResizeArgs, null> = procedure(
  "selection/contention/resize@3",
  (tx, { prefix, permits }) => {
    const before = storedPermits(tx, prefix as Bytes) ?? { kind: "permits", permits };
    const byAge = contendersOf(before, contenders(tx, prefix as Bytes));
    if (before.permits !== permits)
      storePermits(tx, prefix as Bytes, resized(before, byAge, permits));
    return null;
  },
  // Never in one commit with a look: who has looked must see the change.
  ({ prefix }) => `${prefix}resize`,
);
