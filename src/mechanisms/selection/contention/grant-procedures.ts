/**
 * Procedures of granted objects: who owns next, and how ownership passes on.
 *
 * Invariants: I1 nobody takes from an owner: a grant is rewritten only by its owner's leaving, or when it is void. I2 each
 * change of ownership wakes the new owner by touching its key. I3 the next owner is chosen among the owner and the 64 that have
 * waited longest, so that the choice fits in one transaction of any backend.
 * I4 none of them shares a commit with a look: what it changes, a waiter that looked before must see as a change.
 * Cost: one range, the grant and one key read; the grant and one or two keys written.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { type Procedure, procedure, type Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/name.ts";
import { CROWD, type Queue } from "./contenders.ts";
import {
  byPriority,
  currentHolder,
  type CurrentHolder,
  grantTo,
  needsGrant,
  refuseMultiLock,
  touch,
} from "./grant.ts";
import { changedRecord, decodeRecord, describe, grantKey, isContender } from "./layout.ts";

/** Reads the grant and the oldest contenders (I3). */
function readHead(tx: Tx, prefix: string): Pick<Queue, "present" | "grant"> {
  const from = prefix as Bytes;
  const kvs = tx.byAge(from, prefixEnd(from), { limit: CROWD + 2 });
  const present = kvs.filter((kv) => isContender(from, kv.key));
  return { present, grant: tx.get(grantKey(prefix)) };
}

/** Grants the lock to the next waiter, or deletes the grant if there is no waiter. */
function grantToNext(tx: Tx, prefix: string, waiters: readonly KeyValue[]): void {
  const [next] = byPriority(waiters);
  if (next === undefined) tx.delete(grantKey(prefix));
  else grantTo(tx, prefix, next);
}

/** Replaces a stale grant. A waiter runs this when it finds that the holder's key is gone. */
export const promote: Procedure<{ readonly prefix: string }, null> = procedure(
  "selection/contention/promote@2",
  (tx, { prefix }) => {
    const head = readHead(tx, prefix);
    const isStale = head.grant !== undefined && currentHolder(tx, head) === undefined;
    if (isStale) grantToNext(tx, prefix, head.present);
    return null;
  },
  ({ prefix }) => `${prefix}promote`,
);

export interface ReleaseArgs {
  readonly prefix: string;
  readonly key: string;
  /** Leaves only the contender created then; 0: whatever is there. */
  readonly created: number;
  readonly waits?: readonly string[] | undefined;
}

/** Leaves a granted object; an owner hands on to the best of those who wait. */
export const release: Procedure<ReleaseArgs, { readonly left: boolean }> = procedure(
  "selection/contention/release@2",
  (tx, { prefix, key, created, waits }) => {
    for (const each of waits ?? []) tx.delete(each as Bytes);
    const own = tx.get(key as Bytes);
    if (own === undefined || (created !== 0 && own.createRevision !== created))
      return { left: false };
    const head = readHead(tx, prefix);
    const holder = currentHolder(tx, head);
    const rest = head.present.filter((each) => each.key !== key);
    tx.delete(own.key);
    if (head.grant === undefined) return { left: true };
    if (holder?.kv.key === key) grantToNext(tx, prefix, rest);
    else if (isGrantRedundant(holder, rest)) tx.delete(head.grant.key);
    return { left: true };
  },
  ({ key }) => key,
);

/** Reports whether arrival order alone gives the same holder, token and order of waiters. */
function isGrantRedundant(holder: CurrentHolder | undefined, rest: readonly KeyValue[]): boolean {
  if (holder === undefined) return rest.length === 0;
  const [oldest] = rest;
  if (oldest?.key !== holder.kv.key || oldest.createRevision !== holder.token) return false;
  // A contender beyond the read limit may have a priority.
  return rest.length < CROWD && !rest.some((each) => needsGrant(decodeRecord(each)));
}

export interface HandOverArgs {
  readonly prefix: string;
  readonly key: string;
  readonly created: number;
  /** Which hand-over of this hold it is, from 1. */
  readonly number: number;
  /** A waiter's key, `service@host` or label; absent: the best. */
  readonly to?: string | undefined;
}

export type HandOverResult =
  | { readonly state: "done"; readonly to: string }
  | { readonly state: "nobody" | "absent" };

/** Gives ownership to one who waits, whatever the class of the object. */
export const handOver: Procedure<HandOverArgs, HandOverResult> = procedure(
  "selection/contention/hand-over@2",
  (tx, { prefix, key, created, number, to }) => {
    const head = readHead(tx, prefix);
    const { present, grant } = head;
    const own = present.find((each) => each.key === key) ?? tx.get(key as Bytes);
    if (own === undefined || own.createRevision !== created) return { state: "absent" };
    // It comes too late: its owner has gone on owning.
    if (number <= (decodeRecord(own).stays ?? 0)) return { state: "nobody" };
    if (currentHolder(tx, head)?.kv.key !== key) return { state: "absent" };
    if (grant === undefined) refuseMultiLock(prefix, present);
    const rest = present.filter((each) => each.key !== key);
    const next = byPriority(rest).find((each) => to === undefined || isCalled(each, to));
    if (next === undefined) return { state: "nobody" };
    tx.delete(own.key);
    grantTo(tx, prefix, next);
    // One who joined while the object was queued watches only whoever is in front of it.
    const elder = rest[rest.indexOf(next) - 1];
    if (elder !== undefined) touch(tx, elder);
    return { state: "done", to: describe(decodeRecord(next), next.key) };
  },
  ({ key }) => key,
);

export interface CancelHandOverArgs {
  readonly key: string;
  readonly created: number;
  /** The last hand-over that may still come. */
  readonly number: number;
}

/** Whether an owner still owns; if so, no hand-over up to `number` is carried out any more, however late it comes. */
export const cancelHandOver: Procedure<CancelHandOverArgs, { readonly owns: boolean }> = procedure(
  "selection/contention/cancel-hand-over@1",
  (tx, { key, created, number }) => {
    const own = tx.get(key as Bytes);
    // Nobody takes from an owner: it owns as long as it is there.
    if (own === undefined || own.createRevision !== created) return { owns: false };
    const stays = Math.max(number, decodeRecord(own).stays ?? 0);
    tx.put(own.key, changedRecord(own, { stays }), { lease: own.lease });
    return { owns: true };
  },
  ({ key }) => key,
);

function isCalled(kv: KeyValue, to: string): boolean {
  const { service, host, label } = decodeRecord(kv);
  return kv.key === to || `${service}@${host}` === to || label === to;
}

export interface RevokeArgs {
  readonly prefix: string;
  readonly reason: string;
  /** Who asks, as people call it. */
  readonly by: string;
}

export interface RevokeResult {
  readonly state: "asked" | "free" | "not-revocable";
  readonly holder?: string | undefined;
}

/** Asks the owner to let go, if it said that it would listen. */
export const markRevoked: Procedure<RevokeArgs, RevokeResult> = procedure(
  "selection/contention/revoke@1",
  (tx, { prefix, reason, by }) => {
    const owner = currentHolder(tx, readHead(tx, prefix))?.kv;
    if (owner === undefined) return { state: "free" };
    const record = decodeRecord(owner);
    const holder = describe(record, owner.key);
    if (record.revocable !== true) return { state: "not-revocable", holder };
    tx.put(owner.key, changedRecord(owner, { revoked: { reason, by } }), { lease: owner.lease });
    return { state: "asked", holder };
  },
  ({ prefix }) => `${prefix}revoke`,
);
