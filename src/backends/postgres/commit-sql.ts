/**
 * The SQL function `commit`, which executes plain requests, and its helpers. `commands/commands.ts` describes
 * its arguments and results. Procedures commit through `executor-sql.ts`, which shares the helpers.
 *
 * Invariants:
 * - I1 Revisions are assigned under one lock, so they become visible in order. An SQL sequence
 *   would not guarantee that.
 * - I2 A command that changes a key gets the next revision. A rejected command changes nothing.
 * - I3 A message is executed at most once, even if duplicates arrive in any order.
 * - I4 Expired leases are revoked before any command runs, up to 256 in one commit. The others
 *   cannot be renewed.
 * - I5 No lock or setting outlives its transaction.
 * - I6 A command whose deadline has passed is skipped, and its result is null.
 * - I7 The commit lock is taken and released within one simple query. Between two queries, a client
 *   holds at most its turn.
 *
 * A turn decides who takes the commit lock next, and affects only speed. It is an advisory lock
 * whose key changes every `TURN_MS`. A turn therefore expires even if no client has permission to
 * disconnect its holder.
 */
import { SKIPS_MAX } from "../../contract/epoch.ts";
import { RETENTION_MS } from "../commands/dialect.ts";
import { NOTICE_BYTES_MAX } from "../commands/notices.ts";
import { CLOCK_STEP_MS } from "../commands/store-time.ts";
import { requireLayoutSql } from "./layout.ts";
import { RESULT_SQL, settingsSql, valueSql } from "./read-sql.ts";

/**
 * The maximum number of old rows that one commit deletes from `history`, and likewise from
 * `replies`.
 */
const CLEANUP_ROWS_MAX = 5_000;
const NOTICE_KEYS_MAX = 100;
/** A client keeps its turn for this long after each query. If it is idle then, PostgreSQL disconnects it. */
export const TURN_MS = 500;
/** After this wait for the commit lock, a client checks whether the holder is stuck. */
const LOCK_PATIENCE_MS = 400;
/** A statement counts as stuck if it is this old, and its client does not accept more of the reply. */
const STUCK_MS = 250;
/**
 * The table `keys` is rewritten to remove dead rows only while it is within these size limits. A
 * rewrite blocks all clients, so it must be short.
 */
const REWRITTEN_ROWS_MAX = 20_000;
const REWRITTEN_BYTES_MAX = 8 << 20;
const REWRITE_FROM_BYTES = 64 << 10;

/** The SQLSTATE raised if the schema no longer holds the store that the client connected to. */
export const REPLACED = "QR010";

/**
 * Makes the current transaction wait for its flush, here and on a synchronous standby, whatever the
 * server's default is. If that wait is cancelled, only a warning tells the client, so it must be sent.
 */
export const FLUSH_SQL = `if current_setting('synchronous_commit') not in ('on', 'remote_apply') then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  if current_setting('client_min_messages') = 'error' then perform set_config('client_min_messages', 'warning', true); end if;`;

/** The SQL condition that commits wait for a standby. */
export const AWAITS_STANDBY = "current_setting('synchronous_standby_names') <> ''";

/**
 * A session that is ended while it waits for a synchronous standby leaves its commit visible, but
 * not replicated. So a transaction that answers from a stored reply rewrites that row. Its own commit
 * then waits until the standby has both. It needs `FLUSH_SQL`, and the variables `sender` and `number`.
 */
export const CONFIRM_REPLY_SQL =
  "update replies set at = at where caller = sender and sequence = number;";

/** Returns the SQL expression that takes the commit lock of `schema`, without a turn. */
export function lockSql(schema: string): string {
  return `pg_advisory_xact_lock(${lockKeySql(schema)})`;
}

/** Returns an SQL condition that selects the commit lock of `schema` from `pg_locks`. */
export function isCommitLockSql(schema: string): string {
  return isLockSql(lockKeySql(schema));
}

function isLockSql(key: string): string {
  return `(locktype = 'advisory' and objsubid = 1 and (classid::bigint << 32 | objid::bigint) = ${key})`;
}

