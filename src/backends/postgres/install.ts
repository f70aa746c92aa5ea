/**
 * Finds or creates the schema. Any number of processes may do so concurrently, even through a
 * transaction pooler.
 *
 * The script is sent as one message and runs in one transaction. A process that crashes therefore
 * leaves no lock and no partial schema.
 */
import { fail } from "../../base/errors.ts";
import { lockSql } from "./commit-sql.ts";
import type { Connection } from "./connection.ts";
import { LAYOUT, schemaSql } from "./schema.ts";

const INSTALL_MS = 30_000;

/** The immutable properties of a store. */
export interface Store {
  readonly id: string;
  readonly database: string;
  readonly tokenBase: number;
}

/**
 * Returns the store in `schema`, or undefined if there is none. Throws CONFIG for a standby server
 * or a reserved schema name, and LAYOUT for an unknown layout version. Driver errors pass through.
 */
export async function findStore(
  connection: Connection,
  schema: string,
  label: string,
): Promise<Store | undefined> {
  const [server] = await connection.query(
    `select pg_is_in_recovery()::text as standby, current_database() as database, (${existsSql(schema)})::text as found,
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
  const [row] = await connection.query(`select to_json(m)::text as meta from ${schema}.meta m`);
  const text = (row?.["meta"] ?? "{}") as string;
  const meta = JSON.parse(text) as { layout?: number; id: string; token_base: number };
  if (meta.layout === LAYOUT)
    return { id: meta.id, database: server["database"] as string, tokenBase: meta.token_base };
  throw fail("LAYOUT", {
    object: `schema ${schema} at ${label}`,
    what: `has layout ${meta.layout ?? "none"}, but this version requires layout ${LAYOUT}`,
    remedy: "Run the version that created it, or name another schema.",
  });
}

/** Returns the store in `schema`, and creates it first if it is missing. */
export async function ensureStore(
  connection: Connection,
  schema: string,
  label: string,
): Promise<Store> {
  for (;;) {
    const store = await findStore(connection, schema, label);
    if (store !== undefined) return store;
    const script = `set transaction isolation level read committed; select ${lockSql(schema)};
do $install$ begin
  if not ${existsSql(schema)} then execute $script$${schemaSql(schema)}$script$; end if;
end $install$`;
    await connection.query(script, undefined, INSTALL_MS);
  }
}

function existsSql(schema: string): string {
  return `exists (select from pg_tables where schemaname = '${schema}' and tablename = 'meta')`;
}
