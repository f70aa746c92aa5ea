/**
 * Procedures that pass a lock to its next holder, or ask the holder to release it. The grant is the
 * record that names the holder (see `grant.ts`).
 *
 * Invariants:
 * - I1 A holder is never preempted. A grant changes only when its holder leaves or is already gone.
 * - I2 Each change of holder wakes the new holder by rewriting its key.
 * - I3 The next holder is chosen among the 64 oldest waiters, so that the choice fits in one
 *   transaction of any backend.
 * - I4 These procedures never share a commit with `check`. A waiter watches from the revision after
 *   its `check`, so it would miss a change in the same commit.
 *
 * Cost: reads one range, the grant and one key. Writes the grant and up to four keys.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/name.ts";
import { READ_LIMIT, type Queue } from "./contenders.ts";
import {
  byPriority,
  currentHolder,
  type CurrentHolder,
  grantTo,
  needsGrant,
  refuseMultiLock,
  touch,
} from "./grant.ts";
import { updateRecord, decodeRecord, describe, grantKey, isContender } from "./layout.ts";
import * as is from "../../kit/schema.ts";
import { keysSchema } from "./schemas.ts";
import { lockProcedure } from "../../kit/procedure.ts";

/** Reads the front of the lock's queue (I3), and the grant record that names the holder. */
function readHead(tx: Tx, prefix: string): Pick<Queue, "present" | "grant"> {
  const from = prefix as Bytes;
  const kvs = tx.byAge(from, prefixEnd(from), { limit: READ_LIMIT + 2 });
  const present = kvs.filter((kv) => isContender(from, kv.key));
  return { present, grant: tx.get(grantKey(prefix)) };
}

/**
 * Makes the next waiter the holder. If there is no waiter, deletes the record that names the
 * holder.
 */
function grantToNext(tx: Tx, prefix: string, waiters: readonly KeyValue[]): void {
  const [next] = byPriority(waiters);
  if (next === undefined) tx.delete(grantKey(prefix));
  else grantTo(tx, prefix, next);
}

/**
 * Chooses the next holder of a lock. A waiter runs this when it finds that the recorded holder's
 * key is gone.
 */
export const promote: Procedure<{ readonly prefix: string }, null> = lockProcedure(
  "selection/contention/promote@2",
  is.shape({ prefix: is.prefix }),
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
  /** The expected create revision of the key. 0 matches any revision. */
  readonly created: number;
  readonly waits?: readonly string[] | undefined;
}

/**
 * Removes a holder or waiter from a lock whose holder is named in a grant record. If the holder
 * leaves, the next waiter gets the lock.
 */
