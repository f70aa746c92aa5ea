/**
 * The tables and functions that run in users' transactions. They never take the commit lock. They
 * also send no notifications, because PostgreSQL commits notifying transactions one at a time.
 */
import { hashedKeySql } from "../../../upgrade/postgres.ts";
import { LAYOUT, RAISE_OTHER_LAYOUT } from "../layout.ts";
import { REFUSALS_MAX } from "../../../contract/sql.ts";
import { settingsSql } from "../read-sql.ts";

/** The SQLSTATE that these functions raise if the caller is connected to a different store. */
export const ELSEWHERE = "QR002";
/** A block raises this SQLSTATE to undo its own writes and locks. Its variables keep their values. */
const UNDO = "QR003";
/** `finish_key` raises this SQLSTATE if a rollback to a savepoint has released its key. */
export const OVERTAKEN = "QR004";
/**
 * The maximum length of the percent-encoded namespace and name. It leaves room for an id within
 * PostgreSQL's size limit for index keys.
 */
export const NAME_BYTES_MAX = 1_500;
/** How long `peek` waits for a row. Other reads wait behind it, so this is short. */
const PEEK_MS = 3;
const MARKS = ["lane", "id_mark", "key_mark"];
/** The rows of an object are in two indexes. Each condition selects one. */
export const HALVES: readonly string[] = ["lane is null", "lane is not null"];
export const NOW_MS = "(extract(epoch from statement_timestamp()) * 1000)::bigint";

/** Returns the key of the advisory lock with which a move waits for users' transactions. */
export function moveLockKeySql(schema: string): string {
  return `hashtextextended('quorate move ${schema}', 0)`;
}

/** Returns this module's tables. */
export function transactionTablesSql(schema: string): string {
  return `
-- Calls staged by user transactions, to be run in the keyspace. A row with an error is set aside.
-- "refused_by" lists the releases that could not read it. If there are any, other releases try it again.
-- If "pending" names a key, "call" selects the "onCommit" or "onRollback" call stored in that key.
-- A row with "is_open" gets a new id when its transaction commits. Workers wait for urgent rows.
-- The row of a tenant has marks: hashes of its object with its tenant ("lane"), its id and its key.
create table ${schema}.staged (
  id bigint generated always as identity primary key,
  at bigint not null default ${NOW_MS},
  procedure text,
  call text not null,
  pending text,
  error text,
  refused_by bigint[],
  object text not null default '',
  is_open boolean not null default false,
  is_urgent boolean not null default false,
  ${MARKS.map((mark) => `${mark} text collate "C"`).join(", ")}
);

-- SHA-256 hashes of inbox message ids, and of the keys that transactions have locked.
-- The row of a lock expires at once, but stays until its staged call has run. Meanwhile it shows
-- the key and value that this call will write.
create table ${schema}.once (
  key bytea primary key,
  expires bigint not null default 0,
  is_running boolean not null default false,
  staged bigint,
  written text,
  value text
);
create index once_expires on ${schema}.once (expires);

-- The highest token that each guard has admitted.
create table ${schema}.guards (
  key text primary key,
  token bigint not null,
  holder text not null
);
`;
}

/** Returns this module's functions. */
export function transactionsSql(schema: string): string {
  // Compare the database name too, because a database created from a template has the same store
  // id.
  const requireStore = `if store is distinct from (select id || current_database() || layout from ${schema}.meta) then
    if rtrim(store, '0123456789') = rtrim((select id || current_database() from ${schema}.meta), '0123456789') and right(store, 1) <> '${LAYOUT}' then ${RAISE_OTHER_LAYOUT} end if;
    raise 'Quorate is connected to another database' using errcode = '${ELSEWHERE}';
  end if;
  perform ${schema}.hold_serving();`;
  return [stagedSql, readsSql, onceSql, peekSql, guardsSql]
    .map((part) => part(schema, requireStore))
    .join("");
}

