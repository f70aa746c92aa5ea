/**
 * Sends statements through the user's SQL library, or through a function of the user. The libraries
 * are recognised by their methods and are never imported.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { formatValue } from "../../../contract/call-options.ts";
import { sendToPrisma8 } from "./prisma-8.ts";

export type UserRow = Readonly<Record<string, unknown>>;
type Values = readonly unknown[];
type PgQuery = { readonly text?: string } | null;
type Result = Promise<readonly UserRow[] | { readonly rows: readonly UserRow[] }>;

/**
 * Runs one statement with parameters `$1`, `$2`, …. The library's errors pass through, without
 * the parameters. `columns` names the columns of the result, if all of them are text.
 */
export type Execute = (
  sql: string,
  values: Values,
  columns?: readonly string[],
) => Promise<readonly UserRow[]>;

/** The methods and properties that this module uses on the objects of any supported SQL library. */
export interface Handle {
  (sql: string, values: Values): Result;
  query(sql: string, values?: object): Result;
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
  /** With `pipeline: true`, the statements that pg has sent. */
  readonly _sentQueryQueue?: readonly PgQuery[];
  readonly isTransaction?: boolean;
  readonly session?: { readonly client?: Handle };
  /** MikroORM has these two. */
  getTransactionContext(): Handle | undefined;
  getKysely(): Handle;
  /** TypeORM has these. The last is the pg client of a query runner. */
  readonly queryRunner?: Handle;
  readonly isTransactionActive?: boolean;
  readonly isReleased?: boolean;
  readonly databaseConnection?: Handle;
  /** Sequelize has these. The last is the pg client of a transaction. */
  readonly sequelize?: Handle;
  readonly finished?: string;
  readonly connection?: Handle;
}

export interface Library {
  readonly name: string;
  /** The method that identifies this library. No later entry in `LIBRARIES` has it. */
  readonly mark: string;
  /** Explains how to get a transaction from this library. */
  readonly remedy: string;
  send(handle: Handle, sql: string, values: Values, columns?: readonly string[]): Result;
  /** Reports whether the handle has only the common method `mark`, and comes from another library. */
  isForeign?(handle: Handle): boolean;
  /** Without it, only the comparison of two statements shows that a transaction is open. */
  isTransaction?(handle: Handle): boolean | Promise<boolean>;
  /** Reports whether a statement could run after the transaction ends. Most libraries refuse to. */
  mayOutlive?(handle: Handle): boolean;
  /** Reports whether the user has sent a rollback, whose reply has not come yet. */
  isRollingBack?(handle: Handle): boolean;
}

const TYPEORM: Omit<Library, "mark"> = {
  name: "TypeORM",
  remedy: "Pass the manager from dataSource.transaction(async (manager) => …).",
  send: async (handle, sql, values) => {
    const result = (await handle.query(sql, [...values])) as readonly UserRow[];
    // The result of an update is its rows and their count.
    return Array.isArray(result[0]) ? (result[0] as UserRow[]) : result;
  },
  isTransaction: (handle) => {
    const { isTransactionActive, isReleased } = handle.queryRunner ?? handle;
    return isTransactionActive === true && isReleased !== true;
  },
  mayOutlive: () => true,
  isRollingBack: (handle) => hasQueuedRollback((handle.queryRunner ?? handle).databaseConnection),
};

const SEQUELIZE: Omit<Library, "mark"> = {
  name: "Sequelize",
  remedy: "Pass the transaction from sequelize.transaction(async (transaction) => …).",
  send: (handle, sql, values) => {
    const transaction = handle.sequelize && handle;
    // With `bind`, Sequelize reads $$ as one $.
    const bind = values.length > 0 ? [...values] : undefined;
    return (handle.sequelize ?? handle).query(sql, {
      bind,
      transaction,
      type: "SELECT",
      raw: true,
    });
  },
  isTransaction: (handle) => handle.sequelize !== undefined && handle.finished === undefined,
  mayOutlive: () => true,
  isRollingBack: (handle) => hasQueuedRollback(handle.connection),
};

