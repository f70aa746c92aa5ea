/**
 * Finds, creates or upgrades the schema. Any number of processes may do so concurrently, even through a
 * transaction pooler.
 *
 * The script is sent as one message and runs in one transaction. A process that crashes therefore
 * leaves no lock and no partial schema.
 */
import { fail } from "../../base/errors.ts";
import { NOT_UPGRADABLE } from "../../upgrade/postgres.ts";
import { lockSql } from "./commit-sql.ts";
import type { Connection } from "./connection.ts";
import { sqlState } from "./errors.ts";
import { LAYOUT } from "./layout.ts";
import { canCheckRowsSql, existsSql, schemaSql } from "./schema.ts";

const INSTALL_MS = 60_000;
/** While a migration waits for a table, commits and users' transactions queue behind it. */
const MIGRATION_LOCK_MS = 2_000;
const BEGIN = "set transaction isolation level read committed;";

interface Meta {
  readonly id: string;
  readonly layout: number;
  readonly data_format: number;
  readonly token_base: number;
}

export interface Store {
  readonly id: string;
  readonly database: string;
  readonly tokenBase: number;
  readonly layout: number;
  /** The data format of the keys, or 0 until they have been upgraded. */
  readonly dataFormat: number;
}

/**
 * Returns the store in `schema`, or undefined if there is none or its tables are empty. Throws CONFIG
 * for a standby server or a reserved schema name. Driver errors pass through, such as that for missing rows.
 */
export async function findStore(
  connection: Connection,
  schema: string,
  label: string,
): Promise<Store | undefined> {
  const [server] = await connection.query(
    `select pg_is_in_recovery()::text as standby, current_database() as database, (${existsSql(schema)})::text as found,
      ${canCheckRowsSql(schema)}::text as checks,
      exists (select from pg_get_keywords() where word = '${schema}' and catcode in ('R', 'T'))::text as reserved`,
  );
  if (server?.["reserved"] === "true") {
    const what = "is a reserved word of SQL";
    throw fail("CONFIG", { object: `schema ${schema}`, what, remedy: "Name another schema." });
  }
  if (server?.["standby"] === "true") {
    const what = "is a standby, which may return stale data";
    throw fail("CONFIG", { object: label, what, remedy: "Connect to the primary." });
  }
  if (server?.["found"] !== "true") return undefined;
  if (server["checks"] === "true") {
    const [used] = await connection.query(`${BEGIN} select 1 where ${schema}.has_store()`);
    if (used === undefined) return undefined;
  }
  // Use a new statement, because `has_store` can see a store newer than its statement's snapshot.
  const [row] = await connection.query(
    `select to_json(m)::text as meta from ${schema}.meta m limit 1`,
  );
  const text = (row?.["meta"] ?? "{}") as string;
  const meta = JSON.parse(text) as Partial<Meta>;
  const { id, layout, data_format: dataFormat = 0, token_base: tokenBase } = meta;
  if (id === undefined || layout === undefined || tokenBase === undefined) {
    const what = "has a table meta that does not describe a Quorate store";
    throw fail("LAYOUT", { object: nameOf(schema, label), what, remedy: "Name another schema." });
  }
  return { id, database: server["database"] as string, tokenBase, layout, dataFormat };
}

/**
 * Returns the store in `schema`. Throws CONFIG if there is none, and LAYOUT if it has another layout.
 */
export async function requireStore(
  connection: Connection,
  schema: string,
  label: string,
): Promise<Store> {
  const store = await findStore(connection, schema, label);
  const object = nameOf(schema, label);
  if (store !== undefined) return requireLayout(store, object);
  const remedy = "Check the name of the database. To create the schema, run quorate postgres init.";
  throw fail("CONFIG", { object, what: "does not exist, or its tables are empty", remedy });
}

/** Like `requireStore`, but creates the store if it is missing. It never upgrades a store. */
export async function ensureStore(
  connection: Connection,
  schema: string,
  label: string,
): Promise<Store> {
  const store = await findStore(connection, schema, label);
  if (store !== undefined) return requireLayout(store, nameOf(schema, label));
  const script = `${BEGIN} select ${lockSql(schema)};
do $install$ begin
  if not ${existsSql(schema)} then execute $script$${schemaSql(schema)}$script$;
  else perform ${schema}.create_store(); end if;
end $install$`;
  await connection.query(script, undefined, INSTALL_MS);
  return await requireStore(connection, schema, label);
}

/** Creates the store, or upgrades its tables and functions. Throws LAYOUT if that is impossible. */
export async function migrate(
  connection: Connection,
  schema: string,
  label: string,
): Promise<void> {
  const script = `${BEGIN} select ${lockSql(schema)}; set local lock_timeout = ${MIGRATION_LOCK_MS};
${schemaSql(schema)}`;
  try {
    await connection.query(script, undefined, INSTALL_MS);
  } catch (error) {
    if (sqlState(error) !== NOT_UPGRADABLE) throw error;
    const { message: what, hint: remedy = "" } = error as Error & { readonly hint?: string };
    throw fail("LAYOUT", { object: nameOf(schema, label), what, remedy }, error);
  }
}

/**
 * Makes new tokens start from the current time, as they do after a failover. The empty commit finds
 * an unknown lineage, and therefore assumes that commits were lost.
 */
export async function raiseTokens(connection: Connection, schema: string): Promise<void> {
  const script = `${BEGIN} set local search_path = ${schema}, pg_temp; select take_lock(); update ${schema}.meta set lineage = 'restored';
select ${schema}.commit('{"layout": ${LAYOUT}, "caller": 0, "sequence": 0, "commands": []}')`;
  await connection.query(script, undefined, INSTALL_MS);
}

function requireLayout(store: Store, object: string): Store {
  if (store.layout < LAYOUT) {
    const what = `has layout ${store.layout}, but this release needs layout ${LAYOUT}`;
    const remedy =
      "Stop the programs of the earlier release. Run quorate postgres init from this release, or the script that it prints with --print.";
    throw fail("LAYOUT", { object, what, remedy });
  }
  if (store.layout === LAYOUT) return store;
  const what = `has layout ${store.layout}, which is too new for this release with layout ${LAYOUT}`;
  throw fail("LAYOUT", { object, what, remedy: "Upgrade Quorate in this program." });
}

function nameOf(schema: string, label: string): string {
  return `schema ${schema} at ${label}`;
}
