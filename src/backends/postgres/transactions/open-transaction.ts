/** Keeps Quorate's statements inside the user's transaction, whichever SQL library has opened it. */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { executeOn, type Handle, libraryOf, unknownLibraryError } from "./libraries.ts";

/** The start time, in microseconds, tells the transactions of one connection apart. */
const BEGAN = "(extract(epoch from now()) * 1000000)::bigint::text";

const COLUMNS = ["reply", "began"];

/**
 * Keeps statements inside one transaction. The user may roll back while a call is still running. Its
 * next statement would then autocommit, or join the next transaction of the connection.
 */
export interface OpenTransaction {
  /** Identifies the transaction now, because the first `select` may come much later. */
  pin(): Promise<void>;
  /** Returns the value of an expression. Throws INVALID if the transaction has ended. */
  select(expression: string, values: readonly unknown[]): Promise<string>;
  /** Throws INVALID if the user has sent a rollback. */
  requireNoRollback(): void;
  /** Makes the transaction fail, unless it has ended. Never rejects. */
  abort(): Promise<void>;
}

/** Throws INVALID unless `given` is an open transaction. */
export async function requireTransaction(object: string, given: unknown): Promise<OpenTransaction> {
  const library = libraryOf(object, given);
  const execute = executeOn(object, given);
  const what = `tx comes from ${library.name}, but is not an open transaction`;
  const notOpen = (): QuorateError => fail("INVALID", { object, what, remedy: library.remedy });
  const requireOpen = async (): Promise<void> => {
    if (library.isForeign?.(given as Handle) === true) throw unknownLibraryError(object, given);
    if ((await library.isTransaction?.(given as Handle)) === false) throw notOpen();
  };
  await requireOpen();
  const requireNoRollback = (): void => {
    if (library.isRollingBack?.(given as Handle) === true) throw overtakenError(object);
  };
  let began: string | undefined;
  const select: OpenTransaction["select"] = async (expression, values) => {
    const sql = `select ${expression} as reply, ${BEGAN} as began`;
    // A rollback to a savepoint keeps the start time, so comparing `BEGAN` cannot detect it.
    requireNoRollback();
    const [row] = await (began === undefined
      ? execute(sql, values, COLUMNS)
      : execute(`${sql} where ${BEGAN} = $${values.length + 1}`, [...values, began], COLUMNS));
    if (row === undefined) throw library.isTransaction ? overtakenError(object) : notOpen();
    const columns = Object.values(row) as [string, string];
    began = columns[1];
    // The next statement of the call would come too late to notice this rollback.
    requireNoRollback();
    return columns[0];
  };
  const pin = async (): Promise<void> =>
    void (await Promise.all([select("'open'::text", []), afterHandOver().then(requireNoRollback)]));
  return {
    requireNoRollback,
    pin: async () => {
      if (began === undefined) await requireOpen().then(pin);
    },
    select: async (expression, values) => {
      if (began === undefined && library.mayOutlive?.(given as Handle) === true) await pin();
      return await select(expression, values);
    },
    abort: async () => {
      const isSame = began === undefined ? "true" : `${BEGAN} = '${began}'`;
      const raise = "raise 'a call of Quorate has failed in this transaction'";
      await execute(`do $$ begin if ${isSame} then ${raise}; end if; end $$`, [], []).catch(
        () => {},
      );
    },
  };
}

export function overtakenError(object: string, cause?: unknown): QuorateError {
  const what = "tx has ended or rolled back while the call was running";
  const remedy =
    "Await the call before you commit or roll back, for example with Promise.allSettled.";
  return fail("INVALID", { object, what, remedy }, cause);
}

/** Waits a few microtasks, until Drizzle has passed any earlier rollback on to pg. */
async function afterHandOver(): Promise<void> {
  for (let left = 10; left > 0; left--) await Promise.resolve();
}
