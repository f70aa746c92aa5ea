/** Checks whether a PostgreSQL server is fit to be the backend. The checks change nothing. */
import { isCommitLockSql } from "../../backends/postgres/commit-sql.ts";
import type { Connection } from "../../backends/postgres/connection.ts";
import { failureOf } from "../../backends/postgres/errors.ts";
import { requireStore } from "../../backends/postgres/install.ts";
import { Listener } from "../../backends/postgres/listener.ts";
import { schemaSql } from "../../backends/postgres/schema.ts";
import { lacksRight, STANDBYS_SQL } from "../../backends/postgres/standbys.ts";
import { NOW_MS } from "../../backends/postgres/transactions/sql.ts";
import { QuorateError } from "../../base/errors.ts";
import { hostClock } from "../../host/clock.ts";
import { hostEntropy } from "../../host/entropy.ts";
import type { SqlConnect } from "../../base/ports/sql.ts";
import { pass, type Check, type Verdict } from "./check.ts";

/**
 * The check warns if a row has waited longer than this in the `staged` table. A connected client
 * normally processes each row within a second, except during an upgrade.
 */
const STAGED_SECONDS_MAX = 60;
/** The check warns if two clocks differ by more than this. */
const CLOCK_SECONDS_MAX = 2;
/** The check fails if the holder of the commit lock has been in its transaction for longer. */
const COMMIT_SECONDS_MAX = 2;

export interface Database {
  readonly connect: SqlConnect;
  readonly connection: Connection;
  readonly schema: string;
  readonly label: string;
}

/** Each query selects two columns: whether the check passed, and the value found. */
const SERVER_CHECKS: readonly (readonly [
  name: string,
  bad: Verdict,
  select: string,
  remedy: string,
])[] = [
  [
    "version",
    "fail",
    "current_setting('server_version_num')::integer >= 130000, current_setting('server_version')",
    "Use PostgreSQL 13 or later.",
  ],
  [
    "fsync",
    "warn",
    "current_setting('fsync') = 'on', current_setting('fsync')",
    "Turn it on. Without it a power cut loses acknowledged writes, unless the provider has its own storage for the log, as Neon has.",
  ],
  [
    "autovacuum",
    "warn",
    "current_setting('autovacuum') = 'on', current_setting('autovacuum')",
    "Turn it on. Without it the tables grow without limit.",
  ],
  [
    "logged payloads",
    "warn",
    `settings is null, coalesce('through ' || settings, 'none') from (select string_agg(name, ', ') settings from pg_settings
      where setting <> '0' and (name = 'log_parameter_max_length_on_error' or name = 'log_parameter_max_length' and exists (
        select from pg_settings where name = 'log_statement' and setting in ('mod', 'all')
          or name in ('log_min_duration_statement', 'log_min_duration_sample') and setting <> '-1'
          or name = 'log_transaction_sample_rate' and setting <> '0'))) logging`,
    "PostgreSQL writes parameters to its log, and they hold your payloads. Set log_parameter_max_length and log_parameter_max_length_on_error to 0.",
  ],
  [
    "standbys",
    "warn",
    STANDBYS_SQL,
    "No standby is synchronous, so a failover can lose acknowledged writes. Set synchronous_standby_names.",
  ],
  [
    "oldest transaction",
    "warn",
    "s < 60, s || ' s' from (select coalesce(max(extract(epoch from now() - xact_start)), 0)::integer s from pg_stat_activity) oldest",
    "End that transaction. It keeps vacuum from removing dead rows, which slows down keys that change often.",
  ],
  [
    "notification queue",
    "warn",
    "u < 0.01, round(100 * u) || ' % full' from pg_notification_queue_usage() u",
    "A listening session does not read, for example because its process is frozen. End that session. When the queue is full, no commit that notifies succeeds.",
  ],
  [
    "connections",
    "warn",
    "n >= 12, n || ' free' from (select current_setting('max_connections')::integer - count(datid) n from pg_stat_activity) free",
    "Each client process uses 3 connections. Raise max_connections, or use a pooler.",
  ],
];

export async function postgresChecks(database: Database): Promise<readonly Check[]> {
  const checks: Check[] = [];
  for (const [name, verdict, select, remedy] of SERVER_CHECKS) {
    const check = async (): Promise<Check> => {
      const [row] = await database.connection.query(
        `select * from (select ${select}) c (ok, found)`,
      );
      const found = row?.["found"] as string;
      return row?.["ok"] === true ? pass(name, found) : { name, verdict, found, remedy };
    };
    checks.push(await ifPermitted(name, check()));
  }
  checks.push(await checkClock(database));
  const schema = await checkSchema(database).catch((error: unknown) => {
    const { what, remedy } = QuorateError.is(error)
      ? error.failure
      : failureOf(error, database.label, "definite");
    return badSchema(what, remedy);
  });
  // The holder of the commit lock may be the reason why the schema could not be read.
  checks.push(schema, await ifPermitted("commit lock", checkCommitLock(database)));
  if (schema.verdict === "ok")
    for (const check of [checkStoreTime, checkStagedRows, checkOldestStagedRow])
      checks.push(await check(database));
  return [...checks, await checkNotifications(database)];
}

async function ifPermitted(name: string, check: Promise<Check>): Promise<Check> {
  try {
    return await check;
  } catch (error) {
    if (!lacksRight(error)) throw error;
    const remedy =
      "This role may not read PostgreSQL's statistics. Run the doctor with one that may.";
    return { name, verdict: "warn", found: "not checked", remedy };
  }
}

