/**
 * The grant: a record that names a lock's holder. It is needed when a priority or a hand-over
 * overrides arrival order.
 *
 * The grant is stored in the key range that procedures read anyway, so looking for it costs no
 * extra read. It names a contender by key and create revision, and becomes stale when that key is
 * deleted.
 *
 * Each waiter watches two keys. The first is its own key, which is rewritten when the waiter gets
 * the lock. The second is the key of the previous waiter. The oldest waiter watches the holder's
 * key instead. So if the holder dies, one waiter always notices and runs `promote`.
 *
 * Invariants:
 * - I1 A new holder's token is the revision of its grant. So tokens grow even if a contender
 *   overtakes an older one.
 * - I2 Adding a grant to a held lock changes neither the holder nor its token.
 * - I3 A grant is deleted only if the queue is empty, or if arrival order gives the same holder and
 *   token.
 */
import { type Bytes, text, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { fieldsOf, integerIn, numberIn, stringIn } from "../../kit/fields.ts";
import { holderOf, type Queue, type QueuePosition } from "./contenders.ts";
import {
  updateRecord,
  decodeRecord,
  describe,
  grantKey,
  newerLayoutError,
  type SeenRecord,
} from "./layout.ts";

interface Grant {
  readonly layout: 1;
  /** The holder's key. */
  readonly key: string;
  /**
   * The create revision of the holder's key, or 0 if the key was created together with this record.
   */
  readonly created: number;
  /** The backend's time when this record was written, in ms. */
  readonly since: number;
  /**
   * The revision from which the holder's fencing token is computed. Default: the revision of this
   * record.
   */
  readonly token?: number | undefined;
}

export interface CurrentHolder {
  readonly kv: KeyValue;
  /** The revision from which the holder's fencing token is computed. */
  readonly token: number;
}

/**
 * Returns the lock's holder: the contender named in the `grant` record, or the oldest contender if
 * there is no such record. Returns undefined if the named contender is gone.
 */
export function currentHolder(
  tx: Tx,
  { present, grant }: Pick<Queue, "present" | "grant">,
): CurrentHolder | undefined {
  if (grant === undefined) {
    const [oldest] = present;
    return oldest && { kv: oldest, token: oldest.createRevision };
  }
  const { key, created, token = grant.modRevision } = decodeGrant(grant);
  const kv = present.find((each) => each.key === key) ?? tx.get(key as Bytes);
  const createRevision = created === 0 ? grant.modRevision : created;
  return kv?.createRevision === createRevision ? { kv, token } : undefined;
}

interface Arrival {
  readonly prefix: string;
  readonly key: string;
  readonly record: Pick<SeenRecord, "priority">;
  /** Whether the contender waits if the lock is taken. */
  readonly queue: boolean;
}

/**
 * Returns the queue position of a new caller, for a lock that uses priorities or hand-overs. Also
 * records who holds the lock, if that record is missing or out of date. Does not write the caller's
 * own key.
 */
export function enterByGrant(tx: Tx, queue: Queue, base: number, arrival: Arrival): QueuePosition {
  const { prefix, key, record } = arrival;
  const { present, grant } = queue;
  const holder = currentHolder(tx, queue);
  const summary = summarize(tx, queue, base, holder);
  const created = tx.commitRevision;
  const first = holder?.kv ?? byPriority(present)[0];
  if (first === undefined || (holder === undefined && (record.priority ?? 0) > priorityOf(first))) {
    writeGrant(tx, prefix, { key, created: 0 });
    return { ...summary, state: "owns", created, owned: created };
  }
  if (!arrival.queue) return { ...summary, state: "refused", created: 0 };
  if (holder === undefined) grantTo(tx, prefix, first);
  else if (grant === undefined) {
    refuseMultiLock(prefix, present);
    writeGrant(tx, prefix, { key: first.key, created: first.createRevision, token: holder.token });
  }
  const previous = present.findLast((kv) => kv.key !== first.key) ?? first;
  return { ...summary, state: "waits", created, behind: previous.key };
}

/**
 * Returns the queue position of the key `own`, for a lock whose holder is named in a grant record.
 */
export function positionByGrant(tx: Tx, queue: Queue, base: number, own: KeyValue): QueuePosition {
  const holder = currentHolder(tx, queue);
  const { expiresAt } = decodeRecord(own);
  const summary = { ...summarize(tx, queue, base, holder), created: own.createRevision, expiresAt };
  if (holder?.kv.key === own.key) return { ...summary, state: "owns", owned: holder.token };
  const waiters = queue.present.filter((kv) => kv.key !== holder?.kv.key);
  const previous = waiters[waiters.indexOf(own) - 1] ?? holder?.kv;
  return { ...summary, state: "waits", behind: previous?.key, promote: holder === undefined };
}

function summarize(
  tx: Tx,
  { present }: Queue,
  base: number,
  holder: CurrentHolder | undefined,
): Pick<QueuePosition, "tokenBase" | "granted" | "holder" | "waiting"> {
  return {
    tokenBase: base,
    granted: true,
    holder: holderOf(tx, holder?.kv, base, holder?.token),
    waiting: Math.max(0, present.length - (holder === undefined ? 0 : 1)),
  };
}

/** Reports whether a contender has a priority, which overrides arrival order. */
export function needsGrant({ priority = 0 }: Pick<SeenRecord, "priority">): boolean {
  return priority !== 0;
}

/** Sorts contenders by priority, highest first. Equal priorities keep their arrival order. */
export function byPriority(byAge: readonly KeyValue[]): readonly KeyValue[] {
  const ranked = byAge.map((kv) => ({ kv, priority: priorityOf(kv) }));
  return ranked.sort((a, b) => b.priority - a.priority).map(({ kv }) => kv);
}

function priorityOf(kv: KeyValue): number {
  return decodeRecord(kv).priority ?? 0;
}

/** Makes a waiter the holder and wakes it. */
export function grantTo(tx: Tx, prefix: string, waiter: KeyValue): void {
  writeGrant(tx, prefix, { key: waiter.key, created: waiter.createRevision });
  touch(tx, waiter);
}

/**
 * Rewrites a contender's key to wake its watchers. If another program wrote the value, the same
 * value is written back.
 */
export function touch(tx: Tx, kv: KeyValue): void {
  const { layout, bell = 0 } = decodeRecord(kv);
  const value = layout === 1 ? updateRecord(kv, { bell: bell + 1 }) : kv.value;
  tx.put(kv.key, value, { lease: kv.lease });
}

/**
 * Throws INVALID if a `q.locks` call is in the queue. Such calls rely on arrival order to avoid
 * deadlocks.
 */
export function refuseMultiLock(prefix: string, present: readonly KeyValue[]): void {
  const found = present.find((each) => decodeRecord(each).with !== undefined);
  if (found === undefined) return;
  throw fail("INVALID", {
    object: text(prefix as Bytes),
    what: "is in use by q.locks, which requires arrival order",
    holder: describe(decodeRecord(found), found.key),
    remedy: "Use no priority or hand-over on names that q.locks takes.",
  });
}

function writeGrant(tx: Tx, prefix: string, holder: Omit<Grant, "layout" | "since">): void {
  const grant: Grant = { layout: 1, ...holder, since: tx.now };
  tx.put(grantKey(prefix), utf8(JSON.stringify(grant)));
}

function decodeGrant(kv: KeyValue): Grant {
  const fields = fieldsOf(kv.value);
  const key = stringIn(fields, "key");
  const created = integerIn(fields, "created");
  const since = numberIn(fields, "since");
  if (fields.get("layout") !== 1 || !key || created === undefined || since === undefined)
    throw newerLayoutError(`grant ${text(kv.key)}`);
  return { layout: 1, key, created, since, token: integerIn(fields, "token") };
}
