/**
 * Staged calls as procedures.
 *
 * Invariants:
 * I1 the commit that runs a staged call deletes its row, and changes nothing if the row is gone.
 * I2 the commit that prepares a change writes its pending key. The commit that settles it deletes that key.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, type Failure, QuorateError } from "../../../base/errors.ts";
import { prefixed } from "../../../contract/due.ts";
import type { LaterCall, Settlement } from "../../../contract/sql.ts";
import type { Procedure, ProcedureSet, Tx } from "../../../contract/procedure.ts";
import { Suspension } from "../../../contract/suspension.ts";
import { stagedKey } from "../commands.ts";

/** Keys of prepared changes. The value is the id of the user's transaction, a space, and the settlement as JSON. */
export const PENDING = "quorate/pending/";
export const PENDING_END = "quorate/pending0";

export interface StagedRow {
  readonly id: string;
  readonly procedure: string | null;
  readonly call: string;
  readonly pending: string | null;
}

type WithPrefix<T> = T & { readonly prefix: Bytes };

/** JSON in ASCII, which a database of any encoding can store. */
export function asciiJson(value: unknown): string {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(value).replaceAll(/[\u0080-\uffff]/g, escape);
}

/** The JSON data after the first word of `text`. */
export function afterWord(text: string): unknown {
  return JSON.parse(text.slice(text.indexOf(" ") + 1));
}

/** `procedure`, and in the same commit the pending key. Run it without a prefix. */
export function preparing<A, R>(
  procedure: Procedure<A, R>,
  { key, transactionId, prefix }: WithPrefix<{ key: string; transactionId: string }>,
  settle: (result: R, transactionId: string) => Settlement | undefined,
): Procedure<A, R> {
  return {
    ...procedure,
    run: (tx, args) => {
      const result = procedure.run(prefixed(tx, prefix), args);
      const settlement = settle(result, transactionId);
      if (settlement !== undefined)
        tx.put(key as Bytes, `${transactionId} ${asciiJson({ ...settlement, prefix })}` as Bytes);
      return result;
    },
  };
}

/** Runs the calls of all rows, or none. Throws INVALID if one of them throws. */
export function moving(procedures: ProcedureSet): Procedure<readonly StagedRow[], void> {
  return {
    name: "ordering/staged/move@1",
    isBatch: true,
    contention: () => "staged",
    run: (tx, rows) => {
      for (const row of rows) {
        tx.delete(stagedKey(row.id));
        try {
          const call = takeCall(tx, row);
          if (call !== undefined) runCall(tx, procedures, call);
        } catch (error) {
          if (error instanceof Suspension) throw error;
          const what = `cannot run: ${String(error)}`;
          const remedy = "Remove the cause, then set the error of the row to null.";
          throw fail("INVALID", { object: `staged row ${row.id}`, what, remedy });
        }
      }
    },
  };
}

/** Undefined: nothing was prepared, or it has been settled. */
function takeCall(tx: Tx, row: StagedRow): WithPrefix<LaterCall> | undefined {
  if (row.pending === null) return JSON.parse(row.call) as WithPrefix<LaterCall>;
  const kv = tx.get(row.pending as Bytes);
  if (kv === undefined) return undefined;
  tx.delete(kv.key);
  const settlement = afterWord(kv.value) as WithPrefix<Settlement>;
  return { ...settlement[row.call as keyof Settlement], prefix: settlement.prefix };
}

function runCall(tx: Tx, procedures: ProcedureSet, call: WithPrefix<LaterCall>): void {
  const target = procedures.get(call.procedure);
  if (target === undefined) throw new Error(`this version has no procedure ${call.procedure}`);
  const result = target.run(prefixed(tx, call.prefix), call.args as never);
  if (target.isBatch !== true || !Array.isArray(result)) return;
  // A batch procedure returns the errors of its steps, and nobody else would see them.
  for (const { failure } of result as readonly { readonly failure?: Failure }[])
    if (failure !== undefined) throw new QuorateError(failure);
}