function turnKeySql(schema: string, time = "now()"): string {
  return `hashtextextended('quorate turn ${schema}', floor(date_part('epoch', ${time}) * 1000 / ${TURN_MS})::bigint)`;
}

function lockKeySql(schema: string): string {
  return `hashtextextended('quorate ${schema}', 0)`;
}

export function commitSql(schema: string): string {
  return [writesSql, applySql, recoverSql, tidySql, noticeSql, takeLockSql, beginSql, entrySql]
    .map((part) => part(schema))
    .join("");
}

const writesSql = (schema: string): string => `
-- Puts and deletes distinct keys. Returns the previous rows for the writes that request them,
-- or null if nothing changed.
create or replace function ${schema}.write(writes jsonb, next bigint, step_number bigint, now_ms bigint)
returns json language plpgsql as $$
declare
  result json;
begin
  with changed as (
    select n, bytes(w->>1) as key, w->>0 = 'put' as is_put, w->>2 as wants, k as before,
      case when w->>0 = 'put' then row(bytes(w->>1), coalesce(${valueSql("w->>3")}, k.value), coalesce(k.created, next), next,
        coalesce(k.version, 0) + 1, coalesce((w->>4)::bigint, k.lease))::keys end as after
    from jsonb_array_elements(writes) with ordinality given (w, n) left join keys k on k.key = bytes(w->>1)
    where w->>0 = 'put' or k.key is not null
  ), deleted as (
    delete from keys where key = any (array(select key from changed where not is_put))
  ), stored as (
    insert into keys select (after).* from changed where is_put
    on conflict (key) do update
    set value = excluded.value, modified = next, version = excluded.version, lease = excluded.lease
  ), logged as (
    insert into history select next, (step_number << 32) + n, now_ms, key, before, after from changed
  )
  select coalesce(json_agg(shown(before, wants = 'row')) filter (where wants <> '' and (before).version > 0), '[]')
  into result from changed having count(*) > 0;
  return result;
end $$;

-- Deletes a lease and its keys. Returns null if the lease had no keys.
create or replace function ${schema}.end_lease(ended bigint, next bigint, now_ms bigint)
returns json language plpgsql as $$
declare
  writes jsonb := (select jsonb_agg(jsonb_build_array('delete', encode(key, 'escape'), '') order by key)
    from keys where lease = ended and lease <> 0);
begin
  delete from leases where id = ended;
  return write(writes, next, 0, now_ms);
end $$;

create or replace function ${schema}.compact(oldest bigint) returns void language plpgsql as $$
begin
  delete from history where revision >= (select compacted from meta) and revision < oldest;
  update meta set compacted = oldest where compacted < oldest;
end $$;
`;

const applySql = (schema: string): string => `
-- Executes one command. "head" passes the current revision in and the new revision out.
create or replace function ${schema}.apply(command jsonb, now_ms bigint, inout head bigint, out result json)
language plpgsql as $$
declare
  next bigint := head + 1;
  held jsonb := decide(command->'conditions');
  steps jsonb := command->'steps';
  step jsonb; writes jsonb; said json; answers json[] := '{}';
begin
  result := refusal(command->'needs', held, head);
  if result is not null then return; end if;
  for s in 0 .. jsonb_array_length(steps) - 1 loop
    step := steps->s;
    said := null;
    if held @> (step->'when') then
      case step->>'do'
        when 'write' then said := write(step->'writes', next, s, now_ms);
        when 'clear' then
          writes := (select jsonb_agg(jsonb_build_array('delete', encode(key, 'escape'), step->'wants') order by key)
            from keys where key >= bytes(step->>'key') and key < bound(step->>'end'));
          said := write(writes, next, s, now_ms);
        when 'revoke' then said := end_lease((step->>'id')::bigint, next, now_ms);
        when 'grant' then
          insert into leases values ((step->>'id')::bigint, (step->'ttlMs')::bigint, now_ms + 1 + (step->'ttlMs')::bigint);
        when 'renew' then
          update leases set expires = now_ms + 1 + ttl where id = (step->>'id')::bigint and expires > now_ms returning to_json(ttl) into said;
        when 'set guard' then said := to_json(set_guard(step->>'name', (step->>'token')::bigint, step->>'holder'));
        when 'compact' then perform compact((step->>'at')::bigint);
        else said := answer(step, head, now_ms);
      end case;
      if said is not null and step->>'do' in ('write', 'clear', 'revoke') then head := next; end if;
    end if;
    answers := answers || said;
  end loop;
  ${RESULT_SQL}
end $$;
`;

