/**
 * The read-only SQL functions. `commands/commands.ts` describes their arguments and results.
 *
 * Invariant: all commands in one call of `read` see the same snapshot.
 *
 * Cost: a read at a past revision also scans the history since that revision.
 */
import { DELETED_MAX } from "../commands/dialect.ts";
import { PACKED_BYTES_MIN } from "../commands/escape.ts";
import { TERM_MS } from "../executor/port.ts";
import { timeSql } from "./time-sql.ts";

/** PostgreSQL limits a B-tree entry to 2,704 bytes. */
export const KEY_BYTES_MAX = 2_600;
/**
 * The number of changes that a watch fetches per read. The read may return more, to complete its
 * last revision.
 */
const CHANGES_AT_ONCE = 500;
/**
 * A page of a range, a page of changes and the reply to a message each end once they have this
 * size.
 */
export const PAGE_BYTES: number = 4 << 20;
/** The size of a row without its key and value. */
export const ROW_BYTES = 64;
/** `status` counts keys exactly up to this number. Larger counts are estimates. */
const COUNTED_MAX = 10_000;

/**
 * Returns the settings for the SQL functions that clients call, such as `read` and `commit`.
 *
 * The settings force plain index scans. Planner statistics are unreliable for tables that change
 * this fast. Also, only plain index scans mark dead index entries so that later scans skip them.
 * With any other plan, reads of a busy range would get steadily slower.
 */
export function settingsSql(schema: string): string {
  return `set search_path = ${schema}, pg_temp set plan_cache_mode = force_generic_plan set jit = off
set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off set enable_mergejoin = off
set max_parallel_workers_per_gather = 0`;
}

/**
 * Sets the result of a command. Omits the answers if they certainly exceed `bytesMax`. One byte
 * takes up to 5 characters when it is escaped.
 */
export const RESULT_SQL = `result := json_build_object('revision', head, 'held', held, 'answers', answers);
  if command ? 'bytesMax' and octet_length(result::text) > 5 * (command->'bytesMax')::numeric then
    result := json_build_object('revision', head, 'held', held, 'answers', '[]'::json, 'isTooLarge', true);
  end if;`;

/** The mark of base64, without a backslash whose meaning depends on the server's settings. */
const MARK_SQL = "chr(92) || 'b'";

/** Returns the expression that decodes a value of `Dialect.encodeValue`. */
export function valueSql(text: string): string {
  return `(case when starts_with(${text}, ${MARK_SQL}) then decode(substr(${text}, 3), 'base64') else bytes(${text}) end)`;
}

export function readSql(schema: string): string {
  return [valuesSql, timeSql, conditionsSql, rangesSql, answerSql, entrySql]
    .map((part) => part(schema))
    .join("");
}

const valuesSql = (schema: string): string => `
create or replace function ${schema}.bytes(escaped text) returns bytea language sql immutable as $$
  select decode(escaped, 'escape')
$$;

-- Decodes the end of a range. Null becomes a bound above every key.
create or replace function ${schema}.bound(escaped text) returns bytea language sql immutable as $$
  select coalesce(decode(escaped, 'escape'), decode(repeat('ff', ${KEY_BYTES_MAX + 1}), 'hex'))
$$;

-- Encodes a long value, in base64 if escapes would be longer.
create or replace function ${schema}.packed(value bytea) returns text language plpgsql stable as $$
declare
  escaped text := encode(value, 'escape');
begin
  if octet_length(to_json(escaped)::text) <= length(value) * 1.34 then return escaped; end if;
  return ${MARK_SQL} || replace(encode(value, 'base64'), chr(10), '');
end $$;

create or replace function ${schema}.shown(k ${schema}.keys, with_value boolean default true)
returns json language sql stable as $$
  select case when k.key is not null then json_build_array(
    encode(k.key, 'escape'),
    case when with_value is not true then '' when length(k.value) < ${PACKED_BYTES_MIN} then encode(k.value, 'escape')
      else ${schema}.packed(k.value) end,
    k.created, k.modified, k.version, k.lease::text) end
$$;
`;

