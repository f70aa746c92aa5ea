/**
 * The procedures that tie keyspace changes to a user's SQL transaction. A staged call runs after
 * that transaction commits. A prepared change is made immediately, and is confirmed or rolled back
 * after the transaction ends.
 *
 * Invariants:
 * - I1 The commit that runs a staged call also deletes its row. If the row is already gone, the
 *   commit changes nothing.
 * - I2 The commit that prepares a change writes a key under `PENDING`. The commit that confirms or
 *   rolls back the change deletes that key.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, type Failure, QuorateError } from "../../../base/errors.ts";
import { withKeyPrefix } from "../../../contract/deadline.ts";
import { asciiJson } from "../../../contract/json-data.ts";
import type { DeferredCall, Settlement } from "../../../contract/sql.ts";
import type { Procedure, ProcedureSet, Tx } from "../../../contract/procedure.ts";
import { upgradeCall } from "../../../upgrade/calls.ts";

/**
 * The key prefix for changes that await the outcome of a user's SQL transaction. Each value holds
 * the transaction id, a space, and the JSON of the calls to run on commit and on rollback.
 */
export const PENDING = "quorate/pending/";
export const PENDING_END = "quorate/pending0";

/**
 * This prefix and an id form a virtual key for a row of the table `staged`. A procedure deletes the
 * row by deleting the key. If the row is missing, the call fails with KEY_NOT_FOUND.
 */
export const STAGED = "\0staged/";

export interface StagedRow {
  readonly id: string;
  readonly procedure: string | null;
  readonly call: string;
  readonly pending: string | null;
}

type WithPrefix<T> = T & { readonly prefix: Bytes };

/** Parses the JSON that follows the first word of `text`. */
export function parseJsonAfterWord(text: string): unknown {
  return JSON.parse(text.slice(text.indexOf(" ") + 1));
}

/**
 * Wraps `procedure` so that its commit also writes a key that marks the change as pending. The
 * wrapper applies the key prefix `prefix` itself, so the caller must not apply it again.
 */
export function withPendingKey<A, R>(
  procedure: Procedure<A, R>,
  { key, transactionId, prefix }: WithPrefix<{ key: string; transactionId: string }>,
  settle: (result: R, transactionId: string) => Settlement | undefined,
): Procedure<A, R> {
  return {
    ...procedure,
    run: (tx, args) => {
      const result = procedure.run(withKeyPrefix(tx, prefix), args);
      const settlement = settle(result, transactionId);
      if (settlement !== undefined)
        tx.put(key as Bytes, `${transactionId} ${asciiJson({ ...settlement, prefix })}` as Bytes);
      return result;
    },
  };
}

/**
 * Returns a procedure that runs the calls of all rows atomically. It throws INVALID if any call
 * throws, with that code in `details.cause`. Its name includes `release`, so
 * that only an executor with the same procedures runs it.
 */
export function createMoveProcedure(
  procedures: ProcedureSet,
  release: number,
): Procedure<readonly StagedRow[], void> {
  return {
    name: `ordering/staged/move@1 of ${release}`,
    isBatch: true,
    contention: () => "staged",
    run: (tx, rows) => {
      // Delete the rows first, so that a row that is known to be gone fails before any call runs.
      for (const { id } of rows) tx.delete((STAGED + BigInt(id).toString()) as Bytes);
      for (const row of rows) {
        try {
          const call = takeCall(tx, row);
          if (call !== undefined) runCall(tx, procedures, call);
        } catch (error) {
          const what = `cannot run: ${String(error)}`;
          const remedy = "Fix the cause, then set the row's error column to null.";
          const details = QuorateError.is(error) ? { cause: error.code } : undefined;
          throw fail("INVALID", { object: `staged row ${row.id}`, what, remedy, details });
        }
      }
    },
  };
}

/**
 * Returns the call to run for `row`. If the row confirms or rolls back a pending change, also
 * deletes the key that marks the change as pending. Returns `undefined` if that key was never
 * written or is already deleted.
 */
function takeCall(tx: Tx, row: StagedRow): WithPrefix<DeferredCall> | undefined {
  if (row.pending === null) return JSON.parse(row.call) as WithPrefix<DeferredCall>;
  const kv = tx.get(row.pending as Bytes);
  if (kv === undefined) return undefined;
  tx.delete(kv.key);
  const settlement = parseJsonAfterWord(kv.value) as WithPrefix<Settlement>;
  return { ...settlement[row.call as keyof Settlement], prefix: settlement.prefix };
}

function runCall(tx: Tx, procedures: ProcedureSet, stored: WithPrefix<DeferredCall>): void {
  const call = upgradeCall(stored);
  const target = procedures.get(call.procedure);
  if (target === undefined) throw new Error(`this version has no procedure ${call.procedure}`);
  const result = target.run(withKeyPrefix(tx, stored.prefix), call.args as never);
  if (target.isBatch !== true || !Array.isArray(result)) return;
  // A batch procedure returns its errors instead of throwing them. This call runs in the
  // background, where nobody reads the result, so throw them here.
  for (const { failure } of result as readonly { readonly failure?: Failure }[])
    if (failure !== undefined) throw new QuorateError(failure);
}
