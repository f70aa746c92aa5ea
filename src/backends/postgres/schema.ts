/**
 * The script that creates or upgrades the tables and functions of a keyspace in PostgreSQL.
 *
 * Invariants:
 * - I1 Only the functions `commit`, `commit_round` and `move` change keys, history and leases. They
 *   hold the commit lock until their transaction ends.
 * - I2 The newest history row holds the current revision. That row is never deleted.
 * - I3 The history contains every change from revision `meta.compacted` onward.
 * - I4 Any change to a table or function raises `LAYOUT`, and adds a step to `upgrade/postgres.ts`.
 * - I5 Only the function `create_store` inserts the initial rows, and its body contains the layout
 *   number. A copy of the schema without rows can therefore become a new store.
 */
import { DATA_FORMAT } from "../../contract/formats.ts";
import { fromLayout1Sql } from "../../upgrade/postgres.ts";
import { commitSql, lockSql } from "./commit-sql.ts";
import { executorSql, executorTablesSql } from "./executor-sql.ts";
import { LAYOUT } from "./layout.ts";
import { moveSql } from "./move-sql.ts";
import { readSql } from "./read-sql.ts";
import { addJobSql } from "./transactions/add-job-sql.ts";
import { stagedIndexesSql, transactionsSql, transactionTablesSql } from "./transactions/sql.ts";

/** Returns an SQL condition that is true if `schema` has the tables of a store. */
export function existsSql(schema: string): string {
  return `exists (select from pg_tables where schemaname = '${schema}' and tablename = 'meta')`;
}

/** Returns an SQL condition that is true if `schema` has the functions of `firstRowsSql`. */
export function canCheckRowsSql(schema: string): string {
  return `(to_regproc('${schema}.has_store') is not null and to_regproc('${schema}.create_store') is not null)`;
}

/**
 * Returns the script that creates `schema`, or upgrades its tables and functions. The name must
 * be a valid SQL identifier without quotes. The script is one statement. It changes nothing in a
 * newer schema, and a second run changes no data. If all tables are empty, it makes them a new store.
 */
export function schemaSql(schema: string): string {
  return `-- Creates the tables and functions of Quorate, or upgrades them to layout ${LAYOUT}.
do $quorate$
declare
  installed integer := 0;
begin
perform ${lockSql(schema)};
-- "create schema if not exists" needs the CREATE privilege even if the schema exists.
if not exists (select from pg_namespace where nspname = '${schema}') then create schema ${schema}; end if;
if ${existsSql(schema)} then
  if ${canCheckRowsSql(schema)} then perform ${schema}.create_store(); end if;
  select layout into strict installed from ${schema}.meta;
end if;
if installed > ${LAYOUT} then return; end if;
if installed = 0 then
${tablesSql(schema)}${transactionTablesSql(schema)}
elsif installed = 1 then
${fromLayout1Sql(schema)}
end if;
if installed < ${LAYOUT} then
${executorTablesSql(schema)}${stagedIndexesSql(schema)}
update ${schema}.meta set layout = ${LAYOUT}, oldest_client = ${LAYOUT};
end if;
${transactionsSql(schema)}${readSql(schema)}${commitSql(schema)}${executorSql(schema)}${moveSql(schema)}${addJobSql(schema)}
${firstRowsSql(schema)}
perform ${schema}.create_store();
end $quorate$;
`;
}

function firstRowsSql(schema: string): string {
  const hasRows = ["meta", "keys", "history", "leases", "staged", "once", "guards"]
    .map((table) => `exists (select from ${schema}.${table})`)
    .join("\n    or ");
  return `-- Returns false if all tables are empty. Fails if only some of the first rows are missing.
create or replace function ${schema}.has_store() returns boolean language plpgsql as $$
declare
  lacking text;
  has_rows boolean;
begin
  -- The lock must precede the snapshot (see rewrite_keys).
  lock table ${schema}.keys in access share mode;
  -- One statement has one snapshot. Another client may be creating the store.
  select concat_ws(', ', case when not exists (select from ${schema}.meta) then 'meta' end,
    case when not exists (select from ${schema}.keys where key = '') then 'keys' end,
    case when not exists (select from ${schema}.history) then 'history' end),
    ${hasRows}
  into lacking, has_rows;
  if lacking <> '' and has_rows then
    raise data_corrupted using message = 'the schema ${schema} is incomplete: it has data, but rows are missing in ' || lacking;
  end if;
  -- pg_restore creates the triggers after it has loaded the rows.
  if not exists (select from pg_trigger where tgrelid = '${schema}.staged'::regclass and tgname = 'staged_order') then
    raise data_corrupted using message = 'the schema ${schema} is incomplete: its restore has not finished';
  end if;
  return lacking = '';
end $$;

-- Inserts the first rows, if all tables are empty. The caller holds the commit lock.
create or replace function ${schema}.create_store() returns void language plpgsql as $$
begin
  if ${schema}.has_store() then return; end if;
  insert into ${schema}.meta (layout, oldest_client, data_format) values (${LAYOUT}, ${LAYOUT}, ${DATA_FORMAT});
  -- The empty key is a marker that clients cannot use. A copy of the table without it is incomplete.
  insert into ${schema}.keys values ('', '', 1, 1, 1, 0);
  insert into ${schema}.history values (1, 0, 0, '');
end $$;`;
}

function tablesSql(schema: string): string {
  return `
-- This table has one row. In all tables, integer times are milliseconds since 1970.
create table ${schema}.meta (
  layout integer not null default 0,
  -- Clients of layout 1 compare their layout with this column.
  oldest_client integer not null default 0,
  -- The format of the keys. It is 0 from an upgrade of the tables until a client has upgraded the keys.
  data_format integer not null default 0,
  -- Until this time, rows of "once" can stand for keys of data format 1.
  hashed_keys_until bigint not null default 0,
  id uuid primary key default gen_random_uuid(),
  token_base bigint not null default extract(epoch from clock_timestamp()) * 1000000,
  compacted bigint not null default 0,
  server_started timestamptz,
  lineage text,
  skips jsonb not null default '[]',
  rewrite_at_bytes bigint not null default 0,
  lead_ms bigint not null default 0,
  lead_since bigint not null default 0,
  move_phase text not null default 'none',
  move_id text not null default '',
  move_other text not null default ''
);
-- With this index, a change of phase conflicts with "for key share", and no other update does.
create unique index meta_move_phase on ${schema}.meta (move_phase);

create table ${schema}.keys (
  key bytea primary key,
  value bytea not null,
  created bigint not null,
  modified bigint not null,
  version bigint not null,
  lease bigint not null
);
create index keys_lease on ${schema}.keys (lease) where lease <> 0;

-- One row per change. "before" or "after" is null if the key did not exist at that point.
create table ${schema}.history (
  revision bigint,
  ordinal bigint,
  at bigint not null,
  key bytea not null,
  before ${schema}.keys,
  after ${schema}.keys,
  primary key (revision, ordinal)
);

create table ${schema}.leases (
  id bigint primary key,
  ttl bigint not null,
  expires bigint not null
);
create index leases_expires on ${schema}.leases (expires);

-- The answers to recent messages, kept for clients that have lost them.
create table ${schema}.replies (
  caller bigint,
  sequence bigint,
  at bigint not null,
  results json not null,
  primary key (caller, sequence)
);
create index replies_at on ${schema}.replies (at);
`;
}
