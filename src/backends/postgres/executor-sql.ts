/**
 * The SQL side of `executor/port.ts`. `executor-link.ts` builds its arguments. No statement here
 * knows a primitive.
 *
 * Invariants:
 * - I1 The primary key of `replies` admits one outcome for each message: its answer, or the mark
 *   that it was withdrawn. That table is logged, so the outcome survives a crash.
 * - I2 A post is stored at most once, and only one transaction can delete its row. If a round deletes
 *   the row, the post has run. If its caller deletes the row, the post never runs.
 * - I3 A post is never stored after the executor has resigned and notified the waiting callers.
 * - I4 Scans of `posts` start at the present time, so dead rows of the past cost nothing.
 */
import { FOLLOWED_BYTES_MAX, RETENTION_MS } from "../commands/dialect.ts";
import { NOTICE_BYTES_MAX } from "../commands/notices.ts";
import { TERM_MS } from "../executor/port.ts";
import { AWAITS_STANDBY, CONFIRM_REPLY_SQL, FLUSH_SQL } from "./commit-sql.ts";
import { requireLayoutSql } from "./layout.ts";
import { PAGE_BYTES, ROW_BYTES, settingsSql, valueSql } from "./read-sql.ts";

/** A snapshot lists no changes if there are more than these. The client then reads its keys again. */
const CHANGES_MAX = 512;
const CHANGES_BYTES_MAX = 256 << 10;
/** The executor's requests renew its term at most this often. */
const RENEW_MS = 20;
const CHANNEL = "quorate caller ";

/**
 * Returns a client's channel. Its notifications carry values, so its name is known only to that
 * client and to roles that can read the schema.
 */
export function channelOf(caller: string): string {
  return CHANNEL + caller;
}

/** Returns this module's tables. */
export function executorTablesSql(schema: string): string {
  return `
-- Procedure calls that wait for the executor. Each client has at most one live row.
create unlogged table ${schema}.posts (
  until bigint,
  caller bigint,
  sequence bigint,
  calls text not null,
  primary key (until, caller, sequence)
);

-- The client that commits the posts. This table has at most one row.
create unlogged table ${schema}.executor (
  one boolean primary key default true check (one),
  holder bigint not null,
  name text not null,
  renewed bigint not null,
  lag_ms bigint not null,
  slowness bigint not null
);
`;
}

export function executorSql(schema: string): string {
  return [termSql, pagesSql, syncSql, conditionsSql, writesSql, roundSql, postsSql]
    .map((part) => part(schema))
    .join("");
}

const postsLock = (schema: string): string => `hashtextextended('quorate posts ${schema}', 0)`;
const REFUSE_STANDBY = `if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;`;

const termSql = (schema: string): string => `
create or replace function ${schema}.now_ms() returns bigint language plpgsql as $$
begin
  return (select wall + lead from clock);
end $$;

create or replace function ${schema}.term(now_ms bigint) returns json language plpgsql stable as $$
begin
  return (select json_build_object('holder', holder::text, 'silentMs', now_ms - renewed, 'lagMs', lag_ms, 'slowness', slowness)
    from executor where one and abs(now_ms - renewed) <= ${TERM_MS} * slowness);
end $$;

-- Starts or renews the sender's term, if the request has a claim.
create or replace function ${schema}.claim(request jsonb) returns void language plpgsql as $$
declare
  sender bigint := request->>'caller';
  now_ms bigint; old ${schema}.executor;
begin
  if not request ? 'claim' then return; end if;
  now_ms := now_ms();
  select * into old from executor where one;
  if old.holder = sender and abs(now_ms - old.renewed) < ${RENEW_MS} then return; end if;
  if old.holder is distinct from sender then perform evict_stuck(); end if;
  insert into executor values (true, sender, request#>>'{claim,name}', now_ms, (request#>>'{claim,lagMs}')::bigint,
    (request#>>'{claim,slowness}')::bigint)
  on conflict (one) do update set holder = sender, name = excluded.name, renewed = now_ms, lag_ms = excluded.lag_ms,
    slowness = excluded.slowness
    where abs(now_ms - executor.renewed) > ${TERM_MS} * executor.slowness or (executor.holder = (request#>>'{claim,replaces}')::bigint
      and greatest(0, now_ms - executor.renewed) >= (request#>>'{claim,ifSilentMs}')::bigint);
  if found and old.holder is distinct from sender then
    delete from posts where ctid = any (array(select ctid from posts where until < now_ms for update skip locked));
  end if;
end $$;

create or replace function ${schema}.resign(sender bigint) returns void language plpgsql
${settingsSql(schema)} as $$
begin
  perform pg_advisory_xact_lock(${postsLock(schema)});
  delete from executor where one and holder = sender;
  if found then
    perform pg_notify('${CHANNEL}' || caller, 'answer ' || sequence) from posts where until >= (select now_ms());
  end if;
end $$;
`;

