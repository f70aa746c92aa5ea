/**
 * Sends statements through the user's SQL library: `pg`, postgres.js, Drizzle, Kysely, Knex or
 * Prisma. The libraries are recognised by their methods and are never imported.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { formatValue } from "../../../contract/call-options.ts";

export type UserRow = Readonly<Record<string, unknown>>;
type Values = readonly unknown[];
type PgQuery = { readonly text?: string } | null;
type Result = Promise<readonly UserRow[] | { readonly rows: readonly UserRow[] }>;

/**
 * Runs one statement with parameters `$1`, `$2`, …. The library's errors pass through, without
 * the parameters.
 */
export type Execute = (sql: string, values: Values) => Promise<readonly UserRow[]>;

/** The methods and properties that this module uses on the objects of any supported SQL library. */
interface Handle {
  query(sql: string, values?: Values): Result;
  unsafe(sql: string, values: Values): Result;
  execute(query: object): Result;
  executeQuery(query: object): Result;
  raw(sql: string, values: Values): Result;
  $queryRawUnsafe(sql: string, ...values: Values): Result;
  getTransactionStatus?(): string | null;
  isCompleted?(): boolean;
  readonly readyForQuery?: boolean;
  /** The statements that pg is running or has queued. Older versions lack the underscore. */
  readonly _activeQuery?: PgQuery;
  readonly _queryQueue?: readonly PgQuery[];
  readonly activeQuery?: PgQuery;
  readonly queryQueue?: readonly PgQuery[];
  readonly isTransaction?: boolean;
  readonly session?: { readonly client?: Handle };
}

interface Library {
  readonly name: string;
  /** The method that identifies this library. No later entry in `LIBRARIES` has it. */
  readonly mark: keyof Handle;
  /** Explains how to get a transaction from this library. */
  readonly remedy: string;
  send(handle: Handle, sql: string, values: Values): Result;
  isTransaction(handle: Handle): boolean | Promise<boolean>;
  /** Reports whether a statement could run after the transaction ends. Most libraries refuse to. */
  mayOutlive?(handle: Handle): boolean;
  /** Reports whether the user has sent a rollback, whose reply has not come yet. */
  isRollingBack?(handle: Handle): boolean;
}

const LIBRARIES: readonly Library[] = [
  {
    name: "Prisma",
    mark: "$queryRawUnsafe",
    remedy: "Pass the tx from prisma.$transaction(async (tx) => …).",
    send: (handle, sql, values) => handle.$queryRawUnsafe(sql, ...values),
    isTransaction: (handle) => !has(handle, "$connect"),
  },
  {
    name: "postgres.js",
    mark: "unsafe",
    remedy: "Pass the tx from sql.begin(async (tx) => …).",
    send: (handle, sql, values) => handle.unsafe(sql, [...values]),
    isTransaction: (handle) => has(handle, "savepoint"),
    mayOutlive: isPostgresJs3,
  },
  {
    name: "Kysely",
    mark: "executeQuery",
    remedy: "Pass the tx from db.transaction().execute(async (tx) => …).",
    send: (handle, sql, parameters) => {
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return handle.executeQuery({ sql, parameters, query, queryId: { queryId: "quorate" } });
    },
    isTransaction: (handle) => handle.isTransaction === true,
  },
  {
    name: "Knex",
    mark: "raw",
    remedy: "Pass the tx from knex.transaction(async (tx) => …).",
    send: (handle, sql, values) => {
      const inOrder = [...sql.matchAll(/\$(\d+)/g)].map(([, at]) => values[Number(at) - 1]);
      return handle.raw(sql.replaceAll(/\$\d+/g, "?"), inOrder);
    },
    isTransaction: (handle) => handle.isTransaction === true && handle.isCompleted?.() !== true,
  },
  {
    name: "Drizzle",
    mark: "execute",
    remedy: "Pass the tx from db.transaction(async (tx) => …).",
    send: (handle, sql, params) =>
      handle.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
    // Drizzle still sends statements after a transaction has ended, so check the driver's status
    // too.
    isTransaction: (handle) =>
      has(handle, "rollback") && handle.session?.client?.getTransactionStatus?.() !== "I",
    mayOutlive: ({ session }) => has(session?.client, "query") || isPostgresJs3(session?.client),
    isRollingBack: ({ session }) => hasQueuedRollback(session?.client),
  },
  {
    name: "pg",
    mark: "query",
    remedy: 'Pass the client from pool.connect(), after await client.query("begin").',
    send: (handle, sql, values) => handle.query(sql, values),
    isTransaction: (handle) => has(handle, "escapeLiteral") && hasBegun(handle),
    // The statement in flight may be a rollback.
    mayOutlive: (handle) =>
      handle.readyForQuery !== true || handle.getTransactionStatus?.() === "I",
    isRollingBack: hasQueuedRollback,
  },
];

/**
 * Returns a function that runs statements on a pool, connection or transaction. Throws INVALID for
 * any other value.
 */
export function executeOn(object: string, given: unknown): Execute {
  const library = libraryOf(object, given);
  return async (sql, values) => {
    try {
      const result = await library.send(given as Handle, sql, values);
      return "rows" in result ? result.rows : result;
    } catch (error) {
      throw withoutParameters(error);
    }
  };
}

