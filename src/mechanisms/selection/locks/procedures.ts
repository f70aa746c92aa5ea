/**
 * Procedures that join, check and leave several queues in one atomic step.
 *
 * Invariants:
 * - I1 A call joins all queues or none.
 * - I2 All keys of a call have the same create revision. A call waits only for older calls, so
 *   waits cannot form a cycle.
 *
 * Cost: reads one range and writes one key per name. The names share `READ_LIMIT`, so that a join
 * fits in one transaction of any backend.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { tokenBase } from "../../kit/token.ts";
import {
  READ_LIMIT,
  holderOf,
  readFront,
  type QueuePosition,
  readQueue,
} from "../contention/contenders.ts";
import { refuseDeadlock } from "../contention/deadlock.ts";
import { decodeRecord, encodeRecord } from "../contention/layout.ts";
import { writeWaits } from "../contention/wait-records.ts";
import { detach, expire, extendKey, leave } from "../contention/procedures.ts";
import * as is from "../../kit/schema.ts";
import { keysSchema, newContender, withinSchema } from "../contention/schemas.ts";
import { lockProcedure } from "../../kit/procedure.ts";

/** The maximum number of locks per call. This many fit in one transaction on every backend. */
export const NAMES_MAX = 16;

const prefixesSchema = is.where(
  is.list(is.prefix, NAMES_MAX),
  `a list of 1 to ${NAMES_MAX} prefixes`,
  ({ length }) => length > 0,
);

/** A call's position in the first queue that blocks it. */
export interface MultiPosition extends QueuePosition {
  /** The index of the blocking lock in the call's list of locks. */
  readonly at?: number | undefined;
}

interface Queue {
  readonly present: readonly KeyValue[];
  /** The caller's index in `present`, or -1 if it has not joined. */
  readonly own: number;
  readonly all: boolean;
}

export const enterAll = lockProcedure(
  "selection/locks/enter@1",
  is.shape({
    prefixes: prefixesSchema,
    /** The contender's key without the prefix. */
    suffix: is.key,
    lease: is.leaseId,
    record: newContender,
    queue: is.flag,
    /** For `lease`: the time until the deadline. */
    ttlMs: is.optional(is.durationMs),
    /** The locks that the caller keeps while it waits. */
    within: is.optional(withinSchema),
  }),
  (tx, { prefixes, suffix, lease, record, queue, ttlMs, within }): MultiPosition => {
    const limit = Math.floor(READ_LIMIT / prefixes.length);
    const queues = prefixes.map((each): Queue => {
      const key = (each + suffix) as Bytes;
      const { present, all } = queue
        ? readFront(tx, each as Bytes, key, limit)
        : readQueue(tx, each as Bytes);
      return { present, all, own: present.findIndex((kv) => kv.key === key) };
    });
    // A retried request keeps the existing keys, because the create revision is the place in the
    // queue.
    if (queues.every(({ own }) => own >= 0)) return positionInAll(tx, queues);
    const at = queues.findIndex(({ present }) => present.length > 0);
    const owns = at < 0;
    const isTruncated = queues.some(({ all }) => !all);
    const summary = summarize(tx, queues, at);
    if (!owns && !queue) return { ...summary, state: "refused", created: 0 };
    const expiresAt = ttlMs === undefined ? undefined : Math.ceil(tx.now + ttlMs);
    const value = encodeRecord({ ...record, layout: 1, since: tx.now, expiresAt });
    for (const key of prefixes.map((each) => each + suffix)) {
      tx.put(key as Bytes, value, { lease: BigInt(lease) });
      if (expiresAt !== undefined) tx.setDeadline(expiresAt, key, expire, { key });
    }
    if (within !== undefined) writeWaits(tx, within, suffix, BigInt(lease));
    const behind =
      isTruncated || within !== undefined ? undefined : queues[at]?.present.at(-1)?.key;
    const state = owns ? "owns" : "waits";
    return { ...summary, state, created: tx.commitRevision, behind, expiresAt };
  },
  ({ prefixes }) => prefixes.join("\n"),
);

/**
 * Returns the holder and the number of waiters of `queues[at]`. `at` is -1 if no queue blocks the
 * call.
 */
function summarize(
  tx: Tx,
  queues: readonly Queue[],
  at: number,
): Pick<MultiPosition, "tokenBase" | "holder" | "waiting" | "at"> {
  const base = tokenBase(tx);
  if (at < 0) return { tokenBase: base, waiting: 0 };
  const present = queues[at]?.present ?? [];
  const waiting = Math.max(0, present.length - 1);
  return { tokenBase: base, holder: holderOf(tx, present[0], base), waiting, at };
}

