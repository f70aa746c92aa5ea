/** Implements `explain()`: lists the holders and waiters of an object. */
import { must } from "../../../base/assert.ts";
import { plural } from "../../../base/plural.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Explanation, formatDuration } from "../../kit/methods/explanation.ts";
import { runProcedure } from "../../kit/object/object.ts";
import { SLOW_MS, slowestOf, slowWaitMs, waitOf } from "../../kit/methods/slowness.ts";
import { type ContenderRecord, describe, describeOtherLocks, type SeenRecord } from "./layout.ts";
import type { LockObject } from "./lock-object.ts";
import { list, type Listing } from "./procedures.ts";
import { countHolders, findBlocker, type Rule } from "./rules.ts";

/** An explanation lists at most this many holders, and this many waiters. */
const PARTIES_LISTED = 100;

/**
 * Describes a holder or waiter. If a program other than Quorate wrote its key, only `who` is set.
 * With `etcdName`, `value` is set too.
 */
export interface ContenderInfo {
  readonly who: string;
  readonly service: string | undefined;
  readonly host: string | undefined;
  readonly pid: number | undefined;
  readonly label: string | undefined;
  /** For a lease: when it ends, by the backend's clock. */
  readonly expiresAt: Date | undefined;
  readonly mode: ContenderRecord["mode"];
  readonly weight: number | undefined;
  readonly value: string | undefined;
}

export interface LockParty extends ContenderInfo {
  readonly token: number;
  /** For a lease: the id that `extendLease` and `releaseLease` take. */
  readonly leaseId?: string | undefined;
  /** How long it has waited or held, in ms. A holder's time can include a wait of under a second. */
  readonly sinceMs: number | undefined;
}

export interface Waiter extends LockParty {
  /** The place among the waiters, starting at 1. */
  readonly position: number;
  /** The reason for the wait, such as `behind billing@pod-7 (pid 12)`. */
  readonly why: string;
}

export type LockKind = "lock" | "rwlock" | "semaphore" | "election";

/** The state of a lock, read/write lock, semaphore or election. Each list has its first 100 entries. */
export interface LockExplanation extends Explanation<LockKind, LockParty, Waiter> {
  /** The number of holders. */
  readonly holding: number;
  /** The number of waiters. */
  readonly waiting: number;
  /** For a semaphore: the number of permits in force. It can differ from this handle's option. */
  readonly permits: number | undefined;
}

type Entry = Listing["contenders"][number];

interface Standing {
  readonly holders: readonly Entry[];
  /** In the order in which they will be served. */
  readonly waiters: readonly Entry[];
  /** Returns the contender ahead of `waiters[at]`. */
  blockerOf(at: number): Entry;
}

/** Reads the state of an object. Cost: one round trip, no flush. */
export async function explain(on: LockObject, options?: CallOptions): Promise<LockExplanation> {
  const args = { prefix: on.prefix, permits: on.rule.kind === "permits", etcdName: on.etcdName };
  const { result: listing } = await runProcedure(on, list, args, options);
  const { tokenBase, now } = listing;
  const rule = on.rule.kind === "permits" ? (listing.permits ?? on.rule) : on.rule;
  const permits = rule.kind === "permits" ? rule.permits : undefined;
  const standing = standingOf(listing, rule);
  const holders = standing.holders.slice(0, PARTIES_LISTED).map(({ key, created, record }) => ({
    ...partyOf(key, tokenBase + created, record, now),
    ...(record.expiresAt !== undefined && { leaseId: key.slice(on.prefix.length) }),
  }));
  const waiters = standing.waiters.slice(0, PARTIES_LISTED).map(({ key, created, record }, at) => {
    const blocker = standing.blockerOf(at);
    const why = `behind ${describe(blocker.record, blocker.key)}`;
    return { ...partyOf(key, tokenBase + created, record, now), position: at + 1, why };
  });
  const [holding, waiting] = [standing.holders.length, standing.waiters.length];
  const [first] = standing.holders;
  const since = first?.record.since;
  const taken = standing.holders.reduce((sum, { record }) => sum + (record.weight ?? 1), 0);
  const held =
    describeHolders(on.primitive, holders[0], holding) +
    (first === undefined ? "" : describeOtherLocks(first.record, first.key)) +
    (permits === undefined || holding === 0 ? "" : ` (${taken} of ${permits} permits)`);
  // An election's candidates are meant to wait while the leader lives, so no wait counts as slow.
  const waits = (on.primitive === "election" ? [] : standing.waiters).map(({ record }) => ({
    wait:
      record.since === undefined
        ? undefined
        : waitOf(now - record.since, record.slowMs ?? SLOW_MS.waiter),
  }));
  const wait = slowestOf(waits)?.wait;
  const waitedMs = slowWaitMs(wait);
  return {
    kind: on.primitive as LockKind,
    name: on.name,
    summary: waiting === 0 ? held : `${held}; ${waiting} waiting`,
    ...(wait && { wait }),
    ...(waitedMs > 0 && { trouble: `a caller has waited ${formatDuration(waitedMs)}, ${held}` }),
    ...(since !== undefined && { since: dateOf(since) }),
    holders,
    waiters,
    holding,
    waiting,
    permits,
  };
}

function standingOf({ contenders }: Listing, rule: Rule): Standing {
  const byAge = contenders.map((each) => ({
    ...each,
    shared: each.record.mode === "read",
    weight: each.record.weight ?? 1,
  }));
  const holding = countHolders(rule, byAge);
  return {
    holders: byAge.slice(0, holding),
    waiters: byAge.slice(holding),
    blockerOf: (at) => must(findBlocker(rule, byAge, holding + at), "a blocker for each waiter"),
  };
}

/** Returns a phrase such as `held by billing@pod-7 (pid 12) and 2 others for 41 s`. */
function describeHolders(kind: string, first: LockParty | undefined, holding: number): string {
  if (first === undefined) return kind === "election" ? "no leader" : "free";
  const verb = kind === "election" ? "led" : first.mode === "read" ? "read" : "held";
  const others = holding === 1 ? "" : ` and ${plural(holding - 1, "other")}`;
  const time = first.sinceMs === undefined ? "" : ` for ${formatDuration(first.sinceMs)}`;
  return `${verb} by ${first.who}${others}${time}`;
}

function partyOf(key: string, token: number, record: SeenRecord, now: number): LockParty {
  const { since } = record;
  const sinceMs = since === undefined ? undefined : Math.max(0, Math.round(now - since));
  return { ...contenderInfo(key, record), token, sinceMs };
}

export function contenderInfo(key: string, record: SeenRecord): ContenderInfo {
  const { service, host, pid, label, mode, weight, value } = record;
  const expiresAt = record.expiresAt === undefined ? undefined : dateOf(record.expiresAt);
  return { who: describe(record, key), service, host, pid, label, expiresAt, mode, weight, value };
}
