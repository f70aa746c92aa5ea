/**
 * Reads a queue of contenders inside a procedure. A contender is a holder or a waiter.
 *
 * A call that joins to wait reads at most `READ_LIMIT` + 1 keys, so that it fits in one transaction
 * of any backend. If the queue is longer, the call joins without knowing its position. It then runs
 * `check`, which writes nothing and has no such limit.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { CommitRevision, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/name.ts";
import {
  decodeRecord,
  grantKey,
  isContender,
  isNewer,
  newerLayoutError,
  type SeenRecord,
} from "./layout.ts";
import type { Contender, Rule } from "./rules.ts";

/** A contender's position, as `enter` and `check` return it. */
export interface QueuePosition {
  /** `refused`: the contender did not join. `absent`: its key was deleted. */
  readonly state: "owns" | "waits" | "refused" | "absent";
  /** The create revision of the contender's key. */
  readonly created: number | CommitRevision;
  /**
   * The revision on which the token is based, if a grant names this contender. Default: `created`.
   */
  readonly owned?: number | CommitRevision | undefined;
  /** True if the lock has a grant. The waiter must then also watch its own key. */
  readonly granted?: boolean | undefined;
  /** True if the grant is stale. The waiter must then run `promote`. */
  readonly promote?: boolean | undefined;
  readonly tokenBase: number;
  /** The key that the waiter should watch. If absent, the waiter runs `check` to find it. */
  readonly behind?: string | undefined;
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
  /** Keyspace time at which this was read, ms. */
  readonly now: number;
}

/** An etcd transaction allows 128 conditions, and each contender that is read needs one. */
export const READ_LIMIT = 64;

/** The contenders, oldest first, and the grant if there is one. */
export interface Queue {
  readonly present: readonly KeyValue[];
  readonly grant: KeyValue | undefined;
  /** False if the read stopped at its limit. */
  readonly all: boolean;
}

function toQueue(prefix: Bytes, kvs: readonly KeyValue[], all: boolean): Queue {
  const present = kvs.filter((kv) => isContender(prefix, kv.key));
  return { present, grant: kvs.find((kv) => kv.key === grantKey(prefix)), all };
}

export function readQueue(tx: Tx, prefix: Bytes): Queue {
  return toQueue(prefix, tx.byAge(prefix, prefixEnd(prefix)), true);
}

/** Returns all contenders, oldest first. */
export function contenders(tx: Tx, prefix: Bytes): readonly KeyValue[] {
  return readQueue(tx, prefix).present;
}

/**
 * Reads the front of the queue, and sets `all` to false if there are more than `limit` keys. Reads
 * the whole queue if `key` has already joined.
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
 * Converts stored keys to input for the rules. Throws LAYOUT if a newer version wrote a semaphore's
 * record, because its weight is then unknown.
 */
export function contendersOf(rule: Rule, present: readonly KeyValue[]): Contender[] {
  const newer = rule.kind === "permits" ? present.find((kv) => isNewer(kv)) : undefined;
  if (newer !== undefined) throw newerLayoutError(`hold ${newer.key}`);
  if (rule.kind !== "first") return present.map(contenderOf);
  // Age alone decides, so no record needs to be parsed.
  return present.map((kv) => ({
    key: kv.key,
    shared: false,
    weight: 1,
    created: kv.createRevision,
  }));
}

export function holderOf(
  tx: Tx,
  kv: KeyValue | undefined,
  base: number,
  token: number = kv?.createRevision ?? 0,
): Holder | undefined {
  if (kv === undefined) return undefined;
  return { key: kv.key, token: base + token, record: decodeRecord(kv), now: tx.now };
}
