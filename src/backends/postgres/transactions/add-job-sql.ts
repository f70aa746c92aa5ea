/**
 * The public SQL function `add_job`. It is a producer that has only the name of its queue, and the
 * only SQL that knows a primitive. It checks and encodes a call, and the queue's procedure does the rest.
 *
 * Invariants:
 * - I1 It stages the same call as `add` with `tx`.
 * - I2 Its limits are within those of the procedure, which therefore accepts the call.
 * - I3 It names a version of that procedure, so a new version needs a migration.
 */
import { DATA_DEPTH_MAX } from "../../../contract/json-data.ts";
import { DURATION_MS_MAX } from "../../../contract/retry-options.ts";
import { REQUEST_BYTES_MAX } from "../../../contract/validate.ts";
import { QUEUE } from "../../../mechanisms/assignment/queue/definition.ts";
import { keys, PRIORITY_MAX } from "../../../mechanisms/assignment/queue/layout.ts";
import { queueSteps } from "../../../mechanisms/assignment/queue/procedures.ts";
import { NAMESPACES } from "../../../mechanisms/kit/values/name.ts";
import { NAME_BYTES_MAX } from "./sql.ts";

/** A value costs at most 6 steps, so a payload stays within `RECORD_STEPS_MAX`. */
const VALUES_MAX = 100_000;

const utf8 = (text: string): string => `convert_to(${text}, 'UTF8')`;
const keyPart = (text: string): string =>
  `replace(replace(${text} collate "C", '%', '%25'), '/', '%2F')`;
const byteString = (text: string): string =>
  `('"' || escaped(${text}, chr(92) || 'u00') || '"')::json`;
const mark = (letter: string, text: string): string =>
  `encode(${utf8(`'${letter}' || ${text}`)}, 'escape')`;
const refuse = (condition: string, what: string, remedy: string): string =>
  `if ${condition} then raise invalid_parameter_value using
    message = format('queue %s: ${what}. ${remedy}', left(queue, 100), inexact); end if;`;
const requirePart = (name: string, part: string): string =>
  refuse(
    `length(${utf8(part)}) not between 1 and 512`,
    `${name} is empty or too long`,
    "Give 1 to 512 bytes.",
  );
const requireForPolicy = (name: string): string =>
  refuse(
    `${name} is null and policy->>'${name}' = 'true'`,
    `its policy needs a ${name}`,
    `Pass ${name} => a text that is not null, or change the policy with set-policy.`,
  );