const pagesSql = (schema: string): string => `
-- Returns the changes after "since", or null if they are too many or compacted. A change whose value
-- does not fit into "room" has the form [key, null].
create or replace function ${schema}.changes_since(since bigint, head bigint, room integer) returns json
language plpgsql stable as $$
declare
  change record; changes json[] := '{}'; size integer; total bigint := 0; sent bigint := 0;
begin
  if since = head then return '[]'; end if;
  if head - since not between 0 and ${CHANGES_MAX} or since + 1 < (select compacted from meta) or exists (
    select from history where revision > since offset ${CHANGES_MAX}) then return null; end if;
  for change in select key, after from history where revision > since and key <> '' order by revision, ordinal loop
    size := coalesce(length((change.after).value), 0);
    total := total + size;
    if total > ${CHANGES_BYTES_MAX} then return null; end if;
    if sent + size > room then
      changes := changes || json_build_array(encode(change.key, 'escape'), null);
    else
      sent := sent + size;
      changes := changes || coalesce(shown(change.after), json_build_array(encode(change.key, 'escape')));
    end if;
  end loop;
  return to_json(changes);
end $$;

-- Runs scans of the form [from, to, limit, reverse, readsAhead] until the result is large. Each page says
-- whether its scan has reached the end. Then come the rows, and the large key that has stopped it.
create or replace function ${schema}.pages(scans jsonb) returns json language plpgsql stable as $$
declare
  low bytea; high bytea; most bigint; scanning refcursor; k ${schema}.keys;
  kept json[]; large bytea; pages json[] := '{}'; size bigint := 0;
begin
  for i in 0 .. jsonb_array_length(scans) - 1 loop
    exit when size >= ${PAGE_BYTES};
    low := bytes(scans->i->>0); high := bytes(scans->i->>1); most := scans->i->>2;
    if (scans->i->3)::boolean then
      open scanning for select * from keys where key >= low and key < high and key <> '' order by key desc limit most;
    else
      open scanning for select * from keys where key >= low and key < high and key <> '' order by key limit most;
    end if;
    kept := '{}'; large := null;
    loop
      fetch scanning into k;
      exit when not found;
      if length(k.value) > ${FOLLOWED_BYTES_MAX} and (scans->i->>4 = 'all' or scans->i->>4 = 'next' and k.key <> low) then
        large := k.key;
        exit;
      end if;
      kept := kept || shown(k);
      size := size + ${ROW_BYTES} + length(k.key) + length(k.value);
      exit when size >= ${PAGE_BYTES} or cardinality(kept) = most;
    end loop;
    pages := pages || json_build_array(not found, kept, encode(large, 'escape'));
    close scanning;
  end loop;
  return to_json(pages);
end $$;
`;

