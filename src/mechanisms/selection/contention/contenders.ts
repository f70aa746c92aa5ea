/**
 * Reads a queue of contenders inside a procedure. A contender is a holder or a waiter.
 *
 * Joining the queue must fit in one transaction on every backend. So a call that is willing to wait
 * reads at most `READ_LIMIT` + 1 keys. If the queue is longer, the call joins without knowing its
 * position. It then gets the position from `check`, which writes nothing and has no such limit.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { CommitRevision, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/name.ts";
import { decodeRecord, isContender, isNewer, newerLayoutError, type SeenRecord } from "./layout.ts";
import { type Contender, findBlocker, type Rule } from "./rules.ts";

/** A caller's position in a lock's queue, as `enter` and `check` return it. */
export interface QueuePosition {
  /** `refused`: the contender did not join. `absent`: its key was deleted. */
  readonly state: "owns" | "waits" | "refused" | "absent";
  /** The create revision of the contender's key. */
  readonly created: number | CommitRevision;
  readonly tokenBase: number;
  /**
   * The key that the waiter should watch, unless it uses `ahead`. If this field is undefined, the
   * waiter runs `check` to find the key.
   */
  readonly behind?: string | undefined;
  /**
   * The keys of all older contenders, oldest first. Set only if the waiter holds the lock once they
   * have left, and if there are at most `AHEAD_MAX`. See `succession.ts`.
   */
  readonly ahead?: readonly string[] | undefined;
  readonly holder?: Holder | undefined;
  readonly waiting: number;
  readonly expiresAt?: number | undefined;
  /**
   * Set if the call was refused because its number of permits differs from the stored number. The
   * caller must run `resize` first.
   */
  readonly outdated?: true | undefined;
  /** For a semaphore: the number of permits in force. */
  readonly permits?: number | undefined;
}

export interface Holder {
  readonly key: string;
  readonly token: number;
  readonly record: SeenRecord;
  /** The backend's time when the holder was read, in ms. */
  readonly now: number;
}

/**
 * Limits how many holders and waiters a transaction reads. On etcd, each key read uses one of the
 * 128 conditions that a transaction may have.
 */
export const READ_LIMIT = 64;

/**
 * A waiter that follows the queue by events receives about two for each contender ahead. Behind
 * more contenders than this, one `check` is cheaper.
 */
export const AHEAD_MAX = 16;

/**
 * Returns what `byAge[at]` must watch, or no `behind` if it is a holder. An exclusive waiter far
 * from the front wakes when it becomes next, so that its `check` does not delay the change of holder.
 */
export function keysToWatch(
  rule: Rule,
  byAge: readonly Contender[],
  at: number,
): Pick<QueuePosition, "behind" | "ahead"> {
  const behind = findBlocker(rule, byAge, at)?.key;
  if (behind === undefined || rule.kind === "permits" || byAge[at]?.shared === true)
    return { behind };
  if (at > AHEAD_MAX) return { behind: byAge[at - 2]?.key };
  return { behind, ahead: byAge.slice(0, at).map(({ key }) => key) };
}

/** A lock's holders and waiters, oldest first. */
export interface Queue {
  readonly present: readonly KeyValue[];
  /** False if the read stopped at its limit. */
  readonly all: boolean;
}

function toQueue(prefix: Bytes, kvs: readonly KeyValue[], all: boolean): Queue {
  const present = kvs.filter((kv) => isContender(prefix, kv.key));
  return { present, all };
}

export function readQueue(tx: Tx, prefix: Bytes): Queue {
  return toQueue(prefix, tx.byAge(prefix, prefixEnd(prefix)), true);
}

/**
 * Reads the front of the queue, and sets `all` to false if there are more than `limit` keys. If
 * `key` is already in the queue, reads the whole queue instead.
 */
export function readFront(tx: Tx, prefix: Bytes, key: Bytes, limit: number = READ_LIMIT): Queue {
  const kvs = tx.byAge(prefix, prefixEnd(prefix), { limit: limit + 1 });
  const all = kvs.length <= limit;
  if (all || tx.get(key) === undefined) return toQueue(prefix, kvs, all);
  return readQueue(tx, prefix);
}

export function contenderOf(kv: KeyValue): Contender {
  const { mode, weight = 1 } = decodeRecord(kv);
  return { key: kv.key, shared: mode === "read", weight, created: kv.createRevision };
}

/**
 * Converts stored keys to the `Contender` values that `rules.ts` works on. Throws LAYOUT if a newer
 * version wrote a semaphore's record, because its weight is then unknown.
 */
export function contendersOf(rule: Rule, present: readonly KeyValue[]): Contender[] {
  const newer = rule.kind === "permits" ? present.find((kv) => isNewer(kv)) : undefined;
  if (newer !== undefined) throw newerLayoutError(`hold ${newer.key}`);
  if (rule.kind !== "first") return present.map(contenderOf);
  // Only arrival order determines the holder, so no record needs to be parsed.
  return present.map((kv) => ({
    key: kv.key,
    shared: false,
    weight: 1,
    created: kv.createRevision,
  }));
}

export function holderOf(tx: Tx, kv: KeyValue | undefined, base: number): Holder | undefined {
  if (kv === undefined) return undefined;
  return { key: kv.key, token: base + kv.createRevision, record: decodeRecord(kv), now: tx.now };
}
