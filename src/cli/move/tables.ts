/**
 * Reads and loads PostgreSQL's tables outside the keyspace: `guards`, `once` and `staged`.
 *
 * Invariants:
 * - I1 Rows are inserted under the commit lock, and only while the store is loading the move. So a
 *   late command cannot bring back a staged call that the target has already run.
 * - I2 A transaction id is meaningless on another server. The copy therefore adds an `onRollback`
 *   row to `staged` for each prepared change whose transaction has rolled back. In a closed store,
 *   the transactions of all prepared changes have ended.
 */
import { FLUSH_SQL, lockSql } from "../../backends/postgres/commit-sql.ts";
import { Connection, DATA } from "../../backends/postgres/connection.ts";
import { awaitChange, failureOf } from "../../backends/postgres/errors.ts";
import { findStore, requireStore } from "../../backends/postgres/install.ts";
import { GUARANTEE } from "../../backends/postgres/postgres.ts";
import { NOW_MS } from "../../backends/postgres/transactions/sql.ts";
import { PENDING, PENDING_END } from "../../backends/postgres/transactions/staged.ts";
import { QuorateError } from "../../base/errors.ts";
import { MOVE_PAGE_BYTES, MOVE_PAGE_KEYS } from "../../contract/move.ts";
import { noteHashedKeysSql } from "../../upgrade/postgres.ts";
import { hostClock } from "../../host/clock.ts";
import { postgresTarget } from "../../sdk/postgres-options.ts";
import {
  type Batch,
  clockFacts,
  type Facts,
  identityOf,
  type Row,
  type Table,
  TABLES,
} from "./side.ts";

/** Other backends store guards as keys, so a page of rows must still fit after that conversion. */
const PAGE_BYTES = MOVE_PAGE_BYTES / 2;

export class Tables {
  /** Covers the store's id and the database's name, because a copied database has the same id. */
  identity = "";
  readonly #connection: Connection;
  readonly #schema: string;
  readonly #label: string;
  readonly #timeoutMs: number;

  private constructor(connection: Connection, schema: string, label: string, timeoutMs: number) {
    this.#connection = connection;
    this.#schema = schema;
    this.#label = label;
    this.#timeoutMs = timeoutMs;
  }

  static async open(url: string, timeoutMs: number): Promise<Tables> {
    const tables = await Tables.#connect(url, timeoutMs);
    const { id, database } = await tables.#use(requireStore);
    tables.identity = identityOf(id, database);
    return tables;
  }

  /** Describes a database without creating the schema. */
  static async probe(
    url: string,
    timeoutMs: number,
  ): Promise<{ readonly label: string; readonly exists: boolean; readonly facts: Facts }> {
    const tables = await Tables.#connect(url, timeoutMs);
    const exists = (await tables.#use(findStore)) !== undefined;
    const sentAtMs = hostClock.wallMs();
    const [row] = await tables.#query(`select ${NOW_MS}::text as now`);
    const clock = clockFacts(Number(row?.["now"]), sentAtMs, hostClock.wallMs());
    tables.close();
    const facts = { ...clock, guarantee: GUARANTEE, quotaBytes: 0, usersAndRoles: 0 };
    return { label: tables.#label, exists, facts };
  }

  static async #connect(url: string, timeoutMs: number): Promise<Tables> {
    const { label, schema, driver } = postgresTarget({ url });
    return new Tables(new Connection(await driver(), hostClock), schema, label, timeoutMs);
  }

  async *read(): AsyncGenerator<Batch> {
    for (const table of TABLES)
      for (let last: Row | undefined; ;) {
        const page = await this.#query(...pageSql(this.#schema, table, last));
        const rows = page.map(({ json }) => JSON.parse(json as string) as Row);
        if (rows.length === 0) break;
        yield { kind: "rows", table, rows };
        last = rows.at(-1);
      }
  }

  async load(id: string, table: Table, rows: readonly Row[]): Promise<void> {
    const schema = this.#schema;
    const name = `${schema}.${table}`;
    const nextId = `perform setval(pg_get_serial_sequence('${name}', 'id'), max(id)) from ${name};`;
    const text = `do $load$ declare given json := ${DATA}::json; begin
      perform ${lockSql(schema)};
      ${FLUSH_SQL}
      perform from ${schema}.meta where move_phase = 'loading' and move_id = given->>'id';
      if not found then return; end if;
      insert into ${name} overriding system value
        select * from json_populate_recordset(null::${name}, given->'rows') on conflict do nothing;
      ${table === "staged" ? nextId : ""}
      ${table === "once" ? noteHashedKeysSql(schema) : ""}
    end $load$`;
    const json = JSON.stringify({ id, rows });
    await this.#use((connection) =>
      awaitChange(connection.query(text, json, this.#timeoutMs), this.#label),
    );
  }

  close(): void {
    this.#connection.close();
  }

  #query(text: string, json?: string): Promise<readonly Row[]> {
    return this.#use((connection) => connection.query(text, json, this.#timeoutMs));
  }

  async #use<R>(
    work: (connection: Connection, schema: string, label: string) => Promise<R>,
  ): Promise<R> {
    try {
      return await work(this.#connection, this.#schema, this.#label);
    } catch (error) {
      this.#connection.drop();
      if (QuorateError.is(error)) throw error;
      throw new QuorateError(failureOf(error, this.#label, "definite"), error);
    }
  }
}

function pageSql(
  schema: string,
  table: Table,
  last: Row | undefined,
): [text: string, json: string] {
  const key = table === "staged" ? "id" : "key";
  const bound = `(json_populate_record(null::${schema}.${table}, ${DATA}::json)).${key}`;
  const text = `select json from (
    select *, sum(octet_length(json)) over (order by ${key}) - octet_length(json) as bytes_before from (
      select ${key}, to_json(each)::text as json from (${rowsSql(schema)[table]}) each
      where ${last === undefined ? "true" : `${key} > ${bound}`} order by ${key} limit ${MOVE_PAGE_KEYS}
    ) page) sized where bytes_before < ${PAGE_BYTES} order by ${key}`;
  return [text, JSON.stringify({ [key]: last?.[key] })];
}

function rowsSql(schema: string): Record<Table, string> {
  return {
    guards: `select * from ${schema}.guards`,
    once: `select * from ${schema}.once o where expires > ${NOW_MS}
      or exists (select from ${schema}.staged where id = o.staged)`,
    staged: `select id, at, procedure, call, pending, error, refused_by, object, false as is_open, is_urgent, lane, id_mark, key_mark
      from ${schema}.staged union all
      select (select coalesce(max(id), 0) from ${schema}.staged) + row_number() over (order by key), 0, null, 'onRollback', encode(key, 'escape'), null, null, '', false, false, null, null, null
      from ${schema}.keys where key >= '${PENDING}' and key < '${PENDING_END}'
        and not exists (select from ${schema}.staged where pending = encode(key, 'escape'))`,
  };
}
