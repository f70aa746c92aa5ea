/** Who holds a contended object and who waits, as data. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/date-of.ts";
import { runProcedure } from "../../kit/object.ts";
import { type ContenderRecord, describe, type SeenRecord } from "./layout.ts";
import type { LockObject } from "./lock-object.ts";
import { list, type ListedGrant, type Listing } from "./procedures.ts";
import { type Contender, obstacle } from "./rules.ts";

/** A holder or waiter, as its record describes it. A contender from another program has only `who`. */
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
  /** The time since the contender joined the queue, in ms. */
  readonly sinceMs: number | undefined;
}

export interface Waiter extends Party {
  /** 1 is next. */
  readonly position: number;
  /** Why it is not served yet. */
  readonly why: string;
}

export interface Explanation {
  /** `lock`, `rwlock`, `semaphore`, `election`. */
  readonly primitive: string;
  readonly name: string;
  /** Both, as messages say it: `lock orders/42`. */
  readonly object: string;
  readonly holders: readonly Party[];
  readonly waiters: readonly Waiter[];
  /** Of a semaphore: how many there are, whatever its users say. */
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
  const behindWhom = (at: number): string | undefined =>
    granted === undefined ? obstacle(rule, byAge, at)?.key : behindGranted(granted, byAge, at);
  const holders: Party[] = [];
  const waiters: Waiter[] = [];
  for (const [at, { key, created, record }] of result.contenders.entries()) {
    const owned = granted?.key === key ? (granted.token ?? created) : created;
    const party = partyOf(key, result.tokenBase + owned, record, result.now);
    const behind = behindWhom(at);
    if (behind === undefined) holders.push(party);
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

/** In front of one who waits for a grant: who is served before it; "": nobody, but it is not granted yet. */
function behindGranted(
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
