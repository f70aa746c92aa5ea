/**
 * The SQL side of `contract/move.ts`. `commands/moves.ts` decides each change of phase, and the function
 * `move` stores it if the phase is still the one that was read.
 *
 * Invariants:
 * - I1 The phase changes only under the commit lock, and every commit checks it under that lock.
 * - I2 A user's transaction holds the move lock, shared, from its first call until it ends. So once
 *   a store has stopped serving, no transaction can commit a row to `staged`, `once` or `guards`.
 */
import { MOVE_PAGE_BYTES, MOVE_PAGE_KEYS } from "../../contract/move.ts";
import { FLUSH_SQL } from "./commit-sql.ts";
import { settingsSql, valueSql } from "./read-sql.ts";
import { moveLockKeySql } from "./transactions/sql.ts";

/** The SQLSTATE of a store that is not serving. */
export const NOT_SERVING = "QR003";
/** Matches the message of that error, and captures the phase, the id and the other store. */
export const NOT_SERVING_MESSAGE: RegExp =
  /the store is (\w+) \(move ([\w-]+), other store "(.*)"\)/;
const DISCARDED_ROWS_MAX = 10_000;

export function moveSql(schema: string): string {
  return [gateSql, showSql, loadSql, entrySql].map((part) => part(schema)).join("");
}

const gateSql = (schema: string): string => `
create or replace function ${schema}.is_serving(phase text) returns boolean language sql immutable as $$
  select phase in ('none', 'reopened', 'opened', 'discarded')
$$;

create or replace function ${schema}.require_serving() returns void language plpgsql stable as $$
declare
  refusal text := (select format('the store is %s (move %s, other store "%s")', move_phase, move_id, move_other)
    from ${schema}.meta where not ${schema}.is_serving(move_phase));
begin
  if refusal is not null then raise using message = refusal, errcode = '${NOT_SERVING}'; end if;
end $$;

-- Keeps the store serving until the user's transaction ends.
create or replace function ${schema}.hold_serving() returns void language plpgsql as $$
begin
  perform pg_advisory_xact_lock_shared(${moveLockKeySql(schema)});
  -- The snapshot may be older than a change of phase. The row lock then fails to serialize.
  if current_setting('transaction_isolation') in ('repeatable read', 'serializable') then
    perform from ${schema}.meta for key share;
  end if;
  perform ${schema}.require_serving();
end $$;
`;

const showSql = (schema: string): string => `
-- Returns the phase. If asked, also returns the status, or the page after a key.
create or replace function ${schema}.show_move(request jsonb) returns text language plpgsql stable
${settingsSql(schema)} as $$
declare
  head bigint; now_ms bigint; k ${schema}.keys;
  kept json[] := '{}'; ids bigint[] := '{}'; size bigint := 0;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  select revision, at into head, now_ms from present;
  if request ? 'after' then
    for k in select * from keys where key > bytes(request->>'after') order by key limit ${MOVE_PAGE_KEYS} loop
      kept := kept || shown(k);
      if k.lease <> 0 then ids := ids || k.lease; end if;
      size := size + length(k.key) + length(k.value);
      exit when size >= ${MOVE_PAGE_BYTES};
    end loop;
  end if;
  return (select json_build_object('phase', move_phase, 'id', move_id, 'other', move_other,
    'revision', head, 'tokenBase', token_base, 'rows', kept,
    'leases', array(select json_build_array(l.id::text, ttl) from leases l where l.id = any (ids)),
    'status', case when request ? 'status' then answer('{"do": "status"}', head, now_ms) end) from meta);
end $$;
`;

const loadSql = (schema: string): string => `
create or replace function ${schema}.has_data() returns boolean language plpgsql stable as $$
begin
  return exists (select from keys where key > '') or exists (select from staged) or exists (select from guards)
    or exists (select from once where expires > now_ms());
end $$;

-- Continues at a revision above the source's. See firstRevision in the contract.
create or replace function ${schema}.begin_load(source bigint, base bigint) returns void language plpgsql as $$
declare
  head bigint; now_ms bigint;
begin
  select revision, at into head, now_ms from present;
  head := greatest(source, head, (select token_base from meta) + head - base) + 1;
  insert into history values (head, 0, now_ms, '');
  perform compact(head);
  update meta set token_base = base;
end $$;

-- Deletes some of what was loaded. Returns true if nothing is left.
create or replace function ${schema}.discard_page() returns boolean language plpgsql as $$
begin
  delete from keys where key = any (array(select key from keys where key > '' order by key limit ${DISCARDED_ROWS_MAX}));
  if found then return false; end if;
  delete from once where key = any (array(select key from once limit ${DISCARDED_ROWS_MAX}));
  if found then return false; end if;
  delete from leases; delete from staged; delete from guards;
  return true;
end $$;
`;

const entrySql = (schema: string): string => `
-- Performs a step, unless the phase has changed. The transaction must be "read committed".
create or replace function ${schema}.move(request jsonb) returns text language plpgsql
${settingsSql(schema)} as $$
declare
  phase text := request#>>'{to,phase}';
  begun record;
begin
  if request->>'do' in ('close', 'begin') then perform pg_advisory_xact_lock(${moveLockKeySql(schema)}); end if;
  perform take_lock();
  ${FLUSH_SQL}
  perform from meta where move_phase = request#>>'{from,phase}' and move_id = request#>>'{from,id}';
  if not found then return '"outdated"'; end if;
  if is_serving(request#>>'{from,phase}') then
    select * into begun from begin_commit(0);
    if begun.head > begun.since then perform announce(begun.since, begun.head); end if;
  end if;
  case request->>'do'
    when 'begin' then
      if has_data() then return '"has data"'; end if;
      perform begin_load((request->'revision')::bigint, (request->'tokenBase')::bigint);
    when 'load' then
      insert into leases select (l->>0)::bigint, (l->1)::bigint, 0 from jsonb_array_elements(request->'leases') l
        on conflict do nothing;
      insert into keys select bytes(r->>0), ${valueSql("r->>1")}, (r->2)::bigint, (r->3)::bigint, (r->4)::bigint, (r->>5)::bigint
        from jsonb_array_elements(request->'rows') r on conflict do nothing;
    when 'discard' then
      if discard_page() then phase := 'discarded'; end if;
    when 'open', 'reopen' then
      if request ? 'keys' then
        if (select count(*) from keys where key > '') + (select count(*) from guards) + (select count(*) from once)
          + (select count(*) from staged) < (request->'keys')::bigint then return '"lacks keys"'; end if;
      end if;
      -- Nobody could renew a lease during the move.
      update leases set expires = (select at from present) + 1 + ttl;
    else null;
  end case;
  update meta set move_phase = phase, move_id = request#>>'{to,id}', move_other = request#>>'{to,other}'
    where move_phase <> phase;
  return show_move('{}');
end $$;
`;
