/** How a primitive takes part in a user's SQL transaction. */
import { fail } from "../../base/errors.ts";
import type { Joined, SqlTransaction } from "../../contract/sql.ts";
import { type CallOptions, TIMEOUT_MS } from "../../contract/keyspace.ts";
import { type PrimitiveObject, withObjectName } from "./object.ts";

export interface TxOptions extends CallOptions {
  /**
   * Your open transaction: the call takes effect if and only if it commits. Needs the PostgreSQL backend, in the same database;
   * otherwise the call throws TX_ELSEWHERE (definite). It cannot be combined with `timeoutMs`, and `signal` is only checked
   * at the start. `tx: undefined` is INVALID: leave it out to run without a transaction.
   */
  readonly tx?: SqlTransaction;
}

/** Joins `options.tx`. Throws INVALID for what is no open transaction, TX_ELSEWHERE on a backend without SQL; both are definite. */
export async function join(on: PrimitiveObject, options: TxOptions): Promise<Joined> {
  const { object, layer } = on;
  const { keyspace, prefix } = layer;
  const { tx, signal, timeoutMs } = options;
  if (timeoutMs !== undefined)
    throw on.invalid("timeoutMs cannot end a statement of tx", "Set statement_timeout in tx.");
  if (signal?.aborted === true) {
    const remedy = "Roll the transaction back.";
    const about = { object, what: "was aborted", remedy, outcome: "definite" } as const;
    throw fail("ABORTED", about, signal.reason);
  }
  const sql = await keyspace.sql?.();
  if (sql !== undefined) return await sql.join(tx, { prefix, object });
  throw fail("TX_ELSEWHERE", {
    object,
    what: `is stored in ${keyspace.label}, which cannot take part in an SQL transaction`,
    remedy: "Connect to the database of the transaction with postgres://, or leave out tx.",
  });
}

/** Waits for the calls that committed transactions have staged. Returns the options for the next call, with the time that is left. */
export async function afterStaged(on: PrimitiveObject, call: CallOptions): Promise<CallOptions> {
  const { keyspace, clock } = on.layer;
  if (keyspace.sql === undefined) return call;
  const endsAt = clock.monotonicMs() + (call.timeoutMs ?? TIMEOUT_MS);
  const sql = await withObjectName(on, keyspace.sql());
  if (sql !== undefined) await withObjectName(on, sql.awaitStaged(call));
  return { ...call, timeoutMs: Math.max(1, Math.ceil(endsAt - clock.monotonicMs())) };
}

/** Asks again after the answer "none": a committed transaction may have staged what is missing. */
export async function includingStaged<A extends { readonly is: string }>(
  on: PrimitiveObject,
  ask: () => Promise<A>,
  options: CallOptions | undefined,
): Promise<A> {
  const answer = await ask();
  if (answer.is !== "none") return answer;
  const sql = await on.layer.keyspace.sql?.();
  if (sql === undefined) return answer;
  await sql.awaitStaged(options);
  return await ask();
}
