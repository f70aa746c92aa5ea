/**
 * A guard that is stored in the backend. A process checks it before using a resource that cannot
 * compare tokens itself.
 *
 * Guarantee: once a token has been admitted, no lower token is admitted in any process, even after
 * restarts. The backend's consistency level applies.
 *
 * A holder can still be replaced between its admission and its write. For data in the keyspace,
 * close that gap by adding `held.condition()` to the writing transaction.
 *
 * Rules: GRD-1 to GRD-4. Source: Burrows, Chubby (OSDI 2006) §2.4 (sequencers).
 */
import { requireKnownOptions, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { joinTransaction, type TxOptions } from "../../kit/object/sql-transaction.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Kind, objectOf, sqlOf, withObjectName } from "../../kit/object/object.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import { type Explanation, explanationOf } from "../../kit/methods/explanation.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { accepts, ownerOf, staleToken, type Guarded, type Owner } from "./guard.ts";
import { admit, guardRecord } from "./procedures.ts";

export const GUARD: Kind = {
  name: "guard",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface GuardExplanation extends Explanation<"guard">, Partial<Guarded> {}

export interface GuardHandle {
  readonly name: string;
  /**
   * Admits `owner` if its token is higher than the stored token, and stores the new token. An equal
   * token is admitted only from the same holder (`held.key`). Throws STALE_TOKEN (definite) if the
   * holder has been replaced, and INVALID for an invalid token. Cost: one round trip, and a flush
   * if the token is higher.
   *
   * With `tx`, the next holder's `admit` waits until `tx` has ended. So the writes of `tx` cannot
   * arrive after that holder is admitted. After STALE_TOKEN, `tx` can only roll back. Calls without
   * `tx` see the token once `tx` has committed.
   */
  admit(owner: Owner, options?: TxOptions): Promise<void>;
  /** Returns the last admitted token and its holder. */
  last(options?: CallOptions): Promise<Guarded | undefined>;
  /** Deletes the stored token. The guard then admits tokens that it refused before. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** Describes the last admitted token and its holder. Cost: one round trip. */
  explain(options?: CallOptions): Promise<GuardExplanation>;
  /** Yields the result of `explain` now and after changes, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<GuardExplanation, void>;
}

/**
 * Returns a handle for the guard `name`, without I/O. Throws INVALID for an invalid name, and
 * GUARANTEE if the backend lacks a required guarantee.
 */
export function storedGuard(
  on: OnCommitment,
  name: Name,
  options: Readonly<Record<string, never>> = {},
): GuardHandle {
  const target = objectOf(on, GUARD, name);
  const { object } = target;
  requireKnownOptions(object, options, {});
  const key = target.key("last");
  const last: GuardHandle["last"] = async (given) => {
    requireCallOptions(object, given, {});
    const table = (await sqlOf(target, given))?.guardTable;
    if (table !== undefined)
      return await withObjectName(target, table.last(target.withNamespace(key), given));
    const { kv } = await target.read(key, given);
    if (kv === undefined) return undefined;
    const { token, holder } = guardRecord.decode(kv);
    return { token, holder };
  };
  const explain: GuardHandle["explain"] = async (given) => {
    const found = await last(given);
    const summary = found
      ? `last admitted token ${found.token} of ${found.holder}`
      : "has admitted no token";
    return { ...explanationOf("guard", target, summary), ...found };
  };
  return {
    name: target.name,
    last,
    admit: async (owner, given) => {
      const { token, holder } = ownerOf(object, owner);
      requireCallOptions(object, given, { tx: true });
      if (given?.tx === undefined) {
        const table = (await sqlOf(target, given))?.guardTable;
        if (table === undefined)
          return void (await target.run(admit, { key, object, token, holder }, given));
        const stored = await withObjectName(
          target,
          table.raise(target.withNamespace(key), { token, holder }, given),
        );
        if (accepts(stored, token, holder)) return;
        throw staleToken(object, token, holder, stored);
      }
      const joined = await joinTransaction(target, given);
      const highest = await joined.raise(key, token, holder);
      if (accepts(highest, token, holder)) return;
      await joined.abort();
      throw staleToken(object, token, holder, highest);
    },
    delete: async (given) => {
      requireCallOptions(object, given, {});
      const table = (await sqlOf(target, given))?.guardTable;
      if (table === undefined) return deleteResult(object, await target.delete(key, given));
      return deleteResult(
        object,
        await withObjectName(target, table.clear(target.withNamespace(key), given)),
      );
    },
    explain,
    watch: (given) => watchExplanation(target, given, () => explain(given)),
  };
}
