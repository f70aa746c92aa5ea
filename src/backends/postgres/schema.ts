/**
 * The script that creates the tables and functions of a keyspace in PostgreSQL.
 *
 * Invariants:
 * - I1 Only the function `commit` changes keys, history and leases. It holds the commit lock until
 *   its transaction ends.
 * - I2 The newest history row holds the current revision. That row is never deleted.
 * - I3 The history contains every change from revision `meta.compacted` onward.
 */
import { commitSql, lockSql } from "./commit-sql.ts";
import { readSql } from "./read-sql.ts";
import { transactionsSql } from "./transactions/sql.ts";

/** The version of the tables and functions. A client rejects a schema with any other version. */
export const LAYOUT = 1;

/**
 * Returns the script that creates `schema`. The name must be a valid SQL identifier without quotes.
 * Run the script in one transaction. A second run changes no data.
 */
export function schemaSql(schema: string): string {
  return `-- The tables and functions of Quorate, layout ${LAYOUT}. Run this in one transaction.
select ${lockSql(schema)};
do $$ begin
  -- "create schema if not exists" needs the CREATE privilege even if the schema exists.
  if not exists (select from pg_namespace where nspname = '${schema}') then create schema ${schema}; end if;
end $$;
${tablesSql(schema)}${transactionsSql(schema)}${readSql(schema)}${commitSql(schema)}`;
}

function tablesSql(schema: string): string {
  return `
-- This table has one row. In all tables, integer times are milliseconds since 1970.
create table if not exists ${schema}.meta (
  layout integer primary key,
  id uuid not null default gen_random_uuid(),
  token_base bigint not null default extract(epoch from clock_timestamp()) * 1000000,
  compacted bigint not null default 0,
  server_started timestamptz,
  lineage text,
  rewrite_at_bytes bigint not null default 0
);

create table if not exists ${schema}.keys (
  key bytea primary key,
  value bytea not null,
  created bigint not null,
  modified bigint not null,
  version bigint not null,
  lease bigint not null
);
create index if not exists keys_lease on ${schema}.keys (lease) where lease <> 0;

-- One row per change. "before" or "after" is null if the key did not exist at that point.
create table if not exists ${schema}.history (
  revision bigint,
  ordinal bigint,
  at bigint not null,
  key bytea not null,
  before ${schema}.keys,
  after ${schema}.keys,
  primary key (revision, ordinal)
);

create table if not exists ${schema}.leases (
  id bigint primary key,
  ttl bigint not null,
  expires bigint not null
);
create index if not exists leases_expires on ${schema}.leases (expires);

-- The results of recent commits, kept for clients that retry after losing the reply.
create table if not exists ${schema}.replies (
  caller bigint,
  sequence bigint,
  at bigint not null,
  results json not null,
  primary key (caller, sequence)
);
create index if not exists replies_at on ${schema}.replies (at);

-- The empty key is a marker that clients cannot use. A copy of the table without it is incomplete.
with made as (
  insert into ${schema}.meta (layout) select ${LAYOUT} where not exists (select from ${schema}.meta) returning 1
), marked as (
  insert into ${schema}.keys select '', '', 1, 1, 1, 0 from made
)
insert into ${schema}.history select 1, 0, 0, '' from made;
`;
}
