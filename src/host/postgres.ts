/**
 * Connects to PostgreSQL through `pg`, an optional peer dependency that is loaded only when
 * connecting by URL. The public types are declared here instead of being imported from `pg`.
 */
import type { Client } from "pg";
import { driverError } from "./driver-error.ts";
import type { SqlConnect, SqlEvents, SqlRow, SqlSession, SqlStatement } from "../base/ports/sql.ts";

/** A `pg.Pool`. Quorate opens its own connections with the pool's settings and hooks. */
export interface PgPool {
  readonly totalCount: number;
  readonly options: object;
}

/** The subset of `pg.Client` that Quorate uses. */
interface PgClient {
  connect(): Promise<unknown>;
  end(): Promise<unknown>;
  query(text: string, values?: unknown[]): Promise<unknown>;
  on(event: "error", listener: () => void): unknown;
  on(event: "notice", listener: (notice: { routine?: string | undefined }) => void): unknown;
  on(
    event: "notification",
    listener: (message: {
      channel: string;
      payload?: string | undefined;
      processId: number;
    }) => void,
  ): unknown;
  ref?(): void;
  unref?(): void;
}

/** The parts with which a `pg.Pool` makes a connection. */
interface PoolParts extends PgPool {
  readonly Client: new (settings: object) => PgClient;
  readonly options: {
    onConnect?(client: PgClient): unknown;
    verify?(client: PgClient, done: (error?: unknown) => void): void;
  };
  emit(event: "connect", client: PgClient): unknown;
}

const CONNECT_MS = 10_000;
const KEEP_ALIVE_MS = 30_000;

/** The bundler of Next.js treats a missing module as optional only if `try` surrounds its import. */
async function loadPg() {
  try {
    return await import("pg");
  } catch (error) {
    throw driverError("PostgreSQL backend", "pg", error);
  }
}

/** Returns a function that connects to `url`. Errors: BACKEND_MISSING (definite). */
export async function fromUrl(url: string): Promise<SqlConnect> {
  const { default: pg } = await loadPg();
  // `pg` does not read this parameter of libpq from a URL.
  const parameters = new URLSearchParams(/\?.*/s.exec(url)?.[0]);
  const binding = parameters.get("channel_binding") ?? "disable";
  const settings = {
    // `pg` would read a file of this name. To libpq, it means the usual authorities.
    connectionString: url.replace(/(?<=[?&])sslrootcert=system(?=&|$)/, "sslmode=verify-full"),
    connectionTimeoutMillis: CONNECT_MS,
    enableChannelBinding: binding !== "disable",
    // An idle client sends no statements, so a firewall might forget its connections.
    keepAlive: true,
    keepAliveInitialDelayMillis: KEEP_ALIVE_MS,
    fallback_application_name: "quorate",
  };
  return fromClients(() => {
    const client = new pg.Client(settings);
    if (binding === "require") requireChannelBinding(client);
    return client;
  });
}

/** `pg` only prefers channel binding. This ends any other login before it has used the password. */
function requireChannelBinding(client: Client): void {
  const { connection } = client;
  const state = client as { readonly saslSession?: { readonly mechanism: string } | null };
  let isBound = false;
  const isBinding = (): boolean => state.saslSession?.mechanism === "SCRAM-SHA-256-PLUS";
  const refuse = (): void => {
    connection.emit("error", new Error("the login would not use channel binding"));
    connection.stream.destroy();
  };
  connection.on("authenticationCleartextPassword", refuse).on("authenticationMD5Password", refuse);
  connection.on("authenticationSASLContinue", () => isBinding() || refuse());
  connection.on("authenticationSASLFinal", () => (isBound = isBinding()));
  connection.once("readyForQuery", () => isBound || refuse());
}

export function isPool(given: unknown): given is PoolParts {
  const { Client, totalCount } = (given ?? {}) as Partial<PoolParts>;
  return typeof Client === "function" && typeof totalCount === "number";
}

/**
 * Connects with the settings and hooks of `pool`, but takes none of its connections. After a loss,
 * a replacement from the pool would queue behind transactions that are waiting for Quorate.
 */