const syncSql = (schema: string): string => `
-- Returns what the sender's mirror lacks, from one snapshot.
create or replace function ${schema}.snapshot(request jsonb, out head bigint, out now_ms bigint, out expiry bigint,
  out changes json, out pages json) language plpgsql stable as $$
begin
  perform require_serving();
  select * into head, now_ms, expiry from present;
  changes := changes_since((request->'since')::bigint, head,
    case when request ? 'claim' then ${CHANGES_BYTES_MAX} else ${FOLLOWED_BYTES_MAX} end);
  pages := pages(case when changes is null then (request->'scans') || (request->'rescans') else request->'scans' end);
end $$;

-- Returns the posts that wait for the sender, the most urgent first.
create or replace function ${schema}.posts_for(sender text, term json, now_ms bigint) returns json
language plpgsql stable as $$
declare
  post ${schema}.posts; kept json[] := '{}'; size bigint := 0;
begin
  if term->>'holder' is distinct from sender then return '[]'; end if;
  for post in select * from posts p where until >= now_ms
    and not exists (select from replies r where r.caller = p.caller and r.sequence = p.sequence) order by until
  loop
    kept := kept || json_build_array(post.caller::text, post.sequence, post.until, post.calls);
    size := size + octet_length(post.calls);
    exit when size >= ${PAGE_BYTES};
  end loop;
  return to_json(kept);
end $$;

create or replace function ${schema}.sync(request jsonb) returns text language plpgsql
${settingsSql(schema)} as $$
declare
  has_waited boolean := false; seen record; term json;
begin
  ${REFUSE_STANDBY}
  -- A claim locks the term's row, which a client must not keep between two queries.
  if (request->'takesLock')::boolean then has_waited := keep_turn(); else perform claim(request); end if;
  -- The lock must precede the snapshot (see rewrite_keys).
  lock table keys in access share mode;
  select * into seen from snapshot(request);
  term := term(seen.now_ms);
  return json_build_object('revision', seen.head, 'time', seen.now_ms, 'nextExpiry', seen.expiry,
    'base', seen.head, 'changes', seen.changes, 'pages', seen.pages, 'term', term,
    'posts', posts_for(request->>'caller', term, seen.now_ms), 'hasWaited', has_waited,
    'tokenBase', (select token_base from meta));
end $$;
`;

const conditionsSql = (schema: string): string => `
-- Checks an expectation: keys as [key, mod revision], and ranges as [from, to, number of keys].
create or replace function ${schema}.holds(expected jsonb) returns boolean language plpgsql stable as $$
begin
  return not exists (select from jsonb_array_elements(expected->'keys') e
      where (select modified from keys where key = bytes(e->>0)) is distinct from (e->1)::bigint)
    and not exists (select from jsonb_array_elements(expected->'ranges') e
      where (e->2)::bigint <> (select count(*) from (
        select from keys where key >= bytes(e->>0) and key < bytes(e->>1) and key <> '' limit (e->2)::bigint + 1) counted));
end $$;

-- Returns the positions of the leases and staged rows that do not exist, or null if all do.
create or replace function ${schema}.missing(request jsonb) returns json language plpgsql stable as $$
declare
  no_lease bigint[] := array(select n - 1 from jsonb_array_elements_text(request->'leases') with ordinality given (wanted, n)
    where not exists (select from leases where id = wanted::bigint));
  no_row bigint[] := array(select n - 1 from jsonb_array_elements_text(request->'staged') with ordinality given (wanted, n)
    where not exists (select from staged where id = wanted::bigint));
begin
  return case when cardinality(no_lease) + cardinality(no_row) > 0 then json_build_array(no_lease, no_row) end;
end $$;

-- Locks the posts of the given answers. Returns true if all of them still wait.
create or replace function ${schema}.lock_posts(answers jsonb, now_ms bigint) returns boolean language plpgsql as $$
begin
  return jsonb_array_length(answers) = (select count(*) from (
    select from jsonb_array_elements(answers) a
    join posts p on (p.until, p.caller, p.sequence) = ((a->2)::bigint, (a->>0)::bigint, (a->1)::bigint)
    where p.until >= now_ms and not exists (select from replies r where r.caller = p.caller and r.sequence = p.sequence)
    for update of p) locked);
end $$;
`;