const LIBRARIES: readonly Library[] = [
  {
    name: "MikroORM",
    mark: "getTransactionContext",
    remedy: "Pass the em from em.transactional(async (em) => …).",
    send: (handle, sql, values) => {
      const inner = handle.getTransactionContext() ?? handle.getKysely();
      return libraryOf("MikroORM", inner).send(inner, sql, values);
    },
    isTransaction: (handle) => handle.getTransactionContext() !== undefined,
    mayOutlive: () => true,
  },
  { ...TYPEORM, mark: "getTreeRepository" },
  { ...TYPEORM, mark: "commitTransaction" },
  { ...SEQUELIZE, mark: "afterCommit" },
  { ...SEQUELIZE, mark: "getDialect" },
  {
    name: "Prisma",
    mark: "toSql",
    remedy: "Pass the tx from db.transaction(async (tx) => …).",
    send: (handle, sql, values, columns) => sendToPrisma8(handle, sql, values, columns),
    isTransaction: (handle) => !has(handle, "connect"),
  },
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
    isForeign: (handle) => !has(handle, "rollback") && !has(handle, "selectDistinct"),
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
    isForeign: (handle) => !has(handle, "escapeLiteral") && !("totalCount" in handle),
    isTransaction: (handle) => has(handle, "escapeLiteral") && hasBegun(handle),
    // The statement in flight may be a rollback.
    mayOutlive: (handle) =>
      handle.readyForQuery !== true || handle.getTransactionStatus?.() === "I",
    isRollingBack: hasQueuedRollback,
  },
  {
    name: "your function",
    mark: "call",
    remedy: "Let it send each statement through the one transaction that you have begun.",
    send: async (handle, sql, values) => requireRows(await handle(sql, [...values])),
    mayOutlive: () => true,
  },
];

/**
 * Returns a function that runs statements on a pool, connection or transaction. Throws INVALID for
 * any other value.
 */
export function executeOn(object: string, given: unknown): Execute {
  const library = libraryOf(object, given);
  return async (sql, values, columns) => {
    try {
      const result = await library.send(given as Handle, sql, values, columns);
      return "rows" in result ? result.rows : result;
    } catch (error) {
      throw withoutParameters(error);
    }
  };
}

/** Checks the result of a user's function. That of Sequelize's `query`, for example, is `[rows, metadata]`. */
function requireRows<Result>(result: Result): Result {
  const rows: unknown = (result as { rows?: unknown } | undefined)?.rows ?? result;
  if (Array.isArray(rows) && !rows.some(Array.isArray)) return result;
  throw fail("INVALID", {
    object: "tx",
    what: "is a function that has not returned the rows of its statement",
    remedy: "Return an array with an object for each row, and roll this transaction back.",
    outcome: "indefinite",
  });
}

/** Some libraries put the parameters into their errors, and so the payloads would reach the user's log. */
function withoutParameters(error: unknown): unknown {
  if (!(error instanceof Error)) return error;
  // These are the fields of TypeORM and Sequelize.
  for (const each of [error, Reflect.get(error, "original") as unknown])
    if (each instanceof Error && "parameters" in each) each.parameters = [];
  if (!("params" in error)) return error;
  const [message = ""] = error.message.split("\nparams: ");
  const stack = error.stack?.replace(error.message, () => message);
  return Object.assign(error, { message, stack, params: [] });
}

/** Returns PostgreSQL's SQLSTATE from an error of any supported library, if there is one. */
export function sqlStateOf(error: unknown): string | undefined {
  if (typeof error !== "object" || error === null) return undefined;
  const { code, originalCode = code, cause, meta, driverAdapterError, original } = error as UserRow;
  // Drizzle, Prisma and Sequelize wrap the error of their driver.
  const inner = sqlStateOf(meta ?? driverAdapterError ?? original ?? cause);
  return inner ?? (typeof originalCode === "string" ? originalCode : undefined);
}

export function libraryOf(object: string, given: unknown): Library {
  const found = LIBRARIES.find(({ mark }) => has(given, mark));
  if (found === undefined) throw unknownLibraryError(object, given);
  return found;
}

export function unknownLibraryError(object: string, given: unknown): QuorateError {
  const names = new Set(LIBRARIES.slice(0, -1).map(({ name }) => name));
  return fail("INVALID", {
    object,
    what: `cannot send SQL through ${formatValue(given)}`,
    remedy: `Use ${[...names].join(", ")}. For another library, pass a function: (sql, values) => tx.query(sql, values).`,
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
  // In a pipeline, the reply to a rollback can arrive together with that of the statement before it.
  if (client.getTransactionStatus?.() === "I") return true;
  const [active, queued = []] =
    "_queryQueue" in client
      ? [client["_activeQuery"], client["_queryQueue"]]
      : [client.activeQuery, client.queryQueue];
  const sent = client["_sentQueryQueue"] ?? [];
  return [active, ...sent.slice(-QUEUE_TAIL), ...queued.slice(-QUEUE_TAIL)].some((query) =>
    /^\s*(rollback|abort)\b/i.test(query?.text ?? ""),
  );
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