const recoverSql = (schema: string): string => `
-- Every message calls this. It fails if the schema now holds another store than the client's.
create or replace function ${schema}.skips_of(store uuid) returns text language plpgsql as $$
declare
  known text := (select skips from ${schema}.meta where id = store);
begin
  if known is null then raise sqlstate '${REPLACED}' using message = 'the store was replaced'; end if;
  return known;
end $$;

-- Runs in the first commit after a restart, a failover or a restore.
create or replace function ${schema}.recover() returns void language plpgsql as $$
declare
  kept bigint; head bigint; now_ms bigint;
  seen text := 'keys'::regclass::oid || '/';
begin
  if not exists (select from keys where key = '') then
    raise data_corrupted using message = 'the table ${schema}.keys is incomplete';
  end if;
  begin
    seen := seen || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)
      || '/' || (select system_identifier from pg_control_system());
  exception when others then
    -- The timeline is not readable, so assume that it changes with every server start.
    seen := seen || date_part('epoch', pg_postmaster_start_time());
  end;
  select revision, at into kept, now_ms from present;
  -- Extend the leases, because clients could not renew them while the server was down.
  -- A promoted standby, or the target of a restore, may have started long before it got this role.
  update leases set expires = greatest(expires, ttl + case when seen <> (select lineage from meta) then now_ms
    else (date_part('epoch', pg_postmaster_start_time()) * 1000)::bigint + (select lead from clock) end);
  if (select lineage from meta) is not null then
    -- Commits may have been lost, because a restored copy of the files looks like a restart. Their
    -- tokens are below the current time in microseconds, so new tokens start from that time.
    head := greatest(kept + 1, now_ms * 1000 - (select token_base from meta));
    insert into history values (head, 0, now_ms, '');
    update meta set skips = (jsonb_build_array(jsonb_build_array(kept, head)
      || case when seen = lineage then coalesce(skips->0->(-1), '0') else '[]' end) || skips) - ${SKIPS_MAX};
    if seen <> (select lineage from meta) then perform compact(head); end if;
  end if;
  update meta set server_started = pg_postmaster_start_time(), lineage = seen;
end $$;
`;

const tidySql = (schema: string): string => `
-- Reports whether a dump, a subscriber or a standby may be reading the keys table. A rewrite could
-- give it an empty table or duplicate rows, or cancel the queries on a standby.
create or replace function ${schema}.is_copied() returns boolean language plpgsql as $$
begin
  perform pg_stat_clear_snapshot();
  return exists (select from pg_stat_activity where datname = current_database() and application_name = 'pg_dump')
    or exists (select from pg_stat_replication)
    or exists (select from pg_replication_slots where database = current_database())
    or exists (select from pg_publication_tables where schemaname = '${schema}' and tablename = 'keys');
end $$;
-- Rewrites the keys table to drop dead row versions. Any long transaction on the server
-- retains these versions, which slows down hot keys.
-- The rewritten table looks empty to an older snapshot, so readers lock the table before
-- they take a snapshot.
create or replace function ${schema}.rewrite_keys() returns void language plpgsql as $$
declare
  size bigint := pg_relation_size('keys');
  live ${schema}.keys[]; live_rows bigint; live_bytes bigint;
begin
  if size < greatest(${REWRITE_FROM_BYTES}, (select rewrite_at_bytes from meta)) then return; end if;
  if not exists (select from pg_stat_activity where greatest(age(backend_xid), age(backend_xmin)) > 200) then return; end if;
  select count(*), sum(row_bytes) into live_rows, live_bytes
  from (select 64 + length(key) + length(value) as row_bytes from keys limit ${REWRITTEN_ROWS_MAX}) counted;
  if live_rows < ${REWRITTEN_ROWS_MAX} and live_bytes < least(size / 2, ${REWRITTEN_BYTES_MAX}) and not is_copied() then
    lock table keys nowait;
    live := array(select k from keys k);
    truncate keys;
    insert into keys select * from unnest(live);
    -- A copy may have begun during the rewrite.
    if is_copied() then raise lock_not_available; end if;
  end if;
  update meta set rewrite_at_bytes = pg_relation_size('keys') * 3 / 2;
exception when lock_not_available or insufficient_privilege then
  return;
end $$;

create or replace function ${schema}.tidy(now_ms bigint) returns void language plpgsql as $$
declare
  horizon bigint := now_ms - ${RETENTION_MS};
  oldest bigint := (select compacted from meta);
begin
  if (select at from history where revision > oldest order by revision limit 1) < horizon then
    perform compact(max(revision))
    from (select revision, at from history where revision > oldest order by revision limit ${CLEANUP_ROWS_MAX}) front
    where at < horizon;
  end if;
  delete from replies where ctid = any (array(select ctid from replies where at < horizon limit ${CLEANUP_ROWS_MAX}));
  perform rewrite_keys();
end $$;
`;

