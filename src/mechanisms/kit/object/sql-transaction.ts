/** Lets a primitive take part in a user's SQL transaction. */
import { fail } from "../../../base/errors.ts";
import { plural } from "../../../base/plural.ts";
import {
  type JoinedTransaction,
  REFUSALS_MAX,
  type SqlTransaction,
} from "../../../contract/sql.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { type Explanation, joinFacts } from "../methods/explanation.ts";
import { type PrimitiveObject, sqlOf, withObjectName } from "./object.ts";

export interface TxOptions extends CallOptions {
  /**
   * Your open transaction. The call takes effect if and only if the transaction commits.
   *
   * This requires the PostgreSQL backend in the same database. Otherwise the call throws
   * TX_ELSEWHERE (definite). `tx` cannot be combined with `timeoutMs`, and `signal` cannot stop
   * a statement. `tx: undefined` throws INVALID, so omit the option to run without a transaction.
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
  const { object } = on;
  const { keyspace } = on.layer;
  const { tx, signal, timeoutMs } = options;
  if (timeoutMs !== undefined)
    throw on.invalid("timeoutMs cannot be combined with tx", "Set statement_timeout in tx.");
  if (signal?.aborted === true) {
    const remedy = "Roll the transaction back.";
    const description = { object, what: "was aborted", remedy, outcome: "definite" } as const;
    throw fail("ABORTED", description, signal.reason);
  }
  const sql = await sqlOf(on, { signal });
  if (sql?.join !== undefined) return await sql.join(tx, on.inSql);
  throw fail("TX_ELSEWHERE", {
    object,
    what: `is stored in ${keyspace.label}, which cannot take part in an SQL transaction`,
    remedy: "Connect to the database of the transaction with postgres://, or leave out tx.",
  });
}

/**
 * Joins `options.tx` now, and resolves after `ready`, which may outlast the transaction. Cost: one
 * statement, if `ready` takes longer than this turn of the event loop.
 */
export async function joinAndWait(
  on: PrimitiveObject,
  options: TxOptions,
  ready: Promise<unknown>,
): Promise<JoinedTransaction> {
  const joining = joinTransaction(on, options);
  let [isReady, pinning]: [boolean, Promise<unknown>] = [false, joining];
  joining.catch(() => {});
  on.layer.clock.soon(() => {
    if (!isReady) (pinning = joining.then((joined) => joined.pin?.())).catch(() => {});
  });
  await ready.finally(() => (isReady = true));
  await pinning;
  return await joining;
}

/** Adds to `explanation` the object's calls with `tx` that were refused after their commit. */
export async function withRefusals<E extends Explanation>(
  on: PrimitiveObject,
  explanation: E,
  { signal, timeoutMs }: CallOptions = {},
): Promise<E> {
  const sql = await sqlOf(on, { signal, timeoutMs });
  if (sql === undefined) return explanation;
  const errors = await withObjectName(on, sql.refusals(on.inSql, { signal, timeoutMs }));
  if (errors.length === 0) return explanation;
  const atLeast = errors.length < REFUSALS_MAX ? "" : "at least ";
  const count = `${atLeast}${plural(errors.length, "call with tx was", "calls with tx were")} refused after the commit`;
  const trouble = joinFacts(explanation.trouble, `${count}: ${errors[0]}`);
  return { ...explanation, summary: joinFacts(explanation.summary, count), trouble };
}
