/**
 * Inbox: applies a message once, however often it arrives. It is an idempotency key inside the receiver's transaction, without
 * a result. It stores nothing in the keyspace.
 */
import { requireKnownOptions, requireWork, shownValue } from "../../../contract/call-options.ts";
import type { SqlTransaction } from "../../../contract/sql.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { join } from "../../kit/sql-transaction.ts";
import type { Name } from "../../kit/name.ts";
import { type Kind, objectOf } from "../../kit/object.ts";
import { onceIn } from "../once/in-transaction.ts";
import type { Accepted } from "../../kit/results.ts";

const INBOX: Kind = { name: "inbox", requires: { consistency: "linearizable" } };
const KEEP_MS = 30 * 86_400_000;

export interface InboxOptions {
  /** How long an id is remembered, ms; default 30 days. It must be longer than the sender repeats a message. */
  readonly keepMs?: number | undefined;
}

export interface InboxHandle {
  readonly name: string;
  /**
   * Calls `apply` unless a message with this `id` was applied before. What `apply` writes in `tx` happens exactly once. If another
   * transaction is applying the same message, the call waits for its end.
   * Throws what `apply` throws; then `tx` can only roll back. Throws TX_ELSEWHERE and INVALID (definite).
   * Cost: two statements in `tx`, one for a duplicate.
   */
  receive(
    id: string,
    apply: () => unknown,
    options: { readonly tx: SqlTransaction },
  ): Promise<Accepted>;
}

/** The inbox called `name`. Use one for each sender. No I/O. */
export function inbox(on: OnCommitment, name: Name, options: InboxOptions = {}): InboxHandle {
  const it = objectOf(on, INBOX, name);
  requireKnownOptions(it.object, options, { keepMs: true });
  const { keepMs = KEEP_MS } = options;
  it.requireCount("keepMs", keepMs);
  return {
    name: it.name,
    receive: async (id, apply, given) => {
      if (typeof id !== "string" || id === "")
        throw it.invalid(`the id is ${shownValue(id)}`, "Give the id of the message, as text.");
      requireWork(it.object, apply);
      if (given?.tx === undefined)
        throw it.invalid("needs tx", "Give { tx }. Without a transaction, use q.once.");
      requireKnownOptions(it.object, given, { tx: true });
      const wanted = { key: it.key(id), print: "", keepMs, waitMs: Infinity };
      const { is } = await onceIn(await join(it, given), wanted, async () => void (await apply()));
      return { ok: true, duplicate: is !== "yours" };
    },
  };
}