const noticeSql = (schema: string): string => `
-- Notifies listeners of new revisions. Includes the changed keys if they fit, but never values.
create or replace function ${schema}.announce(since bigint, head bigint) returns json language plpgsql as $$
declare
  changed json[] := array(select json_build_array(revision - since, encode(key, 'escape'), (after).key is null)
    from history where revision > since and revision <= head order by revision, ordinal limit ${NOTICE_KEYS_MAX + 1});
  notice json := json_build_array(since + 1, head, changed);
begin
  if cardinality(changed) > ${NOTICE_KEYS_MAX} or octet_length(notice::text) > ${NOTICE_BYTES_MAX} then
    notice := json_build_array(since + 1, head);
  end if;
  -- Any role may listen and notify, but only roles that can read this schema know the channel.
  perform pg_notify('quorate ' || id, notice::text) from meta;
  return notice;
end $$;
`;

const takeLockSql = (schema: string): string => `
-- Disconnects a client that does not read its reply while it holds the commit lock, the turn or the term's row.
-- PostgreSQL sends a reply before it commits, and no timeout interrupts that.
create or replace function ${schema}.evict_stuck() returns void language plpgsql as $$
declare
  stuck integer;
begin
  perform pg_stat_clear_snapshot();
  for stuck in select pid from pg_stat_activity where wait_event = 'ClientWrite' and datname = current_database()
    and query_start < clock_timestamp() - interval '${STUCK_MS} ms'
  loop
    if exists (select from pg_locks where pid = stuck and granted
      and (${isCommitLockSql(schema)} or ${isLockSql(turnKeySql(schema))}
        or (relation = 'executor'::regclass and mode = 'RowExclusiveLock'))) then
      perform pg_terminate_backend(stuck);
    end if;
  end loop;
exception when insufficient_privilege then
  return;
end $$;

-- Takes an advisory lock. Returns true if another transaction held it.
create or replace function ${schema}.wait_for(key bigint) returns boolean language plpgsql as $$
declare
  usual text; usual_ms bigint;
begin
  if pg_try_advisory_xact_lock(key) then return false; end if;
  usual := current_setting('lock_timeout');
  usual_ms := date_part('epoch', usual::interval) * 1000;
  begin
    set local lock_timeout = ${LOCK_PATIENCE_MS};
    perform pg_advisory_xact_lock(key);
  exception when lock_not_available then
    perform evict_stuck();
    if usual_ms > 0 then perform set_config('lock_timeout', greatest(1, usual_ms - ${LOCK_PATIENCE_MS})::text, true); end if;
    perform pg_advisory_xact_lock(key);
  end;
  perform set_config('lock_timeout', usual, true);
  return true;
end $$;

-- Takes the turn, and then the commit lock. Returns true if it had to wait.
create or replace function ${schema}.take_lock() returns boolean language plpgsql as $$
declare
  has_waited boolean := wait_for(${turnKeySql(schema)});
begin
  return wait_for(${lockKeySql(schema)}) or has_waited;
end $$;

-- Takes the turn, and keeps it until the client's next query is due. Returns true if it had to wait.
create or replace function ${schema}.keep_turn() returns boolean language plpgsql as $$
declare
  has_waited boolean := wait_for(${turnKeySql(schema)});
begin
  perform pg_try_advisory_xact_lock(${turnKeySql(schema, "clock_timestamp()")}),
    pg_try_advisory_xact_lock(${turnKeySql(schema, `clock_timestamp() + '${TURN_MS} ms'`)});
  return has_waited;
end $$;
`;