export const release: Procedure<ReleaseArgs, { readonly left: boolean }> = lockProcedure(
  "selection/contention/release@2",
  is.struct<ReleaseArgs>({
    prefix: is.prefix,
    key: is.key,
    created: is.count,
    waits: is.optional(keysSchema),
  }),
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

/**
 * Reports whether the `grant` record, which names the holder, can be deleted. Returns true if
 * arrival order alone gives the same holder, the same token and the same order of waiters.
 */
function isGrantRedundant(holder: CurrentHolder | undefined, rest: readonly KeyValue[]): boolean {
  if (holder === undefined) return rest.length === 0;
  const [oldest] = rest;
  if (oldest?.key !== holder.kv.key || oldest.createRevision !== holder.token) return false;
  // If the queue was not read to its end, an unread waiter may have a priority.
  return rest.length < READ_LIMIT && !rest.some((each) => needsGrant(decodeRecord(each)));
}

export interface HandOverArgs {
  readonly prefix: string;
  readonly key: string;
  readonly created: number;
  /**
   * The sequence number of this hand-over request. It starts at 1 each time the lock is acquired.
   */
  readonly number: number;
  /** A waiter's key, `service@host` or label. Default: the next waiter. */
  readonly to?: string | undefined;
}

export type HandOverResult =
  | { readonly state: "done"; readonly to: string }
  | { readonly state: "nobody" | "absent" };

/** Passes the lock to a waiter, and records that waiter as the holder. */
export const handOver: Procedure<HandOverArgs, HandOverResult> = lockProcedure(
  "selection/contention/hand-over@2",
  is.struct<HandOverArgs>({
    prefix: is.prefix,
    key: is.key,
    created: is.count,
    number: is.count,
    to: is.optional(is.text),
  }),
  (tx, { prefix, key, created, number, to }) => {
    const head = readHead(tx, prefix);
    const { present, grant } = head;
    const own = present.find((each) => each.key === key) ?? tx.get(key as Bytes);
    if (own === undefined || own.createRevision !== created) return { state: "absent" };
    // This request arrived late, and the holder has already cancelled it.
    if (number <= (decodeRecord(own).stays ?? 0)) return { state: "nobody" };
    if (currentHolder(tx, head)?.kv.key !== key) return { state: "absent" };
    if (grant === undefined) refuseMultiLock(prefix, present);
    const rest = present.filter((each) => each.key !== key);
    const next = byPriority(rest).find((each) => to === undefined || matchesName(each, to));
    if (next === undefined) return { state: "nobody" };
    tx.delete(own.key);
    grantTo(tx, prefix, next);
    // The new holder may have joined while the lock still used arrival order. In that case, it
    // watches only one of the two waiters ahead of it. Rewrite their keys to wake the new holder.
    for (const predecessor of rest.slice(0, rest.indexOf(next)).slice(-2)) touch(tx, predecessor);
    return { state: "done", to: describe(decodeRecord(next), next.key) };
  },
  ({ key }) => key,
);

export interface CancelHandOverArgs {
  readonly key: string;
  readonly created: number;
  /** Hand-over requests up to this sequence number are cancelled. */
  readonly number: number;
}

/**
 * Cancels hand-over requests that may still be in flight. Returns whether the caller still holds
 * the lock.
 */
export const cancelHandOver: Procedure<CancelHandOverArgs, { readonly owns: boolean }> =
  lockProcedure(
    "selection/contention/cancel-hand-over@1",
    is.struct<CancelHandOverArgs>({ key: is.key, created: is.count, number: is.count }),
    (tx, { key, created, number }) => {
      const own = tx.get(key as Bytes);
      // A holder is never preempted, so it holds the lock as long as its key exists.
      if (own === undefined || own.createRevision !== created) return { owns: false };
      const stays = Math.max(number, decodeRecord(own).stays ?? 0);
      tx.put(own.key, updateRecord(own, { stays }), { lease: own.lease });
      return { owns: true };
    },
    ({ key }) => key,
  );

function matchesName(kv: KeyValue, to: string): boolean {
  const { service, host, label } = decodeRecord(kv);
  return kv.key === to || `${service}@${host}` === to || label === to;
}

export interface RevokeArgs {
  readonly prefix: string;
  readonly reason: string;
  /** The caller, as `service@host`. */
  readonly by: string;
}

export interface RevokeResult {
  readonly state: "asked" | "free" | "not-revocable";
  readonly holder?: string | undefined;
}

/** Writes a revocation into the holder's record, if the holder acquired with `revocable`. */
export const markRevoked: Procedure<RevokeArgs, RevokeResult> = lockProcedure(
  "selection/contention/revoke@1",
  is.struct<RevokeArgs>({ prefix: is.prefix, reason: is.text, by: is.text }),
  (tx, { prefix, reason, by }) => {
    const owner = currentHolder(tx, readHead(tx, prefix))?.kv;
    if (owner === undefined) return { state: "free" };
    const record = decodeRecord(owner);
    const holder = describe(record, owner.key);
    if (record.revocable !== true) return { state: "not-revocable", holder };
    tx.put(owner.key, updateRecord(owner, { revoked: { reason, by } }), { lease: owner.lease });
    return { state: "asked", holder };
  },
  ({ prefix }) => `${prefix}revoke`,
);