export function stagedIndexesSql(schema: string): string {
  return `
create index if not exists staged_object on ${schema}.staged (object, id) where lane is null;
create index if not exists staged_object_lanes on ${schema}.staged (object, id) where lane is not null;
${MARKS.map((mark) => `create index if not exists staged_${mark} on ${schema}.staged (${mark}, id) where ${mark} <> '';`).join("\n")}
create index if not exists staged_refused on ${schema}.staged (object, id) where error is not null;
create index if not exists staged_urgent on ${schema}.staged (object, id) where is_urgent;
`;
}

/** Returns the SQL condition for the staged rows that a client of `release` should move. */
export function isMovableSql(release: string): string {
  return `(error is null or ${release} <> all (refused_by))`;
}

function stagedSql(schema: string, requireStore: string): string {
  const isMovable = isMovableSql("(step->>'release')::bigint");
  const isWanted = `id <= up_to and ${isMovable}`;
  // The row comparisons make the planner use the index of the object, whatever the statistics say.
  const ofObject = `select id from staged
    where (object, id) > (step->>'object', 0) and (object, id) <= (step->>'object', up_to)`;
  const lastOfObject = (condition: string): string =>
    `(${ofObject} and ${condition} order by object desc, id desc limit 1)`;
  const [plain, inLane] = HALVES.map((half) => lastOfObject(`${half} and ${isWanted}`));
  const oldest = (half: string): string =>
    `(${ofObject} and ${half} and ${isWanted} order by object, id limit (step->>'onlyFirst')::bigint)`;
  const lastWith = (
    mark: string,
  ): string => `(select id from staged where ${mark} <> '' and ${mark} >= hash
    and (${mark}, id) <= (hash, up_to) and ${isMovable} order by ${mark} desc, id desc limit 1)`;
  // A hash collision is harmless: it only makes two unrelated calls run in order.
  const hashOf = (owner: string, mark: string): string =>
    `left(encode(sha256(convert_to(${owner} || ' ', 'UTF8') || decode(${mark}, 'escape')), 'hex'), 16)`;
  return `
-- Gives a row its place in the order of commits. The transaction may have changed its role by now.
-- A lookup in an index would make serializable transactions fail, and one by ctid does not.
create or replace function ${schema}.number_staged() returns trigger language plpgsql security definer
set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_tidscan = on as $$ begin
  if current_setting('transaction_read_only') = 'off' then
    update ${schema}.staged set id = default, is_open = false where ctid = new.ctid and is_open;
  end if;
  return null;
end $$;
if not exists (select from pg_trigger where tgrelid = '${schema}.staged'::regclass and tgname = 'staged_order') then
  create constraint trigger staged_order after insert on ${schema}.staged initially deferred
    for each row when (new.is_open) execute function ${schema}.number_staged();
end if;

-- Each line of "body" is one call. The same line of "marks" lists its marks, or is empty.
create or replace function ${schema}.stage(store text, owner text, name text, body text, key text, urgent text, marks text)
returns text language plpgsql as $$ begin
  ${requireStore}
  set constraints ${schema}.staged_order deferred;
  insert into ${schema}.staged (object, procedure, call, pending, is_open, is_urgent, ${MARKS.join()})
    select owner, name, line, key, true, urgent::boolean, ${MARKS.map((_, at) => hashOf("owner", `own::json->>${at}`)).join()}
    from (select unnest(string_to_array(body, chr(10))) line, unnest(string_to_array(marks, chr(10), '')) own) lines;
  return pg_current_xact_id();
end $$;

-- Returns the id of the last call that waits for a move, of one object or of all.
create or replace function ${schema}.last_staged(step jsonb) returns text language plpgsql stable as $$
declare up_to bigint := coalesce((step->>'upTo')::bigint, 9223372036854775807);
begin
  if not step ? 'object' then return (select id from staged where ${isWanted} order by id desc limit 1); end if;
  if step ? 'onlyFirst' then
    return (select max(id) from (${HALVES.map(oldest).join(" union all ")} order by id limit (step->>'onlyFirst')::bigint) oldest);
  end if;
  if (step->>'onlyUrgent')::boolean then return ${lastOfObject(`is_urgent and ${isWanted}`)}; end if;
  if not step ? 'marks' then return greatest(${plain}, ${inLane}); end if;
  return greatest(${plain}, (select max(greatest(${MARKS.map(lastWith).join()}))
    from json_array_elements_text((step->>'marks')::json) mark, ${hashOf("(step->>'object')", "mark")} hash));
end $$;

create or replace function ${schema}.refusals(owner text) returns json language plpgsql stable as $$ begin
  return to_json(array(select error from staged where object = owner and error is not null order by id desc limit ${REFUSALS_MAX}));
end $$;
`;
}

