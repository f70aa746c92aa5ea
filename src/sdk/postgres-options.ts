/** Validates the options of `postgres()`. Does no I/O. */
import { fail } from "../base/errors.ts";
import { requireKnownOptions, formatValue } from "../contract/call-options.ts";
import { besidePool, fromUrl, isPool, type PgPool } from "../host/postgres.ts";
import type { SqlConnect } from "../base/ports/sql.ts";
import { hostSha256 } from "../host/digest.ts";
import { fingerprint } from "../mechanisms/kit/values/fingerprint.ts";
import { redactUrl, requireEncodedPassword } from "./address.ts";

/** Options for `postgres()`. Set either `pool` or `url`. */
export interface PostgresOptions {
  /**
   * Your own `pg.Pool`. Quorate opens 3 connections with its settings and hooks. They do not count
   * against the pool's `max`, and last until `q.close()`. Quorate never ends the pool.
   */
  readonly pool?: PgPool | undefined;
  /** A connection string in the format of `pg`. */
  readonly url?: string | undefined;
  /** The schema for Quorate's tables. Default: `quorate`. In a URL, use `?quorate_schema=NAME`. */
  readonly schema?: string | undefined;
}

export interface PostgresTarget {
  readonly label: string;
  /** See `Backend.id`. */
  readonly id: string;
  readonly schema: string;
  /** The name of the database, or "" if the options do not give it. */
  readonly database: string;
  /** Set if the URL may not mean what its author expects. */
  readonly warning?: string | undefined;
  /** Loads the driver. */
  readonly driver: () => Promise<SqlConnect>;
}

const OBJECT = "backend postgres";
/** The parameters of a URL that have an effect. `pg` ignores all others in silence. */
const PARAMETERS = [
  ...["quorate_schema", "host", "port", "user", "password", "options", "application_name"],
  ...["ssl", "sslmode", "sslrootcert", "sslcert", "sslkey", "sslnegotiation", "uselibpqcompat"],
  ...["statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout", "query_timeout"],
  ...["fallback_application_name", "client_encoding"],
];
/**
 * `fromUrl` uses the first. The others tune the pools, sockets and queries of other clients, or ask
 * for what Quorate does anyway. Any further parameter may be a misspelt demand for TLS, so it is refused.
 */
const OTHER_PARAMETERS = [
  /^channel_binding=(require|prefer|disable)$/,
  /^(connect|pool|socket|idle|tcp_user)_timeout=/,
  /^(connection_limit|max_connections|pool|pgbouncer|prepare|statement_cache_size|supa)=/,
  /^keepalives(_idle|_interval|_count)?=/,
  /^(schema|timezone)=/,
  /^target_session_attrs=(any|read-write|primary)$/,
  /^gssencmode=(disable|prefer)$/,
];

/** Resolves the options to a connection target. Throws INVALID for an invalid option. */
export function postgresTarget(options: PostgresOptions = {}): PostgresTarget {
  requireKnownOptions(OBJECT, options, { pool: true, url: true, schema: true });
  const { pool, url } = options;
  if (pool === undefined && typeof url === "string" && isPostgresUrl(url)) {
    requireEncodedPassword(url);
    requireOneHost(url);
    requireKnownParameters(url);
    const schema = schemaName(options.schema ?? schemaIn(url));
    const isChosen = (options.schema ?? schemaIn(url)) !== undefined;
    const warning = isChosen ? undefined : schemaWarning(url);
    return { ...namesOf(url, schema), schema, warning, driver: () => fromUrl(url) };
  }
  if (url !== undefined || !isPool(pool)) {
    const remedy = 'Give { pool } with a pg.Pool, or { url: "postgres://USER@HOST/DATABASE" }.';
    throw fail("INVALID", { object: OBJECT, what: "needs either a pool or a url", remedy });
  }
  const schema = schemaName(options.schema ?? schemaIn(urlOf(pool)));
  const driver: PostgresTarget["driver"] = () => Promise.resolve(besidePool(pool));
  const { user } = pool.options as { readonly user?: unknown };
  return { ...namesOf(urlOf(pool), schema, user), schema, driver };
}

function schemaIn(url: string): string | undefined {
  return /[?&]quorate_schema=([^&]*)/.exec(url)?.[1];
}

/** Applications that Prisma's `schema` keeps apart would share their queues and locks. */
function schemaWarning(url: string): string | undefined {
  if (!/[?&]schema=(?!public(&|$))/.test(url)) return undefined;
  return "has the parameter schema, but Quorate uses the schema quorate, as does every application in this database. To confirm or change that, add quorate_schema=NAME.";
}

function requireOneHost(url: string): void {
  if (!/^[a-z]+:\/\/([^/?@]*@)?[^/?@]*,[^/?@]*([/?]|$)/.test(url)) return;
  const remedy = "Give one address that always leads to the primary, such as that of a proxy.";
  const what = "has several hosts, which pg does not support";
  throw fail("CONFIG", { object: `url ${redactUrl(url)}`, what, remedy });
}

function requireKnownParameters(url: string): void {
  const query = /\?(.*)/s.exec(url)?.[1] ?? "";
  const given = new URLSearchParams(query);
  const isUsed = (name: string): boolean =>
    given.getAll(name).length === 1 &&
    (PARAMETERS.includes(name) ||
      OTHER_PARAMETERS.some((pattern) => pattern.test(`${name}=${given.get(name)}`)));
  const names = [...new Set(given.keys())].filter((name) => !isUsed(name));
  if (names.length === 0) return;
  // Before an @, the name may be part of a password.
  const shown = query.includes("@")
    ? "parameter"
    : `parameter${names.length > 1 ? "s" : ""} ${names.join(", ")}`;
  const what = `has the ${shown}, which pg would ignore as unknown or repeated`;
  const remedy = `Remove the ${shown} from the URL that you give to Quorate. To keep the URL, use connect(postgres({ pool })). Quorate's schema is set with quorate_schema, and TLS with sslmode.`;
  throw fail("CONFIG", { object: `url ${redactUrl(url)}`, what, remedy });
}

export function isPostgresUrl(url: string): boolean {
  return /^postgres(ql)?:\/\//.test(url);
}

/** Returns the schema name. Throws INVALID unless the name is safe to use in SQL without quotes. */
export function schemaName(given: unknown = "quorate"): string {
  if (typeof given === "string" && /^(?!pg_|public$)[a-z_][a-z0-9_]{0,62}$/.test(given))
    return given;
  throw fail("INVALID", {
    object: OBJECT,
    what: `schema is ${formatValue(given)}`,
    remedy:
      "Name a schema that only Quorate uses, with up to 63 lower-case letters, digits and underscores.",
  });
}

function namesOf(
  url: string,
  schema: string,
  user: unknown = "",
): Pick<PostgresTarget, "label" | "id" | "database"> {
  const label = redactUrl(url) + (schema === "quorate" ? "" : `?quorate_schema=${schema}`);
  const database = /^[a-z]+:\/\/[^/]*\/([^?]*)/.exec(url)?.[1] ?? "";
  return { label, database, id: fingerprint([url, schema, user], hostSha256) };
}

function urlOf({ options }: PgPool): string {
  const given = options as Readonly<Record<string, string | undefined>>;
  const { connectionString, host = "localhost", port = "5432", database = "" } = given;
  return connectionString ?? `postgres://${host}:${port}/${database}`;
}
