/** Implements `explain()`: lists the holders and waiters of an object. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/date-of.ts";
import { runProcedure } from "../../kit/object.ts";
import { type ContenderRecord, describe, type SeenRecord } from "./layout.ts";
import type { LockObject } from "./lock-object.ts";
import { list, type ListedGrant, type Listing } from "./procedures.ts";
import { type Contender, findBlocker } from "./rules.ts";

/**
 * Describes a holder or waiter. If a program other than Quorate wrote its key, only `who` is set.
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

export interface Party extends ContenderInfo {
  readonly token: number;
  /** For a lease: the id that `extendLease` and `releaseLease` take. */
  readonly leaseId?: string | undefined;
  /** The time since the contender joined the queue, in ms. */
  readonly sinceMs: number | undefined;
}

export interface Waiter extends Party {
  /** The place among the waiters, starting at 1. */
  readonly position: number;
  /** The reason for the wait, such as `behind billing@pod-7 (pid 12)`. */
  readonly why: string;
}

export interface Explanation {
  /** `lock`, `rwlock`, `semaphore`, `election`. */
  readonly primitive: string;
  readonly name: string;
  /** The primitive and the name, as in messages: `lock orders/42`. */
  readonly object: string;
  readonly holders: readonly Party[];
  readonly waiters: readonly Waiter[];
  /** For a semaphore: the number of permits in force. It can differ from this handle's option. */
  readonly permits: number | undefined;
}

/** Reads the state of an object. Cost: one round trip, no flush. */
export async function explain(on: LockObject, options?: CallOptions): Promise<Explanation> {
  const args = { prefix: on.prefix, permits: on.rule.kind === "permits", etcdName: on.etcdName };
  const { result } = await runProcedure(on, list, args, options);
  const rule = on.rule.kind === "permits" ? (result.permits ?? on.rule) : on.rule;
  const byAge = result.contenders.map(({ key, created, record }) => ({
    key,
    created,
    shared: record.mode === "read",
    weight: record.weight ?? 1,
  }));
  const { granted } = result;
  const blockerKey = (at: number): string | undefined =>
    granted === undefined ? findBlocker(rule, byAge, at)?.key : blockerByGrant(granted, byAge, at);
  const holders: Party[] = [];
  const waiters: Waiter[] = [];
  for (const [at, { key, created, record }] of result.contenders.entries()) {
    const owned = granted?.key === key ? (granted.token ?? created) : created;
    const party = partyOf(key, result.tokenBase + owned, record, result.now);
    const behind = blockerKey(at);
    const lease = record.expiresAt === undefined ? {} : { leaseId: key.slice(on.prefix.length) };
    if (behind === undefined) holders.push({ ...party, ...lease });
    else
      waiters.push({
        ...party,
        position: waiters.length + 1,
        why: whyWaits(result, behind),
      });
  }
  return {
    primitive: on.primitive,
    name: on.name,
    object: on.object,
    holders,
    waiters,
    permits: rule.kind === "permits" ? rule.permits : undefined,
  };
}

/**
 * Returns the key of the contender ahead of `ranked[at]`. Returns undefined for the holder, and ""
 * for a waiter that is about to become the holder.
 */
function blockerByGrant(
  { key }: ListedGrant,
  ranked: readonly Contender[],
  at: number,
): string | undefined {
  if (ranked[at]?.key === key) return undefined;
  const better = ranked.slice(0, at).findLast((each) => each.key !== key);
  return better?.key ?? key ?? "";
}

function whyWaits({ contenders }: Listing, behind: string): string {
  return behind === "" ? "is about to be granted" : `behind ${nameOf(contenders, behind)}`;
}

function nameOf(
  all: readonly { readonly key: string; readonly record: SeenRecord }[],
  key: string,
): string {
  const found = all.find((each) => each.key === key);
  return found === undefined ? key : describe(found.record, key);
}

function partyOf(key: string, token: number, record: SeenRecord, now: number): Party {
  const { since } = record;
  const sinceMs = since === undefined ? undefined : Math.max(0, Math.round(now - since));
  return { ...contenderInfo(key, record), token, sinceMs };
}

export function contenderInfo(key: string, record: SeenRecord): ContenderInfo {
  const { service, host, pid, label, mode, weight, value } = record;
  const expiresAt = record.expiresAt === undefined ? undefined : dateOf(record.expiresAt);
  return { who: describe(record, key), service, host, pid, label, expiresAt, mode, weight, value };
}
