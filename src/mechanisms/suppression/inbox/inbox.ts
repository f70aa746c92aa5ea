/**
 * Inbox: applies a message once, even if it arrives several times. The inbox records each message
 * id as an idempotency key inside the receiver's SQL transaction. It keeps no result, and stores
 * nothing in the keyspace.
 */
import { requireCallback, requireKnownOptions } from "../../../contract/call-options.ts";
import type { SqlTransaction } from "../../../contract/sql.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { joinTransaction } from "../../kit/object/sql-transaction.ts";
import { isPart, type Name } from "../../kit/values/name.ts";
import { type Kind, objectOf } from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";

const INBOX: Kind = { name: "inbox", requires: { consistency: "linearizable" } };
const KEEP_MS = 30 * 86_400_000;

export interface InboxOptions {
  /**
   * How long a message id is remembered. Must exceed the sender's retry period. Default: 30 days.
   */
  readonly keepMs?: number | undefined;
}

/** Applies each message once. An inbox has no `watch`. */
export interface InboxHandle {
  readonly name: string;
  /**
   * Calls `apply` unless a message with this `id` was already applied. The writes of `apply` in
   * `tx` happen exactly once. If another transaction is applying the same message, the call waits
   * for that transaction to end.
   *
   * Rethrows any error from `apply`, after which `tx` can only roll back. Also throws TX_ELSEWHERE
   * and INVALID (definite).
   *
   * Cost: one statement in `tx`.
   */
  receive(
    id: string,
    apply: () => unknown,
    options: {
      /** Your open transaction, in the database of the backend. */
      readonly tx: SqlTransaction;
    },
  ): Promise<Accepted>;
}

/** Returns the inbox called `name`. Use one inbox per sender. Does no I/O. */
export function inbox(on: OnCommitment, name: Name, options: InboxOptions = {}): InboxHandle {
  const object = objectOf(on, INBOX, name);
  requireKnownOptions(object.object, options, { keepMs: true });
  const { keepMs = KEEP_MS } = options;
  object.requireCount("keepMs", keepMs);
  return {
    name: object.name,
    receive: async (id, apply, given) => {
      if (typeof id !== "string" || !isPart(id))
        throw object.invalidValue("the id", id, "Give the message id as a non-empty string.");
      requireCallback(object.object, apply);
      if (given?.tx === undefined)
        throw object.invalid("needs tx", "Give { tx }. Without a transaction, use q.once.");
      requireKnownOptions(object.object, given, { tx: true });
      const joined = await joinTransaction(object, given);
      if (!(await joined.remember(object.key(id), keepMs))) return { ok: true, duplicate: true };
      joined.requireNoRollback();
      try {
        await apply();
      } catch (error) {
        // A caller that catches the error must not commit half of the work.
        await joined.abort();
        throw error;
      }
      return { ok: true, duplicate: false };
    },
  };
}
