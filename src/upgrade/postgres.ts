/**
 * Upgrades the tables of PostgreSQL from layout 1, which data formats 1 and 2 share.
 *
 * In data format 1, a key of `once` that was used with `tx` is a row with only a hash of its name. Such
 * a row cannot become a key. It stays until it expires, and holds the record that the key would have.
 */
import { KEPT_EFFECT_KEY } from "../contract/formats.ts";

/** The script raises this SQLSTATE, and changes nothing, if it cannot upgrade the schema. */
export const NOT_UPGRADABLE = "QR012";

/** The fields that the record of every such row has. The row's own expiry applies. */
const DONE = `"layout":1,"claim":"","salt":"${KEPT_EFFECT_KEY}","attempt":1,"until":0,"keep":${Number.MAX_SAFE_INTEGER},"done":true`;

/** All functions of layout 1, except `add_job`. Users may have granted rights on that one. */
const FUNCTIONS =
  `announce answer answer_posts apply begin_commit begin_load bound bytes changes changes_since
  claim claim_once commit commit_round compact create_store decide discard_page end_lease escaped evict_stuck
  finish_key has_data has_store hold_serving holds inquire is_copied is_serving keep_time keep_turn last_staged
  lock_key lock_posts missing move now_ms number_staged packed pages peek post posts_for raise_guard read read_keys
  recover refusal refusals remember require_serving resign rewrite_keys scan set_guard show_move shown skips_of
  snapshot stage sync take_lock term tidy values_of wait_for wall_ms withdraw write write_round`.split(
    /\s+/,
  );

/** Returns the statements for a PL/pgSQL block. The caller then creates the executor's tables and all functions. */
export function fromLayout1Sql(schema: string): string {
  const hasColumn = (table: string, column: string): string =>
    `exists (select from pg_attribute where attrelid = to_regclass('${schema}.${table}') and attname = '${column}')`;
  const refuse = (what: string, remedy: string): string =>
    `raise sqlstate '${NOT_UPGRADABLE}' using message = '${what}', hint = '${remedy}';`;
  return `
if not (${hasColumn("staged", "refused_by")} and ${hasColumn("meta", "move_phase")} and ${hasColumn("meta", "lead_ms")}) then
  ${refuse("is older than data format 1", "Use the version that wrote it.")}
end if;
if exists (select from ${schema}.meta where move_phase not in ('none', 'reopened', 'opened', 'discarded')) then
  ${refuse("takes part in a move that an earlier release has begun", "Finish or cancel the move with that release.")}
end if;
declare old regprocedure;
begin
  for old in select oid from pg_proc where pronamespace = '${schema}'::regnamespace and proname = any ('{${FUNCTIONS.join()}}') loop
    begin
      execute 'drop function ' || old;
    -- A view or a trigger uses this function, so it is replaced in place.
    exception when dependent_objects_still_exist then null;
    end;
  end loop;
end;
drop table ${schema}.posts, ${schema}.executor;
alter table ${schema}.meta add column if not exists skips jsonb not null default '[]',
  add column data_format integer not null default 0,
  add column hashed_keys_until bigint not null default 0;
alter table ${schema}.staged add column if not exists object text not null default '',
  add column if not exists is_open boolean not null default false,
  add column if not exists is_urgent boolean not null default false,
  add column if not exists lane text collate "C",
  add column if not exists id_mark text collate "C",
  add column if not exists key_mark text collate "C";
if ${hasColumn("once", "print")} then
  alter table ${schema}.once alter column expires set default 0, add column is_running boolean not null default false,
    add column staged bigint, add column written text, add column value text;
  update ${schema}.once set value = encode(convert_to('{${DONE},"print":' || to_json(print)::text
    || case when result = '{}' then '}' else ',' || substr(result, 2) end, 'UTF8'), 'escape');
  alter table ${schema}.once drop column print, drop column result;
  ${noteHashedKeysSql(schema)}
end if;
`;
}

/** Returns the statement that records until when rows of `once` stand for keys. */
export function noteHashedKeysSql(schema: string): string {
  return `update ${schema}.meta set hashed_keys_until = last
    from (select max(expires) last from ${schema}.once where written is null and value is not null) found
    where last > hashed_keys_until;`;
}

/** Creates the function that returns the record of such a row, for the name of a key. */
export function hashedKeySql(schema: string, nowMs: string): string {
  return `
-- Data format 1 hashed the name as the inside of a JSON string, with one character for each byte.
create or replace function ${schema}.hashed_key(name text) returns text language plpgsql stable as $$ begin
  return (select value from ${schema}.once where written is null and expires > ${nowMs} and key = (
    select sha256(convert_to(string_agg(case when code between 1 and 127 then left(substr(to_json(chr(code))::text, 2), -1)
      else chr(92) || 'u00' || lpad(to_hex(code), 2, '0') end, '' order by n), 'UTF8'))
    from decode(name, 'escape') raw, generate_series(0, length(raw) - 1) n, get_byte(raw, n) code));
end $$;
`;
}

type Row = Readonly<Record<string, unknown>>;

const NEW_STAGED_COLUMNS = {
  object: "",
  is_open: false,
  is_urgent: false,
  lane: null,
  id_mark: null,
  key_mark: null,
};

/**
 * Converts a row of an export file, as `fromLayout1Sql` converts those of the tables. The result has all
 * columns in their order, because an import compares it with the loaded row.
 */
export function upgradeRow(table: string, row: Row): Row {
  if (table === "staged" && !("object" in row)) return { ...row, ...NEW_STAGED_COLUMNS };
  const { key, expires, print, result } = row;
  if (table !== "once" || typeof result !== "string") return row;
  const rest = result === "{}" ? "}" : `,${result.slice(1)}`;
  // The result is ASCII, so only a backslash needs an escape.
  const value = `{${DONE},"print":${JSON.stringify(print)}${rest}`.replaceAll("\\", "\\\\");
  return { key, expires, is_running: false, staged: null, written: null, value };
}
