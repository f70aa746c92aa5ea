/** Lets a primitive take part in a user's SQL transaction. */
import { fail } from "../../base/errors.ts";
import type { JoinedTransaction, SqlTransaction } from "../../contract/sql.ts";
import { type CallOptions, TIMEOUT_MS } from "../../contract/keyspace.ts";
import { type PrimitiveObject, withObjectName } from "./object.ts";

export interface TxOptions extends CallOptions {
  /**
   * Your open transaction. The call takes effect if and only if the transaction commits.
   *
   * This requires the PostgreSQL backend in the same database. Otherwise the call throws
   * TX_ELSEWHERE (definite). `tx` cannot be combined with `timeoutMs`, and `signal` is only checked
   * at the start. `tx: undefined` throws INVALID, so omit the option to run without a transaction.
   */
  readonly tx?: SqlTransaction;
}

/**
 * Joins `options.tx`. Throws INVALID if it is not an open transaction, and TX_ELSEWHERE on a
 * backend without SQL. Both errors are definite.
 */
export async function joinTransaction(
  on: PrimitiveObject,
  options: TxOptions,
): Promise<JoinedTransaction> {
  const { object, layer } = on;
  const { keyspace, prefix } = layer;
  const { tx, signal, timeoutMs } = options;
  if (timeoutMs !== undefined)
    throw on.invalid("timeoutMs cannot be combined with tx", "Set statement_timeout in tx.");
  if (signal?.aborted === true) {
    const remedy = "Roll the transaction back.";
    const description = { object, what: "was aborted", remedy, outcome: "definite" } as const;
    throw fail("ABORTED", description, signal.reason);
  }
  const sql = await keyspace.sql?.();
  if (sql !== undefined) return await sql.join(tx, { prefix, object });
  throw fail("TX_ELSEWHERE", {
    object,
    what: `is stored in ${keyspace.label}, which cannot take part in an SQL transaction`,
    remedy: "Connect to the database of the transaction with postgres://, or leave out tx.",
  });
}

/**
 * Waits for the calls that committed SQL transactions have deferred. Returns the options in `call`,
 * with the waiting time subtracted from the timeout.
 */
export async function waitForStaged(on: PrimitiveObject, call: CallOptions): Promise<CallOptions> {
  const { keyspace, clock } = on.layer;
  if (keyspace.sql === undefined) return call;
  const endsAt = clock.monotonicMs() + (call.timeoutMs ?? TIMEOUT_MS);
  const sql = await withObjectName(on, keyspace.sql());
  if (sql !== undefined) await withObjectName(on, sql.awaitStaged(call));
  return { ...call, timeoutMs: Math.max(1, Math.ceil(endsAt - clock.monotonicMs())) };
}

/**
 * Calls `attempt`, and tries once more if it finds nothing. Before the retry, waits for the calls
 * deferred by committed SQL transactions, because one of them may create the missing item.
 */
export async function retryAfterStaged<A extends object>(
  on: PrimitiveObject,
  attempt: () => Promise<A>,
  options: CallOptions | undefined,
  isMissing = (result: A): boolean => "is" in result && result.is === "none",
): Promise<A> {
  const result = await attempt();
  if (!isMissing(result)) return result;
  const sql = await on.layer.keyspace.sql?.();
  if (sql === undefined) return result;
  await sql.awaitStaged(options);
  return await attempt();
}