const conditionsSql = (schema: string): string => `
-- Evaluates each group of conditions. Returns the results by group number.
create or replace function ${schema}.decide(groups jsonb) returns jsonb language plpgsql stable as $$
declare
  held jsonb := '{}';
  holds boolean;
begin
  for i in 0 .. jsonb_array_length(groups) - 1 loop
    holds := not exists (
      select from jsonb_array_elements(groups->i) c
      left join keys k on k.key >= bytes(c->>0) and k.key < bound(c->>1)
      where (c->3 @> to_jsonb(sign(case c->>2
        when 'mod' then btint8cmp(coalesce(k.modified, 0), (c->>4)::bigint)
        when 'create' then btint8cmp(coalesce(k.created, 0), (c->>4)::bigint)
        when 'version' then btint8cmp(coalesce(k.version, 0), (c->>4)::bigint)
        when 'lease' then btint8cmp(coalesce(k.lease, 0), (c->>4)::bigint)
        else byteacmp(k.value, ${valueSql("c->>4")}) end)::integer)) is not true);
    held := held || jsonb_build_object(i, holds);
  end loop;
  return held;
end $$;

-- Checks the preconditions of a command. Returns the refusal, or null if all are met.
create or replace function ${schema}.refusal(needs jsonb, held jsonb, head bigint)
returns json language plpgsql stable as $$
declare
  need jsonb;
  met boolean;
  oldest bigint;
begin
  for i in 0 .. jsonb_array_length(needs) - 1 loop
    need := needs->i;
    continue when not held @> (need->'when');
    case need->>'is'
      when 'lease' then met := exists (select from leases where id = (need->>'id')::bigint);
      when 'no lease' then met := not exists (select from leases where id = (need->>'id')::bigint);
      when 'key' then met := exists (select from keys where key = bytes(need->>'key'));
      when 'revision' then
        -- A skipped revision counts as compacted. But a watch at the last kept one needs the next.
        select greatest(compacted, (select max((skip->1)::bigint) from jsonb_array_elements(skips) skip
          where (need->>'at')::bigint between (skip->0)::bigint + 2 and (skip->1)::bigint)) into oldest from meta;
        met := (need->>'at')::bigint between oldest and head;
      when 'few keys' then met := not exists (
        select from keys where key >= bytes(need->>'key') and key < bound(need->>'end') offset ${DELETED_MAX});
    end case;
    if not met then
      return json_build_object('revision', head, 'unmet', i, 'compacted', oldest);
    end if;
  end loop;
  return null;
end $$;
`;

const rangesSql = (schema: string): string => `
-- Returns the first rows of a range at a revision, possibly with extra rows.
-- The client sorts them and applies the limit. If "next" is set, the range was cut before that key.
create or replace function ${schema}.scan(step jsonb, pinned bigint, head bigint)
returns json language plpgsql stable as $$
declare
  low bytea := bytes(step->>'key');
  high bytea := bound(step->>'end');
  most bigint := step->>'limit';
  with_value boolean := step->'values';
  kept json[];
  changed json[] := '{}';
  total bigint;
  next bytea;
begin
  if (step->'paged')::boolean then
    next := (select key from (
      select key, sum(${ROW_BYTES} + length(key) + length(value)) over earlier as bytes_before,
        sum(length(value)) over earlier as values_before
      from keys where key >= low and key < high and modified <= pinned
      window earlier as (order by key rows between unbounded preceding and 1 preceding) order by key limit most
    ) sized where bytes_before >= ${PAGE_BYTES} or values_before >= (step->>'pageBytes')::numeric limit 1);
    high := coalesce(next, high);
  end if;
  case step->>'order'
    when 'key' then kept := array(select shown(k, with_value) from keys k
      where key >= low and key < high and modified <= pinned order by key limit most);
    when 'reverse' then kept := array(select shown(k, with_value) from keys k
      where key >= low and key < high and modified <= pinned order by key desc limit most);
    when 'age' then kept := array(select shown(k, with_value) from (select k from keys k
      where key >= low and key < high and modified <= pinned order by created, key limit most) oldest);
  end case;
  total := cardinality(kept);
  if total = most and (step->'count')::boolean then
    total := (select count(*) from keys where key >= low and key < high and modified <= pinned);
  end if;
  if pinned < head then
    changed := array(select shown(before, with_value) from history
      where revision > pinned and key >= low and key < high and (before).modified <= pinned);
  end if;
  return json_build_object('rows', kept || changed, 'count', total + cardinality(changed), 'next', encode(next, 'escape'));
end $$;

-- Returns the changes to a range after a revision. If the step has keys, only theirs.
create or replace function ${schema}.changes(step jsonb, head bigint) returns json language plpgsql stable as $$
declare
  low bytea := bytes(step->>'key');
  high bytea := bound(step->>'end');
  since bigint := step->>'after';
  wanted bytea[] := array(select bytes(jsonb_array_elements_text(step->'keys')));
  upto bigint := coalesce((select revision from (
      select revision, count(*) over earlier as changes,
        sum(coalesce(length((after).value), 0) + coalesce(length((before).value), 0)) over earlier as bytes
      from history where revision > since and key >= low and key < high
        and (wanted = '{}' or key = any (wanted))
      window earlier as (order by revision rows unbounded preceding)
    ) sized where changes > ${CHANGES_AT_ONCE} or bytes >= ${PAGE_BYTES} limit 1), head);
begin
  return json_build_object('upTo', upto, 'changes', array(
    select json_build_array(revision, encode(key, 'escape'), shown(after),
      case when (step->'before')::boolean then shown(before) end)
    from history where revision > since and revision <= upto and key >= low and key < high
      and (wanted = '{}' or key = any (wanted))
    order by revision, ordinal));
end $$;
`;