export function besidePool(pool: PoolParts): SqlConnect {
  const { options } = pool;
  // A hook may switch to a role with fewer privileges.
  const prepare = async (client: PgClient): Promise<void> => {
    await options.onConnect?.(client);
    pool.emit("connect", client);
    if (options.verify === undefined) return;
    await new Promise<void>((resolve, reject) =>
      options.verify?.(client, (error) => (error ? reject(error) : resolve())),
    );
  };
  return fromClients(() => new pool.Client(options), prepare);
}

function fromClients(
  create: () => PgClient,
  prepare?: (client: PgClient) => Promise<void>,
): SqlConnect {
  return async (events) => {
    const client = create();
    // An error may arrive in the same packet that completes the connection. Without a listener it
    // would end the process.
    client.on("error", () => {});
    const end = (): void => void client.end().catch(() => {});
    await client
      .connect()
      .then(() => prepare?.(client))
      .catch((error: unknown) => {
        end();
        throw error;
      });
    return sessionOf(client, events, end);
  };
}

function sessionOf(client: PgClient, events: SqlEvents, end: () => void): SqlSession {
  client.on("error", () => events.broken());
  client.on("notification", ({ channel, payload, processId }) =>
    events.notified(channel, payload ?? "", processId),
  );
  // If somebody cancels the wait for a synchronous standby, PostgreSQL only warns, and reports success.
  let lacksStandby = false;
  client.on("notice", ({ routine }) => (lacksStandby ||= routine === "SyncRepWaitForLSN"));
  client.unref?.();
  return {
    query: async (text, before) => {
      client.ref?.();
      try {
        const answer = await (before ? queryAfter(client, before, text) : client.query(text));
        if (lacksStandby) throw new Error("the wait for the synchronous standby was cancelled");
        const results = [answer].flat() as { readonly rows: readonly SqlRow[] }[];
        return results.findLast(({ rows }) => rows.length > 0)?.rows ?? [];
      } finally {
        client.unref?.();
      }
    },
    bytesRead: () => (client as unknown as WiredClient).connection?.stream?.bytesRead ?? 0,
    close: end,
  };
}

/** The methods with which a query object of `pg` writes messages. `pg-cursor` uses them too. */
interface Wire {
  readonly stream: { readonly bytesRead?: number; cork?(): void; uncork?(): void };
  parse(message: { text: string }): void;
  bind(message: { values: string[] | undefined }): void;
  execute(message: object): void;
  sync(): void;
  query(text: string): void;
}

type Done = (error: Error | null | undefined, answer?: unknown) => void;

interface WiredClient {
  readonly connection?: Partial<Wire>;
  readonly constructor: { readonly Query?: new (text: string, done: Done) => object };
  query(query: object): unknown;
}

/**
 * `pg` waits for each reply before it sends the next query. So the first query object writes all
 * messages, and the second only receives the reply to `text`.
 */
async function queryAfter(
  client: PgClient,
  before: readonly SqlStatement[],
  text: string,
): Promise<unknown> {
  const wired = client as unknown as WiredClient;
  const { Query } = wired.constructor;
  if (Query === undefined || wired.connection?.parse === undefined) {
    // Such a client, for example that of pg-native, needs a round trip for each statement.
    for (const each of before) await client.query(each.text, each.values);
    return await client.query(text);
  }
  const run = (shown: string, submit: (wire: Wire) => void): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const done: Done = (error, answer) => (error ? reject(error) : resolve(answer));
      wired.query(Object.assign(new Query(shown, done), { submit }));
    });
  let onWritten: () => void;
  // The second object is queued before a reply can arrive, and in the async context of the caller.
  const second = new Promise<void>((resolve) => (onWritten = resolve)).then(() =>
    run(text, () => {}),
  );
  const first = run(before.map((each) => each.text).join("; "), (wire) => {
    wire.stream.cork?.();
    for (const each of before) {
      wire.parse({ text: each.text });
      wire.bind({ values: each.values });
      wire.execute({});
    }
    wire.sync();
    wire.query(text);
    wire.stream.uncork?.();
    onWritten();
  });
  return (await Promise.all([first, second]))[1];
}