/** Drizzle puts the parameters into its error, and so the payloads would reach the user's log. */
function withoutParameters(error: unknown): unknown {
  if (!(error instanceof Error && "params" in error)) return error;
  const [message = ""] = error.message.split("\nparams: ");
  const stack = error.stack?.replace(error.message, () => message);
  return Object.assign(error, { message, stack, params: [] });
}

/** The start time, in microseconds, tells the transactions of one connection apart. */
const BEGAN = "(extract(epoch from now()) * 1000000)::bigint::text";

/**
 * Keeps statements inside one transaction. The user may roll back while a call is still running. Its
 * next statement would then autocommit, or join the next transaction of the connection.
 */
export interface OpenTransaction {
  /** Identifies the transaction now, because the first `select` may come much later. */
  pin(): Promise<void>;
  /** Returns the value of an expression. Throws INVALID if the transaction has ended. */
  select(expression: string, values: Values): Promise<string>;
  /** Makes the transaction fail, unless it has ended. Never rejects. */
  abort(): Promise<void>;
}

/** Throws INVALID unless `given` is an open transaction. */
export async function requireTransaction(object: string, given: unknown): Promise<OpenTransaction> {
  const [library, execute] = [libraryOf(object, given), executeOn(object, given)];
  const what = `tx comes from ${library.name}, but is not an open transaction`;
  const requireOpen = async (): Promise<void> => {
    if (!(await library.isTransaction(given as Handle)))
      throw fail("INVALID", { object, what, remedy: library.remedy });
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
      ? execute(sql, values)
      : execute(`${sql} where ${BEGAN} = $${values.length + 1}`, [...values, began]));
    if (row === undefined) throw overtakenError(object);
    const columns = Object.values(row) as [string, string];
    began = columns[1];
    // The caller may start a callback next, whose statements would follow the rollback.
    requireNoRollback();
    return columns[0];
  };
  const pin = async (): Promise<void> =>
    void (await Promise.all([select("'open'::text", []), afterHandOver().then(requireNoRollback)]));
  return {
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
      await execute(`do $$ begin if ${isSame} then ${raise}; end if; end $$`, []).catch(() => {});
    },
  };
}

export function overtakenError(object: string, cause?: unknown): QuorateError {
  const what = "tx has ended or rolled back while the call was running";
  const remedy =
    "Await the call before you commit or roll back, for example with Promise.allSettled.";
  return fail("INVALID", { object, what, remedy }, cause);
}

/** Returns PostgreSQL's SQLSTATE from an error of any supported library, if there is one. */
export function sqlStateOf(error: unknown): string | undefined {
  if (typeof error !== "object" || error === null) return undefined;
  const { code, originalCode = code, cause, meta, driverAdapterError } = error as UserRow;
  // Drizzle and Prisma wrap the error of their driver.
  const inner = sqlStateOf(meta ?? driverAdapterError ?? cause);
  return inner ?? (typeof originalCode === "string" ? originalCode : undefined);
}

function libraryOf(object: string, given: unknown): Library {
  const found = LIBRARIES.find(({ mark }) => has(given, mark));
  if (found !== undefined) return found;
  throw fail("INVALID", {
    object,
    what: `cannot send SQL through ${formatValue(given)}`,
    remedy: `Use one of ${LIBRARIES.map(({ name }) => name).join(", ")}.`,
  });
}

function has(given: unknown, method: string): boolean {
  return typeof (given as UserRow | null | undefined)?.[method] === "function";
}

/** Version 4 has added `rollback`, and refuses statements after the end of a transaction. */
function isPostgresJs3(handle: Handle | undefined): boolean {
  return has(handle, "savepoint") && !has(handle, "rollback");
}

/** A bulk transaction can queue thousands of statements. A rollback is among the last. */
const QUEUE_TAIL = 16;

/** Reads pg's private fields, because no public API shows this. Returns false without them. */
function hasQueuedRollback(client: Partial<Handle> = {}): boolean {
  const [active, queued = []] =
    "_queryQueue" in client
      ? [client["_activeQuery"], client["_queryQueue"]]
      : [client.activeQuery, client.queryQueue];
  return [active, ...queued.slice(-QUEUE_TAIL)].some((query) =>
    /^\s*(rollback|abort)\b/i.test(query?.text ?? ""),
  );
}

/** Waits a few microtasks, until Drizzle has passed any earlier rollback on to pg. */
async function afterHandOver(): Promise<void> {
  for (let left = 10; left > 0; left--) await Promise.resolve();
}

async function hasBegun(client: Handle): Promise<boolean> {
  if (client.getTransactionStatus !== undefined)
    return (client.getTransactionStatus() ?? "I") !== "I";
  // Older versions of pg do not report whether a transaction is open. Try a savepoint, which fails
  // outside a transaction.
  return await client.query("savepoint quorate; release quorate").then(
    () => true,
    (error: unknown) => (sqlStateOf(error) === "25P01" ? false : Promise.reject(error)),
  );
}