const answerSql = (schema: string): string => `
-- Executes a read-only step.
create or replace function ${schema}.answer(step jsonb, head bigint, now_ms bigint)
returns json language plpgsql stable as $$
declare
  pinned bigint := coalesce((step->>'at')::bigint, head);
  wanted bytea[];
begin
  case step->>'do'
    when 'get' then
      wanted := array(select bytes(jsonb_array_elements_text(step->'keys')));
      return to_json(array(
        select shown(k) from keys k where key = any (wanted) and modified <= pinned
        union all
        select shown(before) from history
        where pinned < head and revision > pinned and key = any (wanted) and (before).modified <= pinned));
    when 'scan' then return scan(step, pinned, head);
    when 'changes' then return changes(step, head);
    when 'guard' then return (select to_json(token || ' ' || holder) from guards where key = step->>'name');
    when 'staged' then return to_json(last_staged(step));
    when 'refusals' then return refusals(step->>'object');
    when 'peek' then return to_json(peek(step->>'object', step->>'keys'));
    when 'leases' then return to_json(array(select id::text from leases));
    when 'lease' then
      return (select json_build_object('ttlMs', greatest(0, expires - now_ms), 'grantedTtlMs', ttl, 'keys', array(
          select encode(key, 'escape') from keys where (step->'keys')::boolean and lease = id and lease <> 0))
        from leases where id = (step->>'id')::bigint);
    when 'hash' then
      return (select json_build_object('compactRevision', (select compacted from meta),
          'hash', sum(hashtext(shown(k)::text)) & 4294967295)
        from (select k from keys k where modified <= pinned
          union all select before from history where revision > pinned and (before).modified <= pinned) state);
    when 'status' then
      return (select json_strip_nulls(json_build_object('compactRevision', compacted, 'tokenBase', token_base, 'time', now_ms,
          'version', 'PostgreSQL ' || current_setting('server_version'),
          'executor', (select name from executor where renewed > now_ms - ${TERM_MS} * slowness),
          'leases', (select count(*) from leases),
          'bytes', pg_table_size('keys') + pg_table_size('history'),
          'keys', (select case when count(*) < ${COUNTED_MAX} then count(*)
              else greatest(count(*), (select reltuples::bigint from pg_class where oid = 'keys'::regclass)) end
            from (select from keys where key > '' limit ${COUNTED_MAX}) counted)))
        from meta);
  end case;
end $$;
`;

const entrySql = (schema: string): string => `
-- Executes read-only commands. Lock the keys table in an earlier statement (see rewrite_keys).
-- Once the reply is large, the remaining commands are skipped and get null.
create or replace function ${schema}.read(commands jsonb) returns text language plpgsql stable
${settingsSql(schema)} as $$
declare
  head bigint; now_ms bigint; expiry bigint;
  command jsonb; step jsonb; held jsonb;
  result json; answers json[]; results json[] := '{}'; size bigint := 0;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  select present.* into head, now_ms, expiry from present, meta where is_serving(move_phase);
  if not found then perform require_serving(); end if;
  for c in 0 .. jsonb_array_length(commands) - 1 loop
    if size >= ${PAGE_BYTES} then
      results := results || null::json;
      continue;
    end if;
    command := commands->c;
    held := case when command->'conditions' = '[]' then '{}' else decide(command->'conditions') end;
    result := case when command->'needs' <> '[]' then refusal(command->'needs', held, head) end;
    if result is null then
      answers := '{}';
      for s in 0 .. jsonb_array_length(command->'steps') - 1 loop
        step := command->'steps'->s;
        answers := answers || case when held @> (step->'when') then answer(step, head, now_ms) end;
      end loop;
      ${RESULT_SQL}
    end if;
    results := results || result;
    size := size + octet_length(result::text);
  end loop;
  return json_build_object('revision', head, 'time', now_ms, 'nextExpiry', expiry, 'results', results);
end $$;
`;