function positionInAll(tx: Tx, queues: readonly Queue[]): MultiPosition {
  const at = queues.findIndex(({ own }) => own > 0);
  const behind = at < 0 ? undefined : queues[at]?.present[(queues[at]?.own ?? 0) - 1]?.key;
  const first = queues[0];
  const own = first?.present[first.own];
  const [created, expiresAt] = [own?.createRevision ?? 0, own && decodeRecord(own).expiresAt];
  const state = at < 0 ? "owns" : "waits";
  return { ...summarize(tx, queues, at), state, created, behind, expiresAt };
}

export const checkAll = lockProcedure(
  "selection/locks/check@1",
  is.shape({
    prefixes: prefixesSchema,
    suffix: is.key,
    created: is.count,
    /** The keys that the caller holds while it waits. Enables deadlock detection. */
    held: is.optional(keysSchema),
  }),
  (tx, { prefixes, suffix, created, held }): MultiPosition => {
    const queues = prefixes.map((each): Queue => {
      const { present } = readQueue(tx, each as Bytes);
      const own = present.findIndex(
        (kv) => kv.key === each + suffix && kv.createRevision === created,
      );
      return { present, own, all: true };
    });
    if (queues.every(({ own }) => own >= 0)) {
      const position = positionInAll(tx, queues);
      if (position.state === "waits" && held !== undefined) {
        const places = prefixes.map((prefix) => ({ prefix, key: prefix + suffix }));
        const rule = { kind: "first" } as const;
        refuseDeadlock(tx, { places, rule, held, created }, (_tx, _prefix, stored) => stored);
      }
      return position;
    }
    return { state: "absent", created: 0, tokenBase: 0, waiting: 0 };
  },
  ({ prefixes }) => prefixes.join("\n"),
);

export const leaveAll = lockProcedure(
  "selection/locks/leave@1",
  is.shape({
    keys: keysSchema,
    /** The expected create revision of the keys. 0 matches any revision. */
    created: is.count,
    /** The keys of the caller's deadlock detection records, which are also deleted. */
    waits: keysSchema,
  }),
  (tx, { keys, created, waits }): { readonly left: number } => {
    for (const each of waits) tx.delete(each as Bytes);
    const existing = keys
      .map((key) => tx.get(key as Bytes))
      .filter((kv) => kv !== undefined && (created === 0 || kv.createRevision === created));
    for (const kv of existing) if (kv !== undefined) tx.delete(kv.key);
    return { left: existing.length };
  },
  ({ keys }) => keys.join("\n"),
);

const leaseKeys = is.list(is.key, NAMES_MAX);

const leaseAllArgs = is.shape({
  keys: leaseKeys,
  ttlMs: is.durationMs,
  /** If set, the keys with this create revision are attached to a session, and become a lease. */
  created: is.optional(is.count),
});
export type LeaseAllArgs = is.Read<typeof leaseAllArgs>;

/** Sets the deadline of all keys of a lease. Changes nothing if one of them is gone. */
export const extendAll: Procedure<LeaseAllArgs, { readonly expiresAt?: number }> = lockProcedure(
  "selection/locks/extend@1",
  leaseAllArgs,
  (tx, { keys, ttlMs, created }) => {
    if (keys.some((key) => tx.get(key as Bytes) === undefined)) return {};
    const results = keys.map((key) =>
      created === undefined
        ? extendKey(tx, { key, ttlMs }, keys)
        : detach.run(tx, { key, created, ttlMs }),
    );
    return results.find(({ expiresAt }) => expiresAt === undefined) ?? results[0] ?? {};
  },
  ({ keys }) => keys.join("\n"),
);

/** Deletes the keys of a lease. `left` is true if one of them existed. */
export const releaseAll: Procedure<
  Pick<LeaseAllArgs, "keys">,
  { readonly left: boolean }
> = lockProcedure(
  "selection/locks/release@1",
  is.struct<Pick<LeaseAllArgs, "keys">>({ keys: leaseKeys }),
  (tx, { keys }) => {
    const results = keys.map((key) => leave.run(tx, { key, created: 0, onlyLease: true }));
    return { left: results.some(({ left }) => left) };
  },
  ({ keys }) => keys.join("\n"),
);