export const addJobSql = (schema: string): string => `
-- With the sign %, this is encodeURIComponent.
create or replace function ${schema}.escaped(given text, sign text) returns text language plpgsql stable strict as $$ begin
  return (select coalesce(string_agg(case when chr(least(code, 127)) collate "C" ~ '[-A-Za-z0-9_.!~*''()]'
      then chr(code) else sign || lpad(upper(to_hex(code)), 2, '0') end, '' order by n), '')
    from ${utf8("given")} raw, generate_series(0, length(raw) - 1) n, get_byte(raw, n) code);
end $$;

-- Adds a job when the caller's transaction commits, and returns its id.
create or replace function ${schema}.add_job(queue text, payload jsonb default null, id text default null,
  replace boolean default null, delay interval default null, at timestamptz default null, priority integer default null,
  key text default null, tenant text default null, weight float8 default null, namespace text[] default null)
returns text language plpgsql set search_path = ${schema}, pg_temp set extra_float_digits = 1 as $$
declare
  -- Variables would inherit the collation of an argument, and some collations allow no search.
  store text collate "default" := (select m.id || current_database() || m.layout from meta m);
  space text collate "default" := array_to_string(array(select '${NAMESPACES}/' || ${keyPart("part")} || '/' from unnest(namespace) part), '');
  prefix text := '${QUEUE.keyPrefix}/' || ${keyPart("queue")} || '/';
  owner text collate "default" := escaped(space || '${QUEUE.name} ' || queue, '%');
  delay_ms float8 := extract(epoch from delay) * 1000;
  parts bigint; inexact text; reply text collate "default"; policy json; job json; step json;
begin
  ${refuse("store is null", `the tables of the schema ${schema} are empty`, "Run quorate postgres init.")}
  ${refuse("(queue = '' or '' = any (coalesce(namespace, '{}'))) is not false", "its name or namespace is empty or null", "Give non-empty text.")}
  ${refuse(`length(owner) > ${NAME_BYTES_MAX}`, "its name and namespace are too long", `Give at most ${NAME_BYTES_MAX} bytes, percent-encoded.`)}
  ${requirePart("id", "id")}
  ${requirePart("key", keyPart("key"))}
  ${requirePart("tenant", keyPart("tenant"))}
  ${refuse("ascii(id) = ascii('#')", "id begins with #, as job numbers do", "Give another id.")}
  ${refuse("replace and id is null", "replace needs an id", "Give the id of the job to be replaced.")}
  ${refuse(`priority not between -${PRIORITY_MAX} and ${PRIORITY_MAX}`, "priority is out of range", `Give -${PRIORITY_MAX} to ${PRIORITY_MAX}.`)}
  ${refuse("weight not between 0.1 and 10000", "weight is out of range", "Give 0.1 to 10,000.")}
  ${refuse("weight is not null and tenant is null", "weight needs a tenant", "Pass tenant too.")}
  ${refuse("at is not null and delay is not null", "at and delay are both set", "Give one of them.")}
  ${refuse(`delay_ms not between 0 and ${DURATION_MS_MAX}`, "delay is out of range", "Give 0 to 100 years.")}
  ${refuse("not isfinite(at) or at >= '5000-01-01Z'", "at is out of range", "Give a finite time before the year 5000.")}
  ${refuse(`length(${utf8("payload::text")}) > ${REQUEST_BYTES_MAX}`, `the payload is longer than ${REQUEST_BYTES_MAX} bytes`, "Store the data elsewhere.")}
  ${refuse(`jsonb_path_exists(payload, 'strict $.**{${DATA_DEPTH_MAX}}')`, `the payload has over ${DATA_DEPTH_MAX} levels`, "Pass such data as one string.")}
  select count(*), min(left(part::text, 40)) filter (where case when jsonb_typeof(part) <> 'number' or part = '0' then false
    when abs(part::numeric) not between 1e-307 and 1e308 then true else part::float8::text::numeric <> part::numeric end)
  into parts, inexact from jsonb_path_query(payload, 'strict $.**') part;
  ${refuse(`parts > ${VALUES_MAX}`, `the payload has over ${VALUES_MAX} values`, "Pass such data as one string.")}
  ${refuse("inexact is not null", "the payload has the number %s, which JavaScript would round", "Cast it to text or float8.")}
  -- A current read would fail to serialize whenever a worker has come or gone.
  reply := values_of(json_build_array(encode(${utf8(`space || prefix || '${keys.policy}'`)}, 'escape'))::text, true, null);
  begin
    policy := convert_from(bytes(substr(reply, strpos(reply, ' '))::json->>0), 'UTF8')::json->'policy';
  exception when data_exception then null; -- The queue ignores an unreadable policy too.
  end;
  ${requireForPolicy("key")}
  ${requireForPolicy("tenant")}
  id := coalesce(id, gen_random_uuid()::text);
  select json_object_agg(name, value) into job from (values ('payload', payload::json), ('priority', to_json(priority)),
    ('id', ${byteString("id")}), ('key', ${byteString(keyPart("key"))}),
    ('weight', to_json(weight)), ('tenant', ${byteString(keyPart("tenant"))})) fields (name, value) where value is not null;
  select json_object_agg(name, value) into step from (values ('do', '"add"'), ('prefix', ${byteString("prefix")}),
    ('job', job), ('replace', to_json(replace)), ('delayMs', to_json(coalesce(delay_ms, 0))),
    ('atMs', to_json(ceil(extract(epoch from at)::numeric * 1000)))) fields (name, value) where value is not null;
  perform stage(store, owner, '${queueSteps.name}', json_build_object('procedure', '${queueSteps.name}',
    'args', json_build_array(step), 'prefix', ${byteString("space")})::text, null, (replace is true)::text,
    case when tenant is not null then json_build_array(${mark("t", keyPart("tenant"))}, ${mark("i", "id")}, ${mark("k", keyPart("key"))})::text end);
  return id;
end $$;
`;