/**
 * Under repeatable read or serializable, a current read is an upsert that is rolled back. A select
 * could miss a change made since the snapshot. At the serializable level, it would also make
 * transactions with neighbouring keys fail.
 */
function readsSql(schema: string, requireStore: string): string {
  return `${hashedKeySql(schema, NOW_MS)}
-- Returns the time and the values of keys. A lock on the table stops rewrite_keys. So only a
-- transaction with an old snapshot keeps one: after a rewrite, its reads would fail to serialize.
create or replace function ${schema}.values_of(names text, may_be_stale boolean, held ${schema}.once)
returns text language plpgsql ${settingsSql(schema)} as $$
declare
  has_old_snapshot boolean := current_setting('transaction_isolation') in ('repeatable read', 'serializable');
  has_hashed_keys boolean := (select hashed_keys_until > ${NOW_MS} from meta);
  name text; shown text; every text[] := '{}'; now_ms bigint;
begin
  if has_old_snapshot and not may_be_stale then lock table keys in access share mode; end if;
  if held.staged is not null then
    if not exists (select from staged where id = held.staged) then held := null; end if;
  end if;
  for name in select json_array_elements_text(names::json) loop
    begin
      if name = held.written then
        shown := held.value;
      elsif has_old_snapshot and not may_be_stale then
        insert into keys as k values (bytes(name), '', 0, 0, 0, 0) on conflict (key) do update set version = k.version
          returning case when k.version > 0 then encode(k.value, 'escape') end into shown;
      else
        lock table keys in access share mode;
        shown := (select encode(value, 'escape') from keys where key = bytes(name));
      end if;
      if has_hashed_keys then shown := coalesce(hashed_key(name), shown); end if;
      if now_ms is null then now_ms := (select at from present); end if;
      raise sqlstate '${UNDO}';
    exception when sqlstate '${UNDO}' then every := array_append(every, shown);
    end;
  end loop;
  return now_ms || ' ' || to_json(every)::text;
end $$;

create or replace function ${schema}.read_keys(store text, names text, may_be_stale text)
returns text language plpgsql as $$ begin
  ${requireStore}
  return ${schema}.values_of(names, may_be_stale::boolean, null);
end $$;
`;
}

/** One advisory lock for each key could fill PostgreSQL's lock table, so an object has only one. */
function ownerLockKeySql(schema: string): string {
  return `hashtextextended('quorate ${schema} keys of ' || owner, 0)`;
}