/** The most expired leases that one commit revokes. The limit lets other calls run in between. */
const ENDED_LEASES_MAX = 256;
const IS_RECOVERED =
  "server_started = pg_postmaster_start_time() and starts_with(lineage, 'keys'::regclass::oid || '/')";

const beginSql = (schema: string): string => `
-- Takes the commit lock and revokes the expired leases. That moves the revision from "since" to "head".
create or replace function ${schema}.begin_commit(earliest bigint,
  out since bigint, out head bigint, out now_ms bigint, out expiry bigint, out has_waited boolean)
language plpgsql as $$
declare
  due bigint;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  has_waited := take_lock();
  ${FLUSH_SQL}
  -- Each statement is costly, so one makes all three checks.
  select present.* into head, now_ms, expiry from present, meta where is_serving(move_phase)
    and greatest(earliest, at) <= (select wall + lead + ${CLOCK_STEP_MS} from clock) and ${IS_RECOVERED};
  if not found then
    perform require_serving();
    perform keep_time(earliest);
    perform from meta where ${IS_RECOVERED};
    if not found then perform recover(); end if;
    select * into head, now_ms, expiry from present;
  end if;
  since := head;
  for turn in 1 .. ${ENDED_LEASES_MAX} loop
    exit when (expiry <= now_ms) is not true;
    select id, expires into due, expiry from leases order by expires limit 1;
    if expiry <= now_ms then
      if end_lease(due, head + 1, now_ms) is not null then head := head + 1; end if;
    end if;
  end loop;
end $$;
`;

const entrySql = (schema: string): string => `
-- Executes the commands of a message in order. The transaction must be "read committed".
create or replace function ${schema}.commit(message jsonb) returns text language plpgsql
${settingsSql(schema)} as $$
declare
  commands jsonb := message->'commands';
  sender bigint := message->>'caller';
  number bigint := message->>'sequence';
  since bigint; head bigint; now_ms bigint; expiry bigint;
  applied record; done json[] := '{}'; reply json; notice json;
begin
  ${requireLayoutSql("message")}
  select * into since, head, now_ms, expiry from begin_commit((message->>'earliest')::bigint);
  -- Skip duplicates. Also skip this message if the caller has moved on to a later one.
  select results into reply from replies where caller = sender and sequence >= number order by sequence limit 1;
  if found then
    ${CONFIRM_REPLY_SQL}
  else
    if now_ms > (message->>'repeatUntil')::bigint then raise 'the commit was repeated too late to know its outcome'; end if;
    for c in 0 .. jsonb_array_length(commands) - 1 loop
      if now_ms > (message->'deadlines'->>c)::bigint then
        done := done || null::json;
        continue;
      end if;
      applied := apply(commands->c, now_ms, head);
      head := applied.head;
      done := done || applied.result;
    end loop;
    reply := to_json(done);
    -- Record a retry even if it changed nothing, because the original may still arrive.
    if pg_current_xact_id_if_assigned() is not null or message ? 'repeatUntil' then
      insert into replies values (sender, number, now_ms, reply);
    end if;
  end if;
  if head > since then notice := announce(since, head); end if;
  if (message->'tidy')::boolean then perform tidy(now_ms); end if;
  return json_build_object('revision', head, 'time', now_ms, 'nextExpiry', expiry, 'results', reply, 'notice', notice);
end $$;
`;