const writesSql = (schema: string): string => `
-- Stores writes of the form [ordinal, key, previous, is last, value, created, version, lease].
-- "ordinal" counts the revisions after "head". "previous" says where the key's previous state is:
-- at that position of the list, in the table (-1), or nowhere (0). A deletion has no value.
-- A negative "created" is an ordinal.
create or replace function ${schema}.write_round(writes jsonb, head bigint, now_ms bigint) returns void
language plpgsql as $$
declare
  written ${schema}.keys[] := array(
    select case when w->>4 is not null then row(bytes(w->>1), ${valueSql("w->>4")},
      case when (w->5)::bigint < 0 then head - (w->5)::bigint else (w->5)::bigint end,
      head + (w->0)::bigint, (w->6)::bigint, (w->>7)::bigint)::keys end
    from jsonb_array_elements(writes) w);
begin
  with changed as materialized (
    select n, head + (w->0)::bigint as revision, bytes(w->>1) as key, (w->2)::integer as previous,
      (w->3)::boolean as is_last, w->4 is not null as is_put
    from jsonb_array_elements(writes) with ordinality given (w, n)
  ), deleted as (
    delete from keys where key = any (array(select key from changed where is_last and not is_put))
  ), added as (
    -- "on conflict" would cost each new key a lookup and a WAL record.
    insert into keys select (written[n]).* from changed where is_last and previous = 0
  ), stored as (
    insert into keys select (written[n]).* from changed where is_last and is_put and previous <> 0
    on conflict (key) do update set value = excluded.value, created = excluded.created,
      modified = excluded.modified, version = excluded.version, lease = excluded.lease
  )
  insert into history select revision, n, now_ms, key,
    case when previous > 0 then written[previous] when previous < 0 then (select k from keys k where k.key = changed.key) end,
    written[n]
  from changed;
end $$;

-- Stores answers of the form [caller, sequence, until, answer], and sends them to their callers.
-- PostgreSQL also notifies of a commit whose wait for the standby was interrupted. So with a synchronous
-- standby, the notification has no answer, and the caller inquires.
create or replace function ${schema}.answer_posts(answers jsonb, now_ms bigint) returns void language plpgsql as $$
begin
  delete from posts p using jsonb_array_elements(answers) a
    where (p.until, p.caller, p.sequence) = ((a->2)::bigint, (a->>0)::bigint, (a->1)::bigint);
  insert into replies select (a->>0)::bigint, (a->1)::bigint, now_ms, (a->3)::json from jsonb_array_elements(answers) a;
  perform pg_notify('${CHANNEL}' || (a->>0), 'answer ' || (a->>1)
    || case when octet_length(a->>3) <= ${NOTICE_BYTES_MAX} and not ${AWAITS_STANDBY} then ' ' || (a->>3) else '' end)
  from jsonb_array_elements(answers) a;
end $$;
`;

const roundSql = (schema: string): string => `
-- Commits a round if its conditions hold. The transaction must be "read committed".
create or replace function ${schema}.commit_round(request jsonb) returns text language plpgsql
${settingsSql(schema)} as $$
declare
  answers jsonb := request->'answers';
  begun record; seen record; head bigint; now_ms bigint;
  base bigint; is_valid boolean; missing json; notice json; term json;
begin
  ${requireLayoutSql("request")}
  select * into begun from begin_commit((request->'earliest')::bigint);
  head := begun.head; now_ms := begun.now_ms;
  if head > begun.since then perform announce(begun.since, head); end if;
  perform claim(request);
  select * into seen from snapshot(request);
  -- A move changes the token base, and a new server skips revisions.
  select token_base, skips = request->'skips' into base, is_valid from meta;
  is_valid := is_valid and now_ms <= (request->'until')::bigint and base = (request->'tokenBase')::bigint;
  if is_valid and head <> (request->'since')::bigint then
    is_valid := request ? 'reads' and head > (request->'since')::bigint and holds(request->'reads');
  end if;
  if is_valid and request ? 'guesses' then is_valid := holds(request->'guesses'); end if;
  if is_valid and answers <> '[]' then is_valid := lock_posts(answers, now_ms); end if;
  if is_valid and (request->'leases' <> '[]' or request->'staged' <> '[]') then
    missing := missing(request);
    is_valid := missing is null;
  end if;
  if is_valid and request ? 'sequence' then
    insert into replies values ((request->>'caller')::bigint, (request->'sequence')::bigint, now_ms, to_json(head::text))
      on conflict do nothing;
    is_valid := found;
  end if;
  if is_valid then
    if answers <> '[]' then perform answer_posts(answers, now_ms); end if;
    if request->'staged' <> '[]' then
      delete from staged where id = any (array(select jsonb_array_elements_text(request->'staged')::bigint));
    end if;
    if request->'writes' <> '[]' then
      perform write_round(request->'writes', head, now_ms);
      head := head + (request->'writes'->-1->0)::bigint;
      notice := json_build_array(begun.head + 1, head, request->'summary'->0, request->'summary'->1);
      perform pg_notify('quorate ' || id, notice::text) from meta;
    end if;
  end if;
  if (request->'tidy')::boolean then perform tidy(now_ms); end if;
  term := term(now_ms);
  return json_build_object('revision', head, 'time', now_ms, 'nextExpiry', begun.expiry, 'notice', notice,
    'base', begun.head, 'changes', seen.changes, 'pages', seen.pages, 'term', term,
    'posts', posts_for(request->>'caller', term, now_ms), 'hasWaited', begun.has_waited,
    'tokenBase', base, 'isCommitted', is_valid, 'missing', missing);
end $$;
`;

