/**
 * The guard in the keyspace: what any process asks before it acts on a resource that cannot refuse by itself.
 *
 * Guarantee: as the backend's consistency; once a token has been admitted, no lower one ever is, in any process, also after
 * all of them have restarted. It says no more than that: between being admitted and acting the owner can be replaced. For what
 * lies in the keyspace itself, `held.condition()` in the transaction that writes leaves no such gap.
 * Rules: GRD-1 to GRD-4. Source: Burrows, Chubby (OSDI 2006) §2.4 (sequencers).
 */
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { join, type TxOptions } from "../../kit/sql-transaction.ts";
import type { Name } from "../../kit/name.ts";
import { type Kind, objectOf, withObjectName } from "../../kit/object.ts";
import { type Deleted, deleted } from "../../kit/results.ts";
import { summaries } from "../../kit/follow.ts";
import type { Guarded, Owner } from "./guard.ts";
import { accepts, ownerOf, staleToken } from "./guard.ts";
import { admit, guarded } from "./procedures.ts";

export const GUARD: Kind = {
  name: "guard",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface GuardExplanation extends Partial<Guarded> {
  readonly object: string;
}

export interface GuardHandle {
  readonly name: string;
  /**
   * Admits an owner: a higher token is remembered, the same one is admitted from the same holder (`held.key`). Throws
   * STALE_TOKEN (definite) for one that has been replaced, INVALID for what is no token. Cost: one round trip, and a
   * flush when the token is higher.
   *
   * With `tx`, a later holder waits until `tx` has ended, so nothing that `tx` writes can come late. After STALE_TOKEN, `tx` can
   * only roll back. Calls without `tx` see the token once `tx` has committed.
   */
  admit(owner: Owner, options?: TxOptions): Promise<void>;
  /** Who was admitted last. */
  last(options?: CallOptions): Promise<Guarded | undefined>;
  /** Forgets the resource, and with it what was refused. */
  delete(options?: CallOptions): Promise<Deleted>;
  explain(options?: CallOptions): Promise<GuardExplanation>;
  /** What `explain` returns, now and when it has changed, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<GuardExplanation, void>;
}

/**
 * The guard called `name`. No I/O. Throws INVALID for a name that cannot be, GUARANTEE for a backend that is too weak.
 */
export function storedGuard(on: OnCommitment, name: Name): GuardHandle {
  const it = objectOf(on, GUARD, name);
  const { object } = it;
  const key = it.key("last");
  const { keyspace } = it.layer;
  const last: GuardHandle["last"] = async (given) => {
    requireCallOptions(object, given, {});
    const table = (await keyspace.sql?.())?.guardTable;
    if (table !== undefined) return await withObjectName(it, table.last(it.inStore(key), given));
    const { kv } = await it.read(key, given);
    if (kv === undefined) return undefined;
    const { token, holder } = guarded.decode(kv);
    return { token, holder };
  };
  const explain: GuardHandle["explain"] = async (given) => ({ object, ...(await last(given)) });
  return {
    name: it.name,
    last,
    admit: async (owner, given) => {
      const { token, holder } = ownerOf(object, owner);
      requireCallOptions(object, given, { tx: true });
      if (given?.tx === undefined) {
        const table = (await keyspace.sql?.())?.guardTable;
        if (table === undefined)
          return void (await it.run(admit, { key, object, token, holder }, given));
        const stored = await withObjectName(
          it,
          table.raise(it.inStore(key), { token, holder }, given),
        );
        if (accepts(stored, token, holder)) return;
        throw staleToken(object, token, holder, stored);
      }
      const joined = await join(it, given);
      const highest = await joined.raise(key, token, holder);
      if (accepts(highest, token, holder)) return;
      await joined.abort();
      throw staleToken(object, token, holder, highest);
    },
    delete: async (given) => {
      requireCallOptions(object, given, {});
      const table = (await keyspace.sql?.())?.guardTable;
      if (table === undefined) return deleted(object, await it.delete(key, given));
      return deleted(object, await withObjectName(it, table.clear(it.inStore(key), given)));
    },
    explain,
    watch: (given) => summaries(it, given?.signal, () => explain(given), JSON.stringify),
  };
}
