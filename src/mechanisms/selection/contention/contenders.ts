/**
 * Reads a queue of contenders inside a procedure. A contender is a holder or a waiter.
 *
 * Joining must fit in one transaction on every backend, and must not cost more in a longer queue.
 * So a call that is willing to wait reads at most `READ_LIMIT` + 1 keys. If the queue is longer,
 * the call joins without knowing its position, and learns it from `line.ts`.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { CommitRevision, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { decodeRecord, isContender, isNewer, newerLayoutError, type SeenRecord } from "./layout.ts";
import type { Contender, Rule } from "./rules.ts";

/** The part of a stored key that decides its place in a queue. */
export type Stored = Pick<KeyValue, "key" | "value" | "createRevision">;

/** A caller's position in the queues of its locks, as `enter` and `check` return it. */
export interface QueuePosition extends Partial<Blocked> {
  /**
   * `refused`: the contender did not join. `absent`: its key was deleted. If the state is
   * `waits` and `holder` is missing, a queue was not read. The caller may already hold the lock.
   */
  readonly state: "owns" | "waits" | "refused" | "absent";
  /** The create revision of the contender's keys. */
  readonly created: number | CommitRevision;
  readonly tokenBase: number;
  /** The backend's time, in ms. */
  readonly now: number;
  readonly waiting: number;
  readonly expiresAt?: number | undefined;
  /**
   * For a new waiter: all keys of each queue, or null if the queue was not read. The keys that the
   * call has created have the create revision 0. It may be absent if the call has `hasCopies`.
   */
  readonly queues?: readonly (readonly Stored[] | null)[] | undefined;
  /**
   * Set if the call was refused because its number of permits differs from the stored number. The
   * caller must run `resize` first.
   */
  readonly outdated?: true | undefined;
}

/** Describes the first queue that blocks a call. */
export interface Blocked {
  /** The index of that queue among those of the call. */
  readonly at: number;
  readonly holder: Holder | undefined;
  /** The number of its waiters. */
  readonly waiting: number;
}

export interface Holder {
  readonly key: string;
  readonly token: number;
  readonly record: SeenRecord;
}

/**
 * Limits how many holders and waiters a transaction reads. On etcd, each key read uses one of the
 * 128 conditions that a transaction may have.
 */
export const READ_LIMIT = 64;

/** The maximum number of locks per call. This many fit in one transaction on every backend. */
export const NAMES_MAX = 16;

export interface Queue {
  /** The keys that were read. */
  readonly kvs: readonly KeyValue[];
  /** False if the read stopped at its limit. */
  readonly all: boolean;
  /** The holders and waiters, oldest first. Empty unless `all` is true. */
  readonly present: readonly KeyValue[];
}

/**
 * Reads a queue if it has at most `limit` keys. It reads in key order, because a read by age scans
 * the whole range, whatever its limit.
 */
export function readQueue(tx: Tx, prefix: string, limit?: number): Queue {
  const from = prefix as Bytes;
  const kvs = tx.range(from, prefixEnd(from), { limit: limit && limit + 1 });
  const all = kvs.length <= (limit ?? Infinity);
  const present = all ? kvs.filter((kv) => isContender(from, kv.key)) : [];
  return { kvs, all, present: present.sort(oldestFirst) };
}

export function oldestFirst(a: Stored, b: Stored): number {
  return a.createRevision - b.createRevision;
}

export function contenderOf(kv: Stored): Contender {
  const { mode, weight = 1 } = decodeRecord(kv);
  return { key: kv.key, shared: mode === "read", weight, created: kv.createRevision };
}

/**
 * Converts a stored key to the value that `rules.ts` works on. Throws LAYOUT if a newer version
 * wrote a semaphore's record, because its weight is then unknown.
 */
export function contenderUnder(rule: Rule, kv: Stored): Contender {
  if (rule.kind === "permits" && isNewer(kv)) throw newerLayoutError(`hold ${kv.key}`);
  if (rule.kind !== "first") return contenderOf(kv);
  // Only arrival order determines the holder, so no record needs to be parsed.
  return { key: kv.key, shared: false, weight: 1, created: kv.createRevision };
}

export function holderOf(kv: Stored | undefined, base: number): Holder | undefined {
  return kv && { key: kv.key, token: base + kv.createRevision, record: decodeRecord(kv) };
}