function onceSql(schema: string, requireStore: string): string {
  return `
create or replace function ${schema}.remember(store text, name text, keep_ms text)
returns text language plpgsql as $$
declare
  hash bytea := ${hashSql("name")};
  now_ms bigint := ${NOW_MS};
begin
  ${requireStore}
  if exists (select from ${schema}.once where key = hash and expires > now_ms) then return 'known'; end if;
  insert into ${schema}.once as o values (hash, now_ms + keep_ms::bigint) on conflict (key)
    do update set expires = excluded.expires where o.expires <= now_ms;
  return case when found then 'new' else 'known' end;
end $$;

create or replace function ${schema}.lock_key(store text, owner text, names text, wait_ms text, expected text)
returns text language plpgsql as $$
declare
  usual text := current_setting('lock_timeout');
  held ${schema}.once;
  reply text := 'locked';
begin
  ${requireStore}
  perform pg_advisory_xact_lock_shared(${ownerLockKeySql(schema)});
  begin
    perform set_config('lock_timeout', coalesce(wait_ms, usual), true);
    insert into ${schema}.once as o values (${hashSql("names::json->>0")}, 0, true) on conflict (key)
      do update set is_running = true where not o.is_running returning * into held;
    perform set_config('lock_timeout', usual, true);
    if held.key is null then return reply; end if;
    reply := ${schema}.values_of(names, false, held);
    if ${schema}.bytes(substr(reply, strpos(reply, ' '))::json->>0) is distinct from ${schema}.bytes(expected) then
      raise sqlstate '${UNDO}';
    end if;
  exception
    when sqlstate '${UNDO}' then null;
    when lock_not_available then if wait_ms is null or held.key is not null then raise; end if;
  end;
  return reply;
end $$;

create or replace function ${schema}.finish_key(store text, owner text, name text, callee text, body text, target text, content text)
returns text language plpgsql as $$
declare row_id bigint; is_new boolean;
begin
  ${requireStore}
  -- The lock of the key already orders these calls, so the row keeps its id.
  if body is not null then
    insert into ${schema}.staged (object, procedure, call) values (owner, callee, body) returning id into row_id;
  end if;
  insert into ${schema}.once as o values (${hashSql("name")}, 0, true) on conflict (key) do update set is_running = false,
    staged = coalesce(row_id, o.staged), written = coalesce(target, o.written), value = coalesce(content, o.value)
    where o.is_running returning o.is_running into is_new;
  if not found or is_new then
    raise 'a rollback has overtaken a call of Quorate' using errcode = '${OVERTAKEN}';
  end if;
  return 'finished';
end $$;
`;
}

function peekSql(schema: string): string {
  return `
-- It is volatile, so that it sees what a transaction has committed while it tested the lock.
-- Its result is that of values_of. The caller has locked the keys table, so one statement is enough.
create or replace function ${schema}.peek(owner text, names text) returns text language plpgsql as $$
declare
  hash bytea := ${hashSql("names::json->>0")};
begin
  begin
    if not pg_try_advisory_xact_lock(${ownerLockKeySql(schema)}) then
      -- Only a write can tell that an open transaction has inserted the row.
      perform set_config('lock_timeout', '${PEEK_MS}', true);
      insert into once values (hash) on conflict do nothing;
    end if;
    raise sqlstate '${UNDO}';
  exception
    when sqlstate '${UNDO}' then null;
    when lock_not_available then return 'locked';
  end;
  return (select at || ' ' || to_json(array(
      select coalesce(case when (select hashed_keys_until > ${NOW_MS} from meta) then hashed_key(name) end,
        case when name = held.written then held.value else (select encode(value, 'escape') from keys where key = bytes(name)) end)
      from json_array_elements_text(names::json) name))::text
    from present left join once held on held.key = hash
      and held.staged is not distinct from (select id from staged where id = held.staged));
end $$;
`;
}

function hashSql(text: string): string {
  return `sha256(convert_to(${text}, 'UTF8'))`;
}

function guardsSql(schema: string, requireStore: string): string {
  // Use an advisory lock instead of a row lock. Other sessions cannot see a new row, or test its
  // lock, until the insert commits.
  const inUse = `hashtextextended('quorate ${schema} ' || name, 0)`;
  return `
create or replace function ${schema}.raise_guard(store text, name text, given bigint, whose text)
returns text language plpgsql as $$
declare highest text;
begin
  ${requireStore}
  perform pg_advisory_xact_lock_shared(${inUse});
  insert into ${schema}.guards as g values (name, given, whose) on conflict (key)
    do update set token = greatest(g.token, given), holder = case when given > g.token then whose else g.holder end
    returning token || ' ' || holder into highest;
  return highest;
end $$;

-- Raises the token of a guard, or deletes the guard if the token is null.
-- This runs under the commit lock, so it must not wait.
create or replace function ${schema}.set_guard(name text, given bigint, whose text)
returns text language plpgsql as $$ begin
  if not pg_try_advisory_xact_lock(${inUse}) or not pg_try_advisory_xact_lock_shared(${moveLockKeySql(schema)}) then return 'busy'; end if;
  if given is not null then
    return ${schema}.raise_guard((select id || current_database() || layout from ${schema}.meta), name, given, whose);
  end if;
  delete from ${schema}.guards where key = name;
  return found::text;
end $$;
`;
}
