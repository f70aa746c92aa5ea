--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: quorate; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA quorate;


--
-- Name: add_job(text, jsonb, text, boolean, interval, timestamp with time zone, integer, text, text, double precision, text[]); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.add_job(queue text, payload jsonb DEFAULT NULL::jsonb, id text DEFAULT NULL::text, replace boolean DEFAULT NULL::boolean, delay interval DEFAULT NULL::interval, at timestamp with time zone DEFAULT NULL::timestamp with time zone, priority integer DEFAULT NULL::integer, key text DEFAULT NULL::text, tenant text DEFAULT NULL::text, weight double precision DEFAULT NULL::double precision, namespace text[] DEFAULT NULL::text[]) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET extra_float_digits TO '1'
    AS $_$
declare
  -- Variables would inherit the collation of an argument, and some collations allow no search.
  store text collate "default" := (select m.id || current_database() from meta m);
  space text collate "default" := array_to_string(array(select 'ns/' || replace(replace(part collate "C", '%', '%25'), '/', '%2F') || '/' from unnest(namespace) part), '');
  prefix text := 'q/' || replace(replace(queue collate "C", '%', '%25'), '/', '%2F') || '/';
  owner text collate "default" := escaped(space || 'queue ' || queue, '%');
  delay_ms float8 := extract(epoch from delay) * 1000;
  parts bigint; inexact text; reply text collate "default"; policy json; job json; step json;
begin
  if store is null then raise invalid_parameter_value using
    message = format('queue %s: the tables of the schema quorate are empty. Run quorate postgres init.', left(queue, 100), inexact); end if;
  if (queue = '' or '' = any (coalesce(namespace, '{}'))) is not false then raise invalid_parameter_value using
    message = format('queue %s: its name or namespace is empty or null. Give non-empty text.', left(queue, 100), inexact); end if;
  if length(owner) > 1500 then raise invalid_parameter_value using
    message = format('queue %s: its name and namespace are too long. Give at most 1500 bytes, percent-encoded.', left(queue, 100), inexact); end if;
  if length(convert_to(id, 'UTF8')) not between 1 and 512 then raise invalid_parameter_value using
    message = format('queue %s: id is empty or too long. Give 1 to 512 bytes.', left(queue, 100), inexact); end if;
  if length(convert_to(replace(replace(key collate "C", '%', '%25'), '/', '%2F'), 'UTF8')) not between 1 and 512 then raise invalid_parameter_value using
    message = format('queue %s: key is empty or too long. Give 1 to 512 bytes.', left(queue, 100), inexact); end if;
  if length(convert_to(replace(replace(tenant collate "C", '%', '%25'), '/', '%2F'), 'UTF8')) not between 1 and 512 then raise invalid_parameter_value using
    message = format('queue %s: tenant is empty or too long. Give 1 to 512 bytes.', left(queue, 100), inexact); end if;
  if ascii(id) = ascii('#') then raise invalid_parameter_value using
    message = format('queue %s: id begins with #, as job numbers do. Give another id.', left(queue, 100), inexact); end if;
  if replace and id is null then raise invalid_parameter_value using
    message = format('queue %s: replace needs an id. Give the id of the job to be replaced.', left(queue, 100), inexact); end if;
  if priority not between -500 and 500 then raise invalid_parameter_value using
    message = format('queue %s: priority is out of range. Give -500 to 500.', left(queue, 100), inexact); end if;
  if weight not between 0.1 and 10000 then raise invalid_parameter_value using
    message = format('queue %s: weight is out of range. Give 0.1 to 10,000.', left(queue, 100), inexact); end if;
  if weight is not null and tenant is null then raise invalid_parameter_value using
    message = format('queue %s: weight needs a tenant. Pass tenant too.', left(queue, 100), inexact); end if;
  if at is not null and delay is not null then raise invalid_parameter_value using
    message = format('queue %s: at and delay are both set. Give one of them.', left(queue, 100), inexact); end if;
  if delay_ms not between 0 and 3155760000000 then raise invalid_parameter_value using
    message = format('queue %s: delay is out of range. Give 0 to 100 years.', left(queue, 100), inexact); end if;
  if not isfinite(at) or at >= '5000-01-01Z' then raise invalid_parameter_value using
    message = format('queue %s: at is out of range. Give a finite time before the year 5000.', left(queue, 100), inexact); end if;
  if length(convert_to(payload::text, 'UTF8')) > 1572864 then raise invalid_parameter_value using
    message = format('queue %s: the payload is longer than 1572864 bytes. Store the data elsewhere.', left(queue, 100), inexact); end if;
  if jsonb_path_exists(payload, 'strict $.**{200}') then raise invalid_parameter_value using
    message = format('queue %s: the payload has over 200 levels. Pass such data as one string.', left(queue, 100), inexact); end if;
  select count(*), min(left(part::text, 40)) filter (where case when jsonb_typeof(part) <> 'number' or part = '0' then false
    when abs(part::numeric) not between 1e-307 and 1e308 then true else part::float8::text::numeric <> part::numeric end)
  into parts, inexact from jsonb_path_query(payload, 'strict $.**') part;
  if parts > 100000 then raise invalid_parameter_value using
    message = format('queue %s: the payload has over 100000 values. Pass such data as one string.', left(queue, 100), inexact); end if;
  if inexact is not null then raise invalid_parameter_value using
    message = format('queue %s: the payload has the number %s, which JavaScript would round. Cast it to text or float8.', left(queue, 100), inexact); end if;
  -- A current read would fail to serialize whenever a worker has come or gone.
  reply := values_of(json_build_array(encode(convert_to(space || prefix || 'P', 'UTF8'), 'escape'))::text, true, null);
  begin
    policy := convert_from(bytes(substr(reply, strpos(reply, ' '))::json->>0), 'UTF8')::json->'policy';
  exception when data_exception then null; -- The queue ignores an unreadable policy too.
  end;
  if key is null and policy->>'key' = 'true' then raise invalid_parameter_value using
    message = format('queue %s: its policy needs a key. Pass key => a text that is not null, or change the policy with set-policy.', left(queue, 100), inexact); end if;
  if tenant is null and policy->>'tenant' = 'true' then raise invalid_parameter_value using
    message = format('queue %s: its policy needs a tenant. Pass tenant => a text that is not null, or change the policy with set-policy.', left(queue, 100), inexact); end if;
  id := coalesce(id, gen_random_uuid()::text);
  select json_object_agg(name, value) into job from (values ('payload', payload::json), ('priority', to_json(priority)),
    ('id', ('"' || escaped(id, chr(92) || 'u00') || '"')::json), ('key', ('"' || escaped(replace(replace(key collate "C", '%', '%25'), '/', '%2F'), chr(92) || 'u00') || '"')::json),
    ('weight', to_json(weight)), ('tenant', ('"' || escaped(replace(replace(tenant collate "C", '%', '%25'), '/', '%2F'), chr(92) || 'u00') || '"')::json)) fields (name, value) where value is not null;
  select json_object_agg(name, value) into step from (values ('do', '"add"'), ('prefix', ('"' || escaped(prefix, chr(92) || 'u00') || '"')::json),
    ('job', job), ('replace', to_json(replace)), ('delayMs', to_json(coalesce(delay_ms, 0))),
    ('atMs', to_json(ceil(extract(epoch from at)::numeric * 1000)))) fields (name, value) where value is not null;
  perform stage(store, owner, 'assignment/queue/steps@5', json_build_object('procedure', 'assignment/queue/steps@5',
    'args', json_build_array(step), 'prefix', ('"' || escaped(space, chr(92) || 'u00') || '"')::json)::text, null, (replace is true)::text,
    case when tenant is not null then json_build_array(encode(convert_to('t' || replace(replace(tenant collate "C", '%', '%25'), '/', '%2F'), 'UTF8'), 'escape'), encode(convert_to('i' || id, 'UTF8'), 'escape'), encode(convert_to('k' || replace(replace(key collate "C", '%', '%25'), '/', '%2F'), 'UTF8'), 'escape'))::text end);
  return id;
end $_$;


