/**
 * The lock's own procedure, which asks the holder to release. The others are in `contention`.
 *
 * Cost: reads one range and writes one key.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { lockProcedure } from "../../kit/records/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import { tokenBase } from "../../kit/holds/token.ts";
import { READ_LIMIT } from "../contention/contenders.ts";
import {
  decodeRecord,
  describe,
  describeOtherLocks,
  isContender,
  updateRecord,
} from "../contention/layout.ts";

export interface RevokeResult {
  readonly state: "asked" | "free" | "not-revocable" | "changed";
  readonly holder?: string | undefined;
  /** Set for a holder with a deadline, which outlasts its process. */
  readonly leftMs?: number | undefined;
  /** For a `q.locks` call: a clause that names its other locks. */
  readonly others?: string | undefined;
}

/** Writes a revocation into the holder's record, if the holder acquired with `revocable`. */
export const markRevoked = lockProcedure(
  "selection/lock/revoke@1",
  is.shape({
    prefix: is.prefix,
    reason: is.text,
    /** The caller, as `service@host`. */
    by: is.text,
    ifToken: is.optional(is.count),
    etcdName: is.optional(is.flag),
  }),
  (tx, { prefix, reason, by, ifToken, etcdName }): RevokeResult => {
    const from = prefix as Bytes;
    const front = tx.byAge(from, prefixEnd(from), { limit: READ_LIMIT });
    const owner = front.find((kv) => isContender(from, kv.key));
    if (owner === undefined) return { state: "free" };
    const record = decodeRecord(owner);
    const holder = describe(record, owner.key);
    const leftMs = record.expiresAt && record.expiresAt - tx.now;
    const others = describeOtherLocks(record, owner.key) || undefined;
    if (ifToken !== undefined && ifToken !== tokenBase(tx, etcdName) + owner.createRevision)
      return { state: "changed", holder };
    if (record.revocable !== true) return { state: "not-revocable", holder, leftMs, others };
    tx.put(owner.key, updateRecord(owner, { revoked: { reason, by } }), { lease: owner.lease });
    return { state: "asked", holder };
  },
  ({ prefix }) => `${prefix}revoke`,
);