const postsSql = (schema: string): string => `
-- Stores a post, and returns the term. The executor is notified only if no other post waits,
-- because a transaction that notifies queues behind the flush of every other one that does.
-- "now_ms" is the sender's estimate. That saves a query, and a wrong time can only delay the post.
create or replace function ${schema}.post_calls(sender bigint, number bigint, expires bigint, now_ms bigint, body text)
returns text
language plpgsql set search_path = ${schema}, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off as $$
declare
  term json;
begin
  ${REFUSE_STANDBY}
  perform pg_advisory_xact_lock_shared(${postsLock(schema)});
  term := term(now_ms);
  if term is null then return null; end if;
  if not exists (select from posts where until >= now_ms) then
    perform pg_notify('${CHANNEL}' || (term->>'holder'), 'post'
      || case when octet_length(body) <= ${NOTICE_BYTES_MAX} then concat_ws(' ', '', sender, number, expires, body) else '' end);
  end if;
  insert into posts values (expires, sender, number, body);
  return term;
end $$;

create or replace function ${schema}.inquire(sender bigint, number bigint, expires bigint) returns text
language plpgsql ${settingsSql(schema)} as $$
declare
  answer json; is_waiting boolean;
begin
  ${REFUSE_STANDBY}
  -- One statement has one snapshot. A round may be replacing the post with its answer.
  select (select results from replies where caller = sender and sequence = number),
    exists (select from posts where (until, caller, sequence) = (expires, sender, number)) into answer, is_waiting;
  if answer is not null and ${AWAITS_STANDBY} then
    ${FLUSH_SQL}
    ${CONFIRM_REPLY_SQL}
  end if;
  return json_build_object('answer', answer, 'isWaiting', is_waiting, 'term', term(now_ms()));
end $$;

-- Returns the answer to a message as JSON. If there is none, makes sure that there never will be.
create or replace function ${schema}.withdraw(sender bigint, number bigint, expires bigint) returns text
language plpgsql ${settingsSql(schema)} as $$
declare
  now_ms bigint := now_ms();
begin
  ${REFUSE_STANDBY}
  -- A stuck round may have locked the row.
  perform from posts where (until, caller, sequence) = (expires, sender, number) for update skip locked;
  if not found then perform evict_stuck(); end if;
  delete from posts where (until, caller, sequence) = (expires, sender, number);
  if found then return 'null'; end if;
  ${FLUSH_SQL}
  if not exists (select from replies where caller = sender and sequence = number) then
    -- The message may still be on its way, so the mark must survive a crash.
    insert into replies values (sender, number, now_ms, 'null') on conflict do nothing;
    if found and now_ms > expires + ${RETENTION_MS / 2} then raise 'the commit is too old to know its outcome'; end if;
  end if;
  ${CONFIRM_REPLY_SQL}
  return (select results from replies where caller = sender and sequence = number);
end $$;
`;