async function checkClock({ connection }: Database): Promise<Check> {
  const before = hostClock.wallMs();
  const [row] = await connection.query(`select ${NOW_MS} as time`);
  const time = Number(row?.["time"]);
  const seconds = Math.round(Math.max(0, before - time, time - hostClock.wallMs()) / 1_000);
  const [name, found] = ["clock", `differs from this machine's by ${seconds} s`];
  const remedy =
    "Synchronize both clocks, and let NTP slew instead of step. If the server's clock jumps ahead, locks expire before their holders know.";
  return seconds <= CLOCK_SECONDS_MAX
    ? pass(name, found)
    : { name, verdict: "warn", found, remedy };
}

async function checkCommitLock({ connection, schema }: Database): Promise<Check> {
  const [row] = await connection.query(
    `select pid, concat_ws(', ', usename, host(client_addr), state, wait_event) as holder, wait_event,
      current_setting('synchronous_standby_names') as standbys,
      round(extract(epoch from now() - xact_start)) as seconds
    from pg_locks join pg_stat_activity using (pid)
    where granted and ${isCommitLockSql(schema)} and datname = current_database()
      and xact_start < now() - interval '${COMMIT_SECONDS_MAX} s'`,
  );
  if (row === undefined) return pass("commit lock", "no long holder");
  const { pid, holder, seconds, standbys } = row as Readonly<Record<string, string>>;
  const found = `held by server process ${pid} (${holder}), whose transaction is ${seconds} s old`;
  const remedy =
    row["wait_event"] === "SyncRep"
      ? `Its commit waits for a synchronous standby (${standbys}). Bring that standby back, or change synchronous_standby_names. Do not end this process: the next commit would wait too.`
      : `No other process can commit. Run: select pg_terminate_backend(${pid})`;
  return { name: "commit lock", verdict: "fail", found, remedy };
}

async function checkStoreTime({ connection, schema }: Database): Promise<Check> {
  const [row] = await connection.query(
    `select (at - ${schema}.wall_ms()) / 1000 as seconds from ${schema}.present`,
  );
  const seconds = Number(row?.["seconds"]);
  const [name, found] = ["store time", `${seconds} s ahead of the server's clock`];
  const remedy =
    "The server's clock was set back. Schedules run early until the difference is gone. It shrinks by 3 minutes an hour.";
  return seconds <= CLOCK_SECONDS_MAX
    ? pass(name, found)
    : { name, verdict: "warn", found, remedy };
}

async function checkStagedRows({ connection, schema }: Database): Promise<Check> {
  const rows = `${schema}.staged where error is not null`;
  const [row] = await connection.query(`select count(*) from ${rows}`);
  const count = Number(row?.["count"]);
  const [name, found] = ["staged rows", `${count} set aside`];
  const remedy = `Your transactions committed them, but they could not be moved. See why: select * from ${rows}`;
  return count === 0 ? pass(name, found) : { name, verdict: "warn", found, remedy };
}

async function checkOldestStagedRow({ connection, schema }: Database): Promise<Check> {
  const [row] = await connection.query(
    `select coalesce(${NOW_MS} - min(at), 0) / 1000 as seconds from ${schema}.staged where error is null`,
  );
  const seconds = Number(row?.["seconds"]);
  const [name, found] = ["oldest staged row", `${seconds} s`];
  if (seconds <= STAGED_SECONDS_MAX) return pass(name, found);
  const remedy =
    "No client has moved the row. Keep a worker running, and pass { logger } to see its errors.";
  return { name, verdict: "warn", found, remedy };
}

async function checkSchema({ connection, schema, label }: Database): Promise<Check> {
  const { layout } = await requireStore(connection, schema, label);
  const rows = await connection.query(
    `select proname as name, has_function_privilege(oid, 'execute') as allowed from pg_proc where pronamespace = '${schema}'::regnamespace
    union all
    select relname, relkind <> 'r' or (select bool_and(has_table_privilege(oid, needed))
      from unnest('{select,insert,update,delete,truncate}'::text[]) needed) from pg_class where relnamespace = '${schema}'::regnamespace`,
  );
  const allowed = new Map(rows.map((row) => [row["name"], row["allowed"]]));
  const created =
    /^create (?:or replace \w+|(?:unlogged )?table|index(?: if not exists)?) (?:\w+\.)?(\w+)/gm;
  const names = [...schemaSql(schema).matchAll(created)].map(([, name]) => name);
  const missing = names.filter((name) => !allowed.has(name)).join(", ");
  if (missing !== "")
    return badSchema(
      `lacks ${missing}`,
      "Run the script of quorate postgres init --print. It restores functions and views. Restore tables from a backup.",
    );
  const denied = names.filter((name) => allowed.get(name) !== true).join(", ");
  if (denied === "") return pass("schema", `${schema}, layout ${layout}`);
  return badSchema(`rights are missing on ${denied}`, "Grant this role all privileges on them.");
}

function badSchema(found: string, remedy: string): Check {
  return { name: "schema", verdict: "fail", found, remedy };
}

async function checkNotifications({ connect, connection, schema }: Database): Promise<Check> {
  const listener = new Listener({
    connect,
    clock: hostClock,
    entropy: hostEntropy,
    schema,
    channel: "",
    ownChannel: "",
    sender: connection,
    onNotice: () => {},
    onOwn: () => {},
    needsNotices: () => false,
    changed: () => {},
    onUnsupported: () => {},
  });
  const arrive = await listener.probe(hostClock).catch(() => false);
  listener.connection.close();
  if (arrive) return pass("notifications", "arrive");
  const remedy =
    "This is usual behind a transaction pooler. Everything works, but a process that waits polls up to 50 times a second. Connect directly to avoid that.";
  return { name: "notifications", verdict: "warn", found: "do not arrive", remedy };
}