--
-- Name: announce(bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.announce(since bigint, head bigint) RETURNS json
    LANGUAGE plpgsql
    AS $$
declare
  changed json[] := array(select json_build_array(revision - since, encode(key, 'escape'), (after).key is null)
    from history where revision > since and revision <= head order by revision, ordinal limit 101);
  notice json := json_build_array(since + 1, head, changed);
begin
  if cardinality(changed) > 100 or octet_length(notice::text) > 7900 then
    notice := json_build_array(since + 1, head);
  end if;
  -- Any role may listen and notify, but only roles that can read this schema know the channel.
  perform pg_notify('quorate ' || id, notice::text) from meta;
  return notice;
end $$;


--
-- Name: answer(jsonb, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.answer(step jsonb, head bigint, now_ms bigint) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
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
          'executor', (select name from executor where renewed > now_ms - 1000 * slowness),
          'leases', (select count(*) from leases),
          'bytes', pg_table_size('keys') + pg_table_size('history'),
          'keys', (select case when count(*) < 10000 then count(*)
              else greatest(count(*), (select reltuples::bigint from pg_class where oid = 'keys'::regclass)) end
            from (select from keys where key > '' limit 10000) counted)))
        from meta);
  end case;
end $$;


--
-- Name: answer_posts(jsonb, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.answer_posts(answers jsonb, now_ms bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  delete from posts p using jsonb_array_elements(answers) a
    where (p.until, p.caller, p.sequence) = ((a->2)::bigint, (a->>0)::bigint, (a->1)::bigint);
  insert into replies select (a->>0)::bigint, (a->1)::bigint, now_ms, (a->3)::json from jsonb_array_elements(answers) a;
  perform pg_notify('quorate caller ' || (a->>0), 'answer ' || (a->>1)
    || case when octet_length(a->>3) <= 7900 then ' ' || (a->>3) else '' end)
  from jsonb_array_elements(answers) a;
end $$;


--
-- Name: apply(jsonb, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.apply(command jsonb, now_ms bigint, INOUT head bigint, OUT result json) RETURNS record
    LANGUAGE plpgsql
    AS $$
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
  result := json_build_object('revision', head, 'held', held, 'answers', answers);
  if command ? 'bytesMax' and octet_length(result::text) > 5 * (command->'bytesMax')::numeric then
    result := json_build_object('revision', head, 'held', held, 'answers', '[]'::json, 'isTooLarge', true);
  end if;
end $$;


--
-- Name: begin_commit(bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.begin_commit(earliest bigint, OUT since bigint, OUT head bigint, OUT now_ms bigint, OUT expiry bigint, OUT has_waited boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  due bigint;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  has_waited := take_lock();
  if current_setting('synchronous_commit') = 'off' then perform set_config('synchronous_commit', 'on', true); end if;
  -- Each statement is costly, so one makes all three checks.
  select present.* into head, now_ms, expiry from present, meta where is_serving(move_phase)
    and greatest(earliest, at) <= (select wall + lead + 1000 from clock) and server_started = pg_postmaster_start_time() and starts_with(lineage, 'keys'::regclass::oid || '/');
  if not found then
    perform require_serving();
    perform keep_time(earliest);
    perform from meta where server_started = pg_postmaster_start_time() and starts_with(lineage, 'keys'::regclass::oid || '/');
    if not found then perform recover(); end if;
    select * into head, now_ms, expiry from present;
  end if;
  since := head;
  for turn in 1 .. 256 loop
    exit when (expiry <= now_ms) is not true;
    select id, expires into due, expiry from leases order by expires limit 1;
    if expiry <= now_ms then
      if end_lease(due, head + 1, now_ms) is not null then head := head + 1; end if;
    end if;
  end loop;
end $$;


--
-- Name: begin_load(bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.begin_load(source bigint, base bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  head bigint; now_ms bigint;
begin
  select revision, at into head, now_ms from present;
  head := greatest(source, head, (select token_base from meta) + head - base) + 1;
  insert into history values (head, 0, now_ms, '');
  perform compact(head);
  update meta set token_base = base;
end $$;


--
-- Name: bound(text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.bound(escaped text) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
  select coalesce(decode(escaped, 'escape'), decode(repeat('ff', 2601), 'hex'))
$$;


--
-- Name: bytes(text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.bytes(escaped text) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
  select decode(escaped, 'escape')
$$;


--
-- Name: changes(jsonb, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.changes(step jsonb, head bigint) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
declare
  low bytea := bytes(step->>'key');
  high bytea := bound(step->>'end');
  since bigint := step->>'after';
  wanted bytea[] := array(select bytes(jsonb_array_elements_text(step->'keys')));
  bytes_max bigint := case when step->'endsOnBurst' = 'true' then 131072 else 4194304 end;
  upto bigint := coalesce((select revision from (
      select revision, count(*) over earlier as changes,
        sum(coalesce(length((after).value), 0) + coalesce(length((before).value), 0)) over earlier as bytes
      from history where revision > since and key >= low and key < high
        and (wanted = '{}' or key = any (wanted))
      window earlier as (order by revision rows unbounded preceding)
    ) sized where changes > 500 or bytes >= bytes_max limit 1), head);
begin
  return json_build_object('upTo', upto, 'changes', array(
    select json_build_array(revision, encode(key, 'escape'), shown(after),
      case when (step->'before')::boolean then shown(before) end)
    from history where revision > since and revision <= upto and key >= low and key < high
      and (wanted = '{}' or key = any (wanted))
    order by revision, ordinal));
end $$;


--
-- Name: changes_since(bigint, bigint, integer); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.changes_since(since bigint, head bigint, room integer) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
declare
  change record; changes json[] := '{}'; size integer; total bigint := 0; sent bigint := 0;
begin
  if since = head then return '[]'; end if;
  if head - since not between 0 and 512 or since + 1 < (select compacted from meta) or exists (
    select from history where revision > since offset 512) then return null; end if;
  for change in select key, after from history where revision > since and key <> '' order by revision, ordinal loop
    size := coalesce(length((change.after).value), 0);
    total := total + size;
    if total > 262144 then return null; end if;
    if sent + size > room then
      changes := changes || json_build_array(encode(change.key, 'escape'), null);
    else
      sent := sent + size;
      changes := changes || coalesce(shown(change.after), json_build_array(encode(change.key, 'escape')));
    end if;
  end loop;
  return to_json(changes);
end $$;


--
-- Name: claim(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.claim(request jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  sender bigint := request->>'caller';
  now_ms bigint; old quorate.executor;
begin
  if not request ? 'claim' then return; end if;
  now_ms := now_ms();
  select * into old from executor where one;
  if old.holder = sender and abs(now_ms - old.renewed) < 20 then return; end if;
  if old.holder is distinct from sender then perform evict_stuck(); end if;
  insert into executor values (true, sender, request#>>'{claim,name}', now_ms, (request#>>'{claim,lagMs}')::bigint,
    (request#>>'{claim,slowness}')::bigint)
  on conflict (one) do update set holder = sender, name = excluded.name, renewed = now_ms, lag_ms = excluded.lag_ms,
    slowness = excluded.slowness
    where abs(now_ms - executor.renewed) > 1000 * executor.slowness or (executor.holder = (request#>>'{claim,replaces}')::bigint
      and greatest(0, now_ms - executor.renewed) >= (request#>>'{claim,ifSilentMs}')::bigint);
  if found and old.holder is distinct from sender then
    delete from posts where ctid = any (array(select ctid from posts where until < now_ms for update skip locked));
  end if;
end $$;


--
-- Name: commit(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.commit(message jsonb) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  commands jsonb := message->'commands';
  sender bigint := message->>'caller';
  number bigint := message->>'sequence';
  since bigint; head bigint; now_ms bigint; expiry bigint;
  applied record; done json[] := '{}'; reply json; notice json;
begin
  select * into since, head, now_ms, expiry from begin_commit((message->>'earliest')::bigint);
  -- Skip duplicates. Also skip this message if the caller has moved on to a later one.
  select results into reply from replies where caller = sender and sequence >= number order by sequence limit 1;
  if not found then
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


--
-- Name: commit_round(json); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.commit_round(sent json) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  request jsonb := sent::jsonb;
  sender bigint := request->>'caller';
  base bytea; reply text;
begin
  if request ? 'patch' then
    select convert_to(results::text, 'UTF8') into base from replies
      where caller = sender and sequence = -(request->'base')::bigint;
    if not found then raise sqlstate 'P0002' using message = 'the kept round is gone'; end if;
    select string_agg(case when jsonb_typeof(piece) = 'string' then piece#>>'{}'
      else convert_from(substr(base, (piece->0)::integer + 1, (piece->1)::integer), 'UTF8') end, '' order by n)::json
      into sent from jsonb_array_elements(request->'patch') with ordinality given (piece, n);
    request := sent::jsonb;
  end if;
  reply := commit_round(request);
  delete from replies where caller = sender and sequence < 0;
  if request ? 'keeps' and reply::json->>'isCommitted' is distinct from 'true' then
    insert into replies values (sender, -(request->'keeps')::bigint, now_ms(), sent);
  end if;
  return reply;
end $$;


--
-- Name: commit_round(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.commit_round(request jsonb) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  answers jsonb := request->'answers';
  begun record; seen record; head bigint; now_ms bigint;
  base bigint; is_valid boolean; missing json; notice json; term json;
begin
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


--
-- Name: compact(bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.compact(oldest bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  delete from history where revision >= (select compacted from meta) and revision < oldest;
  update meta set compacted = oldest where compacted < oldest;
end $$;


--
-- Name: create_store(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.create_store() RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if quorate.has_store() then return; end if;
  insert into quorate.meta (layout, oldest_client) values (1, 1);
  -- The empty key is a marker that clients cannot use. A copy of the table without it is incomplete.
  insert into quorate.keys values ('', '', 1, 1, 1, 0);
  insert into quorate.history values (1, 0, 0, '');
end $$;


--
-- Name: decide(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.decide(groups jsonb) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $$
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
        else byteacmp(k.value, (case when starts_with(c->>4, chr(92) || 'b') then decode(substr(c->>4, 3), 'base64') else bytes(c->>4) end)) end)::integer)) is not true);
    held := held || jsonb_build_object(i, holds);
  end loop;
  return held;
end $$;


--
-- Name: discard_page(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.discard_page() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  delete from keys where key = any (array(select key from keys where key > '' order by key limit 10000));
  if found then return false; end if;
  delete from once where key = any (array(select key from once limit 10000));
  if found then return false; end if;
  delete from leases; delete from staged; delete from guards;
  return true;
end $$;


--
-- Name: end_lease(bigint, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.end_lease(ended bigint, next bigint, now_ms bigint) RETURNS json
    LANGUAGE plpgsql
    AS $$
declare
  writes jsonb := (select jsonb_agg(jsonb_build_array('delete', encode(key, 'escape'), '') order by key)
    from keys where lease = ended and lease <> 0);
begin
  delete from leases where id = ended;
  return write(writes, next, 0, now_ms);
end $$;


--
-- Name: escaped(text, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.escaped(given text, sign text) RETURNS text
    LANGUAGE plpgsql STABLE STRICT
    AS $$ begin
  return (select coalesce(string_agg(case when chr(least(code, 127)) collate "C" ~ '[-A-Za-z0-9_.!~*''()]'
      then chr(code) else sign || lpad(upper(to_hex(code)), 2, '0') end, '' order by n), '')
    from convert_to(given, 'UTF8') raw, generate_series(0, length(raw) - 1) n, get_byte(raw, n) code);
end $$;


--
-- Name: evict_stuck(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.evict_stuck() RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  stuck integer;
begin
  perform pg_stat_clear_snapshot();
  for stuck in select pid from pg_stat_activity where wait_event = 'ClientWrite' and datname = current_database()
    and query_start < clock_timestamp() - interval '250 ms'
  loop
    if exists (select from pg_locks where pid = stuck and granted
      and ((locktype = 'advisory' and objsubid = 1 and (classid::bigint << 32 | objid::bigint) = hashtextextended('quorate quorate', 0)) or (locktype = 'advisory' and objsubid = 1 and (classid::bigint << 32 | objid::bigint) = hashtextextended('quorate turn quorate', floor(date_part('epoch', now()) * 1000 / 500)::bigint))
        or (relation = 'executor'::regclass and mode = 'RowExclusiveLock'))) then
      perform pg_terminate_backend(stuck);
    end if;
  end loop;
exception when insufficient_privilege then
  return;
end $$;


--
-- Name: finish_key(text, text, text, text, text, text, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.finish_key(store text, owner text, name text, callee text, body text, target text, content text) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare row_id bigint; is_new boolean;
begin
  if store is distinct from (select id || current_database() from quorate.meta) then
    raise 'Quorate is connected to another database' using errcode = 'QR002';
  end if;
  perform quorate.hold_serving();
  -- The lock of the key already orders these calls, so the row keeps its id.
  if body is not null then
    insert into quorate.staged (object, procedure, call) values (owner, callee, body) returning id into row_id;
  end if;
  insert into quorate.once as o values (sha256(convert_to(name, 'UTF8')), 0, true) on conflict (key) do update set is_running = false,
    staged = coalesce(row_id, o.staged), written = coalesce(target, o.written), value = coalesce(content, o.value)
    where o.is_running returning o.is_running into is_new;
  if not found or is_new then
    raise 'a rollback has overtaken a call of Quorate' using errcode = 'QR004';
  end if;
  return 'finished';
end $$;


--
-- Name: has_data(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.has_data() RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return exists (select from keys where key > '') or exists (select from staged) or exists (select from guards)
    or exists (select from once where expires > now_ms());
end $$;


--
-- Name: has_store(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.has_store() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  lacking text;
  has_rows boolean;
begin
  -- The lock must precede the snapshot (see rewrite_keys).
  lock table quorate.keys in access share mode;
  -- One statement has one snapshot. Another client may be creating the store.
  select concat_ws(', ', case when not exists (select from quorate.meta) then 'meta' end,
    case when not exists (select from quorate.keys where key = '') then 'keys' end,
    case when not exists (select from quorate.history) then 'history' end),
    exists (select from quorate.meta)
    or exists (select from quorate.keys)
    or exists (select from quorate.history)
    or exists (select from quorate.leases)
    or exists (select from quorate.staged)
    or exists (select from quorate.once)
    or exists (select from quorate.guards)
  into lacking, has_rows;
  if lacking <> '' and has_rows then
    raise data_corrupted using message = 'the schema quorate is incomplete: it has data, but rows are missing in ' || lacking;
  end if;
  -- pg_restore creates the triggers after it has loaded the rows.
  if not exists (select from pg_trigger where tgrelid = 'quorate.staged'::regclass and tgname = 'staged_order') then
    raise data_corrupted using message = 'the schema quorate is incomplete: its restore has not finished';
  end if;
  return lacking = '';
end $$;


--
-- Name: hold_serving(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.hold_serving() RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  perform pg_advisory_xact_lock_shared(hashtextextended('quorate move quorate', 0));
  -- The snapshot may be older than a change of phase. The row lock then fails to serialize.
  if current_setting('transaction_isolation') in ('repeatable read', 'serializable') then
    perform from quorate.meta for key share;
  end if;
  perform quorate.require_serving();
end $$;


--
-- Name: holds(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.holds(expected jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return not exists (select from jsonb_array_elements(expected->'keys') e
      where (select modified from keys where key = bytes(e->>0)) is distinct from (e->1)::bigint)
    and not exists (select from jsonb_array_elements(expected->'ranges') e
      where (e->2)::bigint <> (select count(*) from (
        select from keys where key >= bytes(e->>0) and key < bytes(e->>1) and key <> '' limit (e->2)::bigint + 1) counted));
end $$;


--
-- Name: inquire(bigint, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.inquire(sender bigint, number bigint, expires bigint) RETURNS text
    LANGUAGE plpgsql STABLE
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  return json_build_object('answer', (select results from replies where caller = sender and sequence = number),
    'isWaiting', exists (select from posts where (until, caller, sequence) = (expires, sender, number)),
    'term', term(now_ms()));
end $$;


--
-- Name: is_copied(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.is_copied() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  perform pg_stat_clear_snapshot();
  return exists (select from pg_stat_activity where datname = current_database() and application_name = 'pg_dump')
    or exists (select from pg_stat_replication)
    or exists (select from pg_replication_slots where database = current_database())
    or exists (select from pg_publication_tables where schemaname = 'quorate' and tablename = 'keys');
end $$;


--
-- Name: is_serving(text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.is_serving(phase text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  select phase in ('none', 'reopened', 'opened', 'discarded')
$$;


--
-- Name: keep_time(bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.keep_time(earliest bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  earliest := greatest(earliest, (select at from history order by revision desc limit 1));
  if earliest > (select wall + lead + 1000 from clock) then
    update meta set lead_ms = earliest - wall_ms(), lead_since = wall_ms();
  end if;
end $$;


--
-- Name: keep_turn(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.keep_turn() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  has_waited boolean := wait_for(hashtextextended('quorate turn quorate', floor(date_part('epoch', now()) * 1000 / 500)::bigint));
begin
  perform pg_try_advisory_xact_lock(hashtextextended('quorate turn quorate', floor(date_part('epoch', clock_timestamp()) * 1000 / 500)::bigint)),
    pg_try_advisory_xact_lock(hashtextextended('quorate turn quorate', floor(date_part('epoch', clock_timestamp() + '500 ms') * 1000 / 500)::bigint));
  return has_waited;
end $$;


--
-- Name: last_staged(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.last_staged(step jsonb) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
declare up_to bigint := coalesce((step->>'upTo')::bigint, 9223372036854775807);
begin
  if not step ? 'object' then return (select id from staged where id <= up_to and (error is null or (step->>'release')::bigint <> all (refused_by)) order by id desc limit 1); end if;
  if step ? 'onlyFirst' then
    return (select max(id) from ((select id from staged
    where (object, id) > (step->>'object', 0) and (object, id) <= (step->>'object', up_to) and lane is null and id <= up_to and (error is null or (step->>'release')::bigint <> all (refused_by)) order by object, id limit (step->>'onlyFirst')::bigint) union all (select id from staged
    where (object, id) > (step->>'object', 0) and (object, id) <= (step->>'object', up_to) and lane is not null and id <= up_to and (error is null or (step->>'release')::bigint <> all (refused_by)) order by object, id limit (step->>'onlyFirst')::bigint) order by id limit (step->>'onlyFirst')::bigint) oldest);
  end if;
  if (step->>'onlyUrgent')::boolean then return (select id from staged
    where (object, id) > (step->>'object', 0) and (object, id) <= (step->>'object', up_to) and is_urgent and id <= up_to and (error is null or (step->>'release')::bigint <> all (refused_by)) order by object desc, id desc limit 1); end if;
  if not step ? 'marks' then return greatest((select id from staged
    where (object, id) > (step->>'object', 0) and (object, id) <= (step->>'object', up_to) and lane is null and id <= up_to and (error is null or (step->>'release')::bigint <> all (refused_by)) order by object desc, id desc limit 1), (select id from staged
    where (object, id) > (step->>'object', 0) and (object, id) <= (step->>'object', up_to) and lane is not null and id <= up_to and (error is null or (step->>'release')::bigint <> all (refused_by)) order by object desc, id desc limit 1)); end if;
  return greatest((select id from staged
    where (object, id) > (step->>'object', 0) and (object, id) <= (step->>'object', up_to) and lane is null and id <= up_to and (error is null or (step->>'release')::bigint <> all (refused_by)) order by object desc, id desc limit 1), (select max(greatest((select id from staged where lane <> '' and lane >= hash
    and (lane, id) <= (hash, up_to) and (error is null or (step->>'release')::bigint <> all (refused_by)) order by lane desc, id desc limit 1),(select id from staged where id_mark <> '' and id_mark >= hash
    and (id_mark, id) <= (hash, up_to) and (error is null or (step->>'release')::bigint <> all (refused_by)) order by id_mark desc, id desc limit 1),(select id from staged where key_mark <> '' and key_mark >= hash
    and (key_mark, id) <= (hash, up_to) and (error is null or (step->>'release')::bigint <> all (refused_by)) order by key_mark desc, id desc limit 1)))
    from json_array_elements_text((step->>'marks')::json) mark, left(encode(sha256(convert_to((step->>'object') || ' ', 'UTF8') || decode(mark, 'escape')), 'hex'), 16) hash));
end $$;


--
-- Name: lock_key(text, text, text, text, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.lock_key(store text, owner text, names text, wait_ms text, expected text) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  usual text := current_setting('lock_timeout');
  held quorate.once;
  reply text := 'locked';
begin
  if store is distinct from (select id || current_database() from quorate.meta) then
    raise 'Quorate is connected to another database' using errcode = 'QR002';
  end if;
  perform quorate.hold_serving();
  perform pg_advisory_xact_lock_shared(hashtextextended('quorate quorate keys of ' || owner, 0));
  begin
    perform set_config('lock_timeout', coalesce(wait_ms, usual), true);
    insert into quorate.once as o values (sha256(convert_to(names::json->>0, 'UTF8')), 0, true) on conflict (key)
      do update set is_running = true where not o.is_running returning * into held;
    perform set_config('lock_timeout', usual, true);
    if held.key is null then return reply; end if;
    reply := quorate.values_of(names, false, held);
    if quorate.bytes(substr(reply, strpos(reply, ' '))::json->>0) is distinct from quorate.bytes(expected) then
      raise sqlstate 'QR003';
    end if;
  exception
    when sqlstate 'QR003' then null;
    when lock_not_available then if wait_ms is null or held.key is not null then raise; end if;
  end;
  return reply;
end $$;


--
-- Name: lock_posts(jsonb, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.lock_posts(answers jsonb, now_ms bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  return jsonb_array_length(answers) = (select count(*) from (
    select from jsonb_array_elements(answers) a
    join posts p on (p.until, p.caller, p.sequence) = ((a->2)::bigint, (a->>0)::bigint, (a->1)::bigint)
    where p.until >= now_ms and not exists (select from replies r where r.caller = p.caller and r.sequence = p.sequence)
    for update of p) locked);
end $$;


--
-- Name: missing(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.missing(request jsonb) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
declare
  no_lease bigint[] := array(select n - 1 from jsonb_array_elements_text(request->'leases') with ordinality given (wanted, n)
    where not exists (select from leases where id = wanted::bigint));
  no_row bigint[] := array(select n - 1 from jsonb_array_elements_text(request->'staged') with ordinality given (wanted, n)
    where not exists (select from staged where id = wanted::bigint));
begin
  return case when cardinality(no_lease) + cardinality(no_row) > 0 then json_build_array(no_lease, no_row) end;
end $$;


--
-- Name: move(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.move(request jsonb) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  phase text := request#>>'{to,phase}';
  begun record;
begin
  if request->>'do' in ('close', 'begin') then perform pg_advisory_xact_lock(hashtextextended('quorate move quorate', 0)); end if;
  perform take_lock();
  if current_setting('synchronous_commit') = 'off' then perform set_config('synchronous_commit', 'on', true); end if;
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
      insert into keys select bytes(r->>0), (case when starts_with(r->>1, chr(92) || 'b') then decode(substr(r->>1, 3), 'base64') else bytes(r->>1) end), (r->2)::bigint, (r->3)::bigint, (r->4)::bigint, (r->>5)::bigint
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


--
-- Name: now_ms(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.now_ms() RETURNS bigint
    LANGUAGE plpgsql
    AS $$
begin
  return (select wall + lead from clock);
end $$;


--
-- Name: number_staged(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.number_staged() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_tidscan TO 'on'
    AS $$ begin
  if current_setting('transaction_read_only') = 'off' then
    update quorate.staged set id = default, is_open = false where ctid = new.ctid and is_open;
  end if;
  return null;
end $$;


--
-- Name: packed(bytea); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.packed(value bytea) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
declare
  escaped text := encode(value, 'escape');
begin
  if octet_length(to_json(escaped)::text) <= length(value) * 1.34 then return escaped; end if;
  return chr(92) || 'b' || replace(encode(value, 'base64'), chr(10), '');
end $$;


--
-- Name: pages(jsonb, integer); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.pages(scans jsonb, paced_bytes integer) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
declare
  low bytea; high bytea; most bigint; scanning refcursor; k quorate.keys;
  kept json[]; large bytea; pages json[] := '{}'; size bigint := 0;
  sizes integer[]; room integer := paced_bytes;
begin
  for i in 0 .. jsonb_array_length(scans) - 1 loop
    exit when size >= 4194304;
    low := bytes(scans->i->>0); high := bytes(scans->i->>1); most := scans->i->>2;
    if (scans->i->3)::boolean then
      open scanning for select * from keys where key >= low and key < high and key <> '' order by key desc limit most;
    else
      open scanning for select * from keys where key >= low and key < high and key <> '' order by key limit most;
    end if;
    kept := '{}'; large := null; sizes := case when scans->i->>5 = 'true' then '{}'::integer[] end;
    loop
      fetch scanning into k;
      exit when not found;
      if length(k.value) > 32768 and (scans->i->>4 = 'all' or scans->i->>4 = 'next' and k.key <> low) then
        large := k.key;
        exit;
      end if;
      if sizes is not null then
        sizes := sizes || length(k.value);
        if scans->i->>6 is not null then k.value := substr(k.value, (scans->i->>6)::integer + 1, greatest(room, 0));
        elsif length(k.value) > greatest(room, 512) then k.value := '';
        end if;
        room := room - length(k.key) - length(k.value);
      end if;
      kept := kept || shown(k);
      size := size + 64 + length(k.key) + length(k.value);
      exit when size >= 4194304 or cardinality(kept) = most or sizes is not null and room < -paced_bytes;
    end loop;
    pages := pages || json_build_array(not found, kept, encode(large, 'escape'), sizes);
    close scanning;
  end loop;
  return to_json(pages);
end $$;


--
-- Name: peek(text, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.peek(owner text, names text) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  hash bytea := sha256(convert_to(names::json->>0, 'UTF8'));
begin
  begin
    if not pg_try_advisory_xact_lock(hashtextextended('quorate quorate keys of ' || owner, 0)) then
      -- Only a write can tell that an open transaction has inserted the row.
      perform set_config('lock_timeout', '3', true);
      insert into once values (hash) on conflict do nothing;
    end if;
    raise sqlstate 'QR003';
  exception
    when sqlstate 'QR003' then null;
    when lock_not_available then return 'locked';
  end;
  return (select at || ' ' || to_json(array(
      select case when name = held.written then held.value else (select encode(value, 'escape') from keys where key = bytes(name)) end
      from json_array_elements_text(names::json) name))::text
    from present left join once held on held.key = hash
      and held.staged is not distinct from (select id from staged where id = held.staged));
end $$;


--
-- Name: post(bigint, bigint, bigint, bigint, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.post(sender bigint, number bigint, expires bigint, now_ms bigint, body text) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
declare
  term json;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  perform pg_advisory_xact_lock_shared(hashtextextended('quorate posts quorate', 0));
  term := term(now_ms);
  if term is null then return null; end if;
  if not exists (select from posts where until >= now_ms) then
    perform pg_notify('quorate caller ' || (term->>'holder'), 'post'
      || case when octet_length(body) <= 7900 then concat_ws(' ', '', sender, number, expires, body) else '' end);
  end if;
  insert into posts values (expires, sender, number, body);
  return term;
end $$;


--
-- Name: posts_for(text, json, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.posts_for(sender text, term json, now_ms bigint) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
declare
  post quorate.posts; kept json[] := '{}'; size bigint := 0;
begin
  if term->>'holder' is distinct from sender then return '[]'; end if;
  for post in select * from posts p where until >= now_ms
    and not exists (select from replies r where r.caller = p.caller and r.sequence = p.sequence) order by until
  loop
    kept := kept || json_build_array(post.caller::text, post.sequence, post.until, post.calls);
    size := size + octet_length(post.calls);
    exit when size >= 4194304;
  end loop;
  return to_json(kept);
end $$;


--
-- Name: raise_guard(text, text, bigint, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.raise_guard(store text, name text, given bigint, whose text) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare highest text;
begin
  if store is distinct from (select id || current_database() from quorate.meta) then
    raise 'Quorate is connected to another database' using errcode = 'QR002';
  end if;
  perform quorate.hold_serving();
  perform pg_advisory_xact_lock_shared(hashtextextended('quorate quorate ' || name, 0));
  insert into quorate.guards as g values (name, given, whose) on conflict (key)
    do update set token = greatest(g.token, given), holder = case when given > g.token then whose else g.holder end
    returning token || ' ' || holder into highest;
  return highest;
end $$;


--
-- Name: read(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.read(commands jsonb) RETURNS text
    LANGUAGE plpgsql STABLE
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  head bigint; now_ms bigint; expiry bigint;
  command jsonb; step jsonb; held jsonb;
  result json; answers json[]; results json[] := '{}'; size bigint := 0;
  answered json; burst_room bigint := 131072;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  select present.* into head, now_ms, expiry from present, meta where is_serving(move_phase);
  if not found then perform require_serving(); end if;
  for c in 0 .. jsonb_array_length(commands) - 1 loop
    if size >= 4194304 then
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
        answered := case when held @> (step->'when') then answer(step, head, now_ms) end;
        if step->'endsOnBurst' = 'true' then
          if octet_length(answered::text) > burst_room then answered := null;
          else burst_room := burst_room - octet_length(answered::text); end if;
        end if;
        answers := answers || answered;
      end loop;
      result := json_build_object('revision', head, 'held', held, 'answers', answers);
  if command ? 'bytesMax' and octet_length(result::text) > 5 * (command->'bytesMax')::numeric then
    result := json_build_object('revision', head, 'held', held, 'answers', '[]'::json, 'isTooLarge', true);
  end if;
    end if;
    results := results || result;
    size := size + octet_length(result::text);
  end loop;
  return json_build_object('revision', head, 'time', now_ms, 'nextExpiry', expiry, 'results', results);
end $$;


--
-- Name: read_keys(text, text, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.read_keys(store text, names text, may_be_stale text) RETURNS text
    LANGUAGE plpgsql
    AS $$ begin
  if store is distinct from (select id || current_database() from quorate.meta) then
    raise 'Quorate is connected to another database' using errcode = 'QR002';
  end if;
  perform quorate.hold_serving();
  return quorate.values_of(names, may_be_stale::boolean, null);
end $$;


--
-- Name: recover(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.recover() RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  kept bigint; head bigint; now_ms bigint;
  seen text := 'keys'::regclass::oid || '/';
begin
  if not exists (select from keys where key = '') then
    raise data_corrupted using message = 'the table quorate.keys is incomplete';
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
      || case when seen = lineage then coalesce(skips->0->(-1), '0') else '[]' end) || skips) - 4;
    if seen <> (select lineage from meta) then perform compact(head); end if;
  end if;
  update meta set server_started = pg_postmaster_start_time(), lineage = seen;
end $$;


--
-- Name: refusal(jsonb, jsonb, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.refusal(needs jsonb, held jsonb, head bigint) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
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
        select from keys where key >= bytes(need->>'key') and key < bound(need->>'end') offset 10000);
    end case;
    if not met then
      return json_build_object('revision', head, 'unmet', i, 'compacted', oldest);
    end if;
  end loop;
  return null;
end $$;


--
-- Name: refusals(text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.refusals(owner text) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$ begin
  return to_json(array(select error from staged where object = owner and error is not null order by id desc limit 100));
end $$;


--
-- Name: remember(text, text, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.remember(store text, name text, keep_ms text) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  hash bytea := sha256(convert_to(name, 'UTF8'));
  now_ms bigint := (extract(epoch from statement_timestamp()) * 1000)::bigint;
begin
  if store is distinct from (select id || current_database() from quorate.meta) then
    raise 'Quorate is connected to another database' using errcode = 'QR002';
  end if;
  perform quorate.hold_serving();
  if exists (select from quorate.once where key = hash and expires > now_ms) then return 'known'; end if;
  insert into quorate.once as o values (hash, now_ms + keep_ms::bigint) on conflict (key)
    do update set expires = excluded.expires where o.expires <= now_ms;
  return case when found then 'new' else 'known' end;
end $$;


--
-- Name: require_serving(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.require_serving() RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
declare
  refusal text := (select format('the store is %s (move %s, other store "%s")', move_phase, move_id, move_other)
    from quorate.meta where not quorate.is_serving(move_phase));
begin
  if refusal is not null then raise using message = refusal, errcode = 'QR003'; end if;
end $$;


--
-- Name: resign(bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.resign(sender bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
begin
  perform pg_advisory_xact_lock(hashtextextended('quorate posts quorate', 0));
  delete from executor where one and holder = sender;
  if found then
    perform pg_notify('quorate caller ' || caller, 'answer ' || sequence) from posts where until >= (select now_ms());
  end if;
end $$;


--
-- Name: rewrite_keys(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.rewrite_keys() RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  size bigint := pg_relation_size('keys');
  live quorate.keys[]; live_rows bigint; live_bytes bigint;
begin
  if size < greatest(65536, (select rewrite_at_bytes from meta)) then return; end if;
  if not exists (select from pg_stat_activity where greatest(age(backend_xid), age(backend_xmin)) > 200) then return; end if;
  select count(*), sum(row_bytes) into live_rows, live_bytes
  from (select 64 + length(key) + length(value) as row_bytes from keys limit 20000) counted;
  if live_rows < 20000 and live_bytes < least(size / 2, 8388608) and not is_copied() then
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


--
-- Name: scan(jsonb, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.scan(step jsonb, pinned bigint, head bigint) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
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
      select key, sum(64 + length(key) + length(value)) over earlier as bytes_before,
        sum(length(value)) over earlier as values_before
      from keys where key >= low and key < high and modified <= pinned
      window earlier as (order by key rows between unbounded preceding and 1 preceding) order by key limit most
    ) sized where bytes_before >= 4194304 or values_before >= (step->>'pageBytes')::numeric limit 1);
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


--
-- Name: set_guard(text, bigint, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.set_guard(name text, given bigint, whose text) RETURNS text
    LANGUAGE plpgsql
    AS $$ begin
  if not pg_try_advisory_xact_lock(hashtextextended('quorate quorate ' || name, 0)) or not pg_try_advisory_xact_lock_shared(hashtextextended('quorate move quorate', 0)) then return 'busy'; end if;
  if given is not null then
    return quorate.raise_guard((select id || current_database() from quorate.meta), name, given, whose);
  end if;
  delete from quorate.guards where key = name;
  return found::text;
end $$;


--
-- Name: show_move(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.show_move(request jsonb) RETURNS text
    LANGUAGE plpgsql STABLE
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  head bigint; now_ms bigint; k quorate.keys;
  kept json[] := '{}'; ids bigint[] := '{}'; size bigint := 0;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  select revision, at into head, now_ms from present;
  if request ? 'after' then
    for k in select * from keys where key > bytes(request->>'after') order by key limit 1000 loop
      kept := kept || shown(k);
      if k.lease <> 0 then ids := ids || k.lease; end if;
      size := size + length(k.key) + length(k.value);
      exit when size >= 524288;
    end loop;
  end if;
  return (select json_build_object('phase', move_phase, 'id', move_id, 'other', move_other,
    'revision', head, 'tokenBase', token_base, 'rows', kept,
    'leases', array(select json_build_array(l.id::text, ttl) from leases l where l.id = any (ids)),
    'status', case when request ? 'status' then answer('{"do": "status"}', head, now_ms) end) from meta);
end $$;


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: keys; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.keys (
    key bytea NOT NULL,
    value bytea NOT NULL,
    created bigint NOT NULL,
    modified bigint NOT NULL,
    version bigint NOT NULL,
    lease bigint NOT NULL
);


--
-- Name: shown(quorate.keys, boolean); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.shown(k quorate.keys, with_value boolean DEFAULT true) RETURNS json
    LANGUAGE sql STABLE
    AS $$
  select case when k.key is not null then json_build_array(
    encode(k.key, 'escape'),
    case when with_value is not true then '' when length(k.value) < 256 then encode(k.value, 'escape')
      else quorate.packed(k.value) end,
    k.created, k.modified, k.version, k.lease::text) end
$$;


--
-- Name: skips_of(uuid); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.skips_of(store uuid) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  known text := (select skips from quorate.meta where id = store);
begin
  if known is null then raise sqlstate 'QR010' using message = 'the store was replaced'; end if;
  return known;
end $$;


--
-- Name: snapshot(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.snapshot(request jsonb, OUT head bigint, OUT now_ms bigint, OUT expiry bigint, OUT changes json, OUT pages json) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
begin
  perform require_serving();
  select * into head, now_ms, expiry from present;
  changes := changes_since((request->'since')::bigint, head,
    case when request ? 'claim' then 262144 else 32768 end);
  pages := pages(case when changes is null then (request->'scans') || (request->'rescans') else request->'scans' end,
    (request->>'pacedBytes')::integer);
end $$;


--
-- Name: stage(text, text, text, text, text, text, text); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.stage(store text, owner text, name text, body text, key text, urgent text, marks text) RETURNS text
    LANGUAGE plpgsql
    AS $$ begin
  if store is distinct from (select id || current_database() from quorate.meta) then
    raise 'Quorate is connected to another database' using errcode = 'QR002';
  end if;
  perform quorate.hold_serving();
  set constraints quorate.staged_order deferred;
  insert into quorate.staged (object, procedure, call, pending, is_open, is_urgent, lane,id_mark,key_mark)
    select owner, name, line, key, true, urgent::boolean, left(encode(sha256(convert_to(owner || ' ', 'UTF8') || decode(own::json->>0, 'escape')), 'hex'), 16),left(encode(sha256(convert_to(owner || ' ', 'UTF8') || decode(own::json->>1, 'escape')), 'hex'), 16),left(encode(sha256(convert_to(owner || ' ', 'UTF8') || decode(own::json->>2, 'escape')), 'hex'), 16)
    from (select unnest(string_to_array(body, chr(10))) line, unnest(string_to_array(marks, chr(10), '')) own) lines;
  return pg_current_xact_id();
end $$;


--
-- Name: sync(jsonb); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.sync(request jsonb) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  has_waited boolean := false; seen record; term json;
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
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


--
-- Name: take_lock(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.take_lock() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  has_waited boolean := wait_for(hashtextextended('quorate turn quorate', floor(date_part('epoch', now()) * 1000 / 500)::bigint));
begin
  return wait_for(hashtextextended('quorate quorate', 0)) or has_waited;
end $$;


--
-- Name: term(bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.term(now_ms bigint) RETURNS json
    LANGUAGE plpgsql STABLE
    AS $$
begin
  return (select json_build_object('holder', holder::text, 'silentMs', now_ms - renewed, 'lagMs', lag_ms, 'slowness', slowness)
    from executor where one and abs(now_ms - renewed) <= 1000 * slowness);
end $$;


--
-- Name: tidy(bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.tidy(now_ms bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  horizon bigint := now_ms - 300000;
  oldest bigint := (select compacted from meta);
begin
  if (select at from history where revision > oldest order by revision limit 1) < horizon then
    perform compact(max(revision))
    from (select revision, at from history where revision > oldest order by revision limit 5000) front
    where at < horizon;
  end if;
  delete from replies where ctid = any (array(select ctid from replies where at < horizon limit 5000));
  perform rewrite_keys();
end $$;


--
-- Name: once; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.once (
    key bytea NOT NULL,
    expires bigint DEFAULT 0 NOT NULL,
    is_running boolean DEFAULT false NOT NULL,
    staged bigint,
    written text,
    value text
);


--
-- Name: values_of(text, boolean, quorate.once); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.values_of(names text, may_be_stale boolean, held quorate.once) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  has_old_snapshot boolean := current_setting('transaction_isolation') in ('repeatable read', 'serializable');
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
      if now_ms is null then now_ms := (select at from present); end if;
      raise sqlstate 'QR003';
    exception when sqlstate 'QR003' then every := array_append(every, shown);
    end;
  end loop;
  return now_ms || ' ' || to_json(every)::text;
end $$;


--
-- Name: wait_for(bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.wait_for(key bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  usual text; usual_ms bigint;
begin
  if pg_try_advisory_xact_lock(key) then return false; end if;
  usual := current_setting('lock_timeout');
  usual_ms := date_part('epoch', usual::interval) * 1000;
  begin
    set local lock_timeout = 400;
    perform pg_advisory_xact_lock(key);
  exception when lock_not_available then
    perform evict_stuck();
    if usual_ms > 0 then perform set_config('lock_timeout', greatest(1, usual_ms - 400)::text, true); end if;
    perform pg_advisory_xact_lock(key);
  end;
  perform set_config('lock_timeout', usual, true);
  return true;
end $$;


--
-- Name: wall_ms(); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.wall_ms() RETURNS bigint
    LANGUAGE sql
    AS $$
  select floor(date_part('epoch', clock_timestamp()) * 1000)::bigint
$$;


--
-- Name: withdraw(bigint, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.withdraw(sender bigint, number bigint, expires bigint) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'quorate', 'pg_temp'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET max_parallel_workers_per_gather TO '0'
    AS $$
declare
  now_ms bigint := now_ms();
begin
  if pg_is_in_recovery() then raise read_only_sql_transaction using message = 'the server is a standby'; end if;
  -- A stuck round may have locked the row.
  perform from posts where (until, caller, sequence) = (expires, sender, number) for update skip locked;
  if not found then perform evict_stuck(); end if;
  delete from posts where (until, caller, sequence) = (expires, sender, number);
  if found then return 'null'; end if;
  if not exists (select from replies where caller = sender and sequence = number) then
    -- The message may still be on its way, so the mark must survive a crash.
    if current_setting('synchronous_commit') = 'off' then perform set_config('synchronous_commit', 'on', true); end if;
    insert into replies values (sender, number, now_ms, 'null') on conflict do nothing;
    if found and now_ms > expires + 150000 then raise 'the commit is too old to know its outcome'; end if;
  end if;
  return (select results from replies where caller = sender and sequence = number);
end $$;


--
-- Name: write(jsonb, bigint, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.write(writes jsonb, next bigint, step_number bigint, now_ms bigint) RETURNS json
    LANGUAGE plpgsql
    AS $$
declare
  result json;
begin
  with changed as (
    select n, bytes(w->>1) as key, w->>0 = 'put' as is_put, w->>2 as wants, k as before,
      case when w->>0 = 'put' then row(bytes(w->>1), coalesce((case when starts_with(w->>3, chr(92) || 'b') then decode(substr(w->>3, 3), 'base64') else bytes(w->>3) end), k.value), coalesce(k.created, next), next,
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


--
-- Name: write_round(jsonb, bigint, bigint); Type: FUNCTION; Schema: quorate; Owner: -
--

CREATE FUNCTION quorate.write_round(writes jsonb, head bigint, now_ms bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  written quorate.keys[] := array(
    select case when w->>4 is not null then row(bytes(w->>1), (case when starts_with(w->>4, chr(92) || 'b') then decode(substr(w->>4, 3), 'base64') else bytes(w->>4) end),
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


--
-- Name: meta; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.meta (
    layout integer DEFAULT 0 NOT NULL,
    oldest_client integer DEFAULT 0 NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    token_base bigint DEFAULT (EXTRACT(epoch FROM clock_timestamp()) * (1000000)::numeric) NOT NULL,
    compacted bigint DEFAULT 0 NOT NULL,
    server_started timestamp with time zone,
    lineage text,
    skips jsonb DEFAULT '[]'::jsonb NOT NULL,
    rewrite_at_bytes bigint DEFAULT 0 NOT NULL,
    lead_ms bigint DEFAULT 0 NOT NULL,
    lead_since bigint DEFAULT 0 NOT NULL,
    move_phase text DEFAULT 'none'::text NOT NULL,
    move_id text DEFAULT ''::text NOT NULL,
    move_other text DEFAULT ''::text NOT NULL
);


--
-- Name: clock; Type: VIEW; Schema: quorate; Owner: -
--

CREATE VIEW quorate.clock AS
 SELECT wall.wall,
    GREATEST((0)::bigint, (meta.lead_ms - (GREATEST((0)::bigint, (wall.wall - meta.lead_since)) / 20))) AS lead
   FROM quorate.meta,
    quorate.wall_ms() wall(wall);


--
-- Name: executor; Type: TABLE; Schema: quorate; Owner: -
--

CREATE UNLOGGED TABLE quorate.executor (
    one boolean DEFAULT true NOT NULL,
    holder bigint NOT NULL,
    name text NOT NULL,
    renewed bigint NOT NULL,
    lag_ms bigint NOT NULL,
    slowness bigint NOT NULL,
    CONSTRAINT executor_one_check CHECK (one)
);


--
-- Name: guards; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.guards (
    key text NOT NULL,
    token bigint NOT NULL,
    holder text NOT NULL
);


--
-- Name: history; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.history (
    revision bigint NOT NULL,
    ordinal bigint NOT NULL,
    at bigint NOT NULL,
    key bytea NOT NULL,
    before quorate.keys,
    after quorate.keys
);


--
-- Name: leases; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.leases (
    id bigint NOT NULL,
    ttl bigint NOT NULL,
    expires bigint NOT NULL
);


--
-- Name: posts; Type: TABLE; Schema: quorate; Owner: -
--

CREATE UNLOGGED TABLE quorate.posts (
    until bigint NOT NULL,
    caller bigint NOT NULL,
    sequence bigint NOT NULL,
    calls text NOT NULL
);


--
-- Name: present; Type: VIEW; Schema: quorate; Owner: -
--

CREATE VIEW quorate.present AS
 SELECT history.revision,
    GREATEST(history.at, ( SELECT (clock.wall + clock.lead)
           FROM quorate.clock)) AS at,
    ( SELECT leases.expires
           FROM quorate.leases
          ORDER BY leases.expires
         LIMIT 1) AS next_expiry
   FROM quorate.history
  ORDER BY history.revision DESC
 LIMIT 1;


--
-- Name: replies; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.replies (
    caller bigint NOT NULL,
    sequence bigint NOT NULL,
    at bigint NOT NULL,
    results json NOT NULL
);


--
-- Name: staged; Type: TABLE; Schema: quorate; Owner: -
--

CREATE TABLE quorate.staged (
    id bigint NOT NULL,
    at bigint DEFAULT ((EXTRACT(epoch FROM statement_timestamp()) * (1000)::numeric))::bigint NOT NULL,
    procedure text,
    call text NOT NULL,
    pending text,
    error text,
    refused_by bigint[],
    object text DEFAULT ''::text NOT NULL,
    is_open boolean DEFAULT false NOT NULL,
    is_urgent boolean DEFAULT false NOT NULL,
    lane text COLLATE pg_catalog."C",
    id_mark text COLLATE pg_catalog."C",
    key_mark text COLLATE pg_catalog."C"
);


--
-- Name: staged_id_seq; Type: SEQUENCE; Schema: quorate; Owner: -
--

ALTER TABLE quorate.staged ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME quorate.staged_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Data for Name: executor; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.executor (one, holder, name, renewed, lag_ms, slowness) FROM stdin;
\.


--
-- Data for Name: guards; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.guards (key, token, holder) FROM stdin;
guard/doc/last	7	"ann"
\.


--
-- Data for Name: history; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.history (revision, ordinal, at, key, before, after) FROM stdin;
1	0	0	\\x	\N	\N
2	1	1799216961960	\\x6772656574696e67	\N	("\\\\x6772656574696e67","\\\\x68656c6c6f",2,2,1,0)
3	1	1799216961982	\\x712f656d61696c732f6a6131	\N	("\\\\x712f656d61696c732f6a6131","\\\\x7b226c61796f7574223a312c227061796c6f6164223a2273746f726564222c227265747279223a5b352c313030302c36303030305d2c226b656570223a5b302c313230393630303030305d2c2261646465644174223a313739393231363936313937357d",3,3,1,0)
3	2	1799216961982	\\x712f656d61696c732f6e	\N	("\\\\x712f656d61696c732f6e","\\\\x31",3,3,1,0)
3	3	1799216961982	\\x712f656d61696c732f722f64776131	\N	("\\\\x712f656d61696c732f722f64776131","\\\\x30",3,3,1,0)
3	4	1799216961982	\\x712f656d61696c732f67	\N	("\\\\x712f656d61696c732f67","\\\\x3120313030303030302031203020302030203020302030",3,3,1,0)
3	5	1799216961982	\\x712f656d61696c732f743030303030303030306c666c732f	\N	("\\\\x712f656d61696c732f743030303030303030306c666c732f","\\\\x31",3,3,1,0)
3	6	1799216961982	\\x712f656d61696c732f486370	\N	("\\\\x712f656d61696c732f486370","\\\\x32393938363934392031203020302030203020302030203009",3,3,1,0)
\.


--
-- Data for Name: keys; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.keys (key, value, created, modified, version, lease) FROM stdin;
\\x	\\x	1	1	1	0
\\x6772656574696e67	\\x68656c6c6f	2	2	1	0
\\x712f656d61696c732f6a6131	\\x7b226c61796f7574223a312c227061796c6f6164223a2273746f726564222c227265747279223a5b352c313030302c36303030305d2c226b656570223a5b302c313230393630303030305d2c2261646465644174223a313739393231363936313937357d	3	3	1	0
\\x712f656d61696c732f6e	\\x31	3	3	1	0
\\x712f656d61696c732f722f64776131	\\x30	3	3	1	0
\\x712f656d61696c732f67	\\x3120313030303030302031203020302030203020302030	3	3	1	0
\\x712f656d61696c732f743030303030303030306c666c732f	\\x31	3	3	1	0
\\x712f656d61696c732f486370	\\x32393938363934392031203020302030203020302030203009	3	3	1	0
\.


--
-- Data for Name: leases; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.leases (id, ttl, expires) FROM stdin;
\.


--
-- Data for Name: meta; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.meta (layout, oldest_client, id, token_base, compacted, server_started, lineage, skips, rewrite_at_bytes, lead_ms, lead_since, move_phase, move_id, move_other) FROM stdin;
1	1	c96fa83f-6149-4f62-affa-47aa953a491c	1799216961913449	1	2027-01-06 06:29:18.72283+00	16802/00000001/7727566158872892451	[]	0	0	0	none		
\.


--
-- Data for Name: once; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.once (key, expires, is_running, staged, written, value) FROM stdin;
\\x5b0ff4c0383b1e3795a7fddb71bc5b2d7dcde393162be4a831c68d0a9209b672	0	f	1	o/payments/order-1	{"layout":1,"print":"","claim":"1aimyitm49kme173311fo233w","salt":"807aad83dc684135166c1fc543540f50","attempt":1,"until":1799216962016,"keep":9007199254740991,"keepMs":3153600000000,"done":true,"result":"receipt"}
\.


--
-- Data for Name: posts; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.posts (until, caller, sequence, calls) FROM stdin;
\.


--
-- Data for Name: replies; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.replies (caller, sequence, at, results) FROM stdin;
7760097353537184716	1	1799216961942	[]
7760097353537184716	2	1799216961960	[{"revision" : 2, "held" : {}, "answers" : [[]]}]
3220522003991169102	1	1799216961982	"2"
\.


--
-- Data for Name: staged; Type: TABLE DATA; Schema: quorate; Owner: -
--

COPY quorate.staged (id, at, procedure, call, pending, error, refused_by, object, is_open, is_urgent, lane, id_mark, key_mark) FROM stdin;
1	1799216962018	suppression/once/steps@3	{"procedure":"suppression/once/steps@3","args":[{"do":"store","key":"o/payments/order-1","claim":"1aimyitm49kme173311fo233w","state":{"print":"","claim":"1aimyitm49kme173311fo233w","salt":"807aad83dc684135166c1fc543540f50","attempt":1,"until":1799216962016,"keep":9007199254740991,"keepMs":3153600000000,"done":true,"result":"receipt"}}],"prefix":""}	\N	\N	\N	once%20payments	f	f	\N	\N	\N
3	1799216962024	assignment/queue/steps@5	{"procedure":"assignment/queue/steps@5","args":[{"do":"add","prefix":"q/emails/","job":{"payload":"staged","id":"1rvibbtmzo8kwcyezr36n6rsk"},"delayMs":0}],"prefix":""}	\N	\N	\N	queue%20emails	f	f	\N	\N	\N
\.


--
-- Name: staged_id_seq; Type: SEQUENCE SET; Schema: quorate; Owner: -
--

SELECT pg_catalog.setval('quorate.staged_id_seq', 3, true);


--
-- Name: executor executor_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.executor
    ADD CONSTRAINT executor_pkey PRIMARY KEY (one);


--
-- Name: guards guards_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.guards
    ADD CONSTRAINT guards_pkey PRIMARY KEY (key);


--
-- Name: history history_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.history
    ADD CONSTRAINT history_pkey PRIMARY KEY (revision, ordinal);


--
-- Name: keys keys_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.keys
    ADD CONSTRAINT keys_pkey PRIMARY KEY (key);


--
-- Name: leases leases_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.leases
    ADD CONSTRAINT leases_pkey PRIMARY KEY (id);


--
-- Name: meta meta_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.meta
    ADD CONSTRAINT meta_pkey PRIMARY KEY (id);


--
-- Name: once once_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.once
    ADD CONSTRAINT once_pkey PRIMARY KEY (key);


--
-- Name: posts posts_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.posts
    ADD CONSTRAINT posts_pkey PRIMARY KEY (until, caller, sequence);


--
-- Name: replies replies_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.replies
    ADD CONSTRAINT replies_pkey PRIMARY KEY (caller, sequence);


--
-- Name: staged staged_pkey; Type: CONSTRAINT; Schema: quorate; Owner: -
--

ALTER TABLE ONLY quorate.staged
    ADD CONSTRAINT staged_pkey PRIMARY KEY (id);


--
-- Name: keys_lease; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX keys_lease ON quorate.keys USING btree (lease) WHERE (lease <> 0);


--
-- Name: leases_expires; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX leases_expires ON quorate.leases USING btree (expires);


--
-- Name: meta_move_phase; Type: INDEX; Schema: quorate; Owner: -
--

CREATE UNIQUE INDEX meta_move_phase ON quorate.meta USING btree (move_phase);


--
-- Name: once_expires; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX once_expires ON quorate.once USING btree (expires);


--
-- Name: replies_at; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX replies_at ON quorate.replies USING btree (at);


--
-- Name: staged_id_mark; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX staged_id_mark ON quorate.staged USING btree (id_mark, id) WHERE (id_mark <> ''::text);


--
-- Name: staged_key_mark; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX staged_key_mark ON quorate.staged USING btree (key_mark, id) WHERE (key_mark <> ''::text);


--
-- Name: staged_lane; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX staged_lane ON quorate.staged USING btree (lane, id) WHERE (lane <> ''::text);


--
-- Name: staged_object; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX staged_object ON quorate.staged USING btree (object, id) WHERE (lane IS NULL);


--
-- Name: staged_object_lanes; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX staged_object_lanes ON quorate.staged USING btree (object, id) WHERE (lane IS NOT NULL);


--
-- Name: staged_refused; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX staged_refused ON quorate.staged USING btree (object, id) WHERE (error IS NOT NULL);


--
-- Name: staged_urgent; Type: INDEX; Schema: quorate; Owner: -
--

CREATE INDEX staged_urgent ON quorate.staged USING btree (object, id) WHERE is_urgent;


--
-- Name: staged staged_order; Type: TRIGGER; Schema: quorate; Owner: -
--

CREATE CONSTRAINT TRIGGER staged_order AFTER INSERT ON quorate.staged DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (new.is_open) EXECUTE FUNCTION quorate.number_staged();


--
-- PostgreSQL database dump complete
--


