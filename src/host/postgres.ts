/**
 * Connects to PostgreSQL through `pg`, an optional peer dependency that is loaded only when
 * connecting by URL. The required types are declared here instead of being imported from `pg`.
 */
import { driverError } from "./driver-error.ts";
import type { SqlConnect, SqlEvents, SqlRow, SqlSession } from "../base/ports/sql.ts";

/** The subset of `pg.Pool` that Quorate uses. */
export interface PgPool {
  connect(
    done: (
      error: Error | undefined,
      client: PgClient | undefined,
      release: (destroy: boolean) => void,
    ) => void,
  ): void;
  readonly totalCount: number;
  readonly options?: { readonly max?: number | undefined } | undefined;
}

/** The subset of `pg.Client` that Quorate uses. */
export interface PgClient {
  query(text: string, values?: unknown[]): Promise<unknown>;
  on(event: "error", listener: () => void): unknown;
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

const CONNECT_MS = 10_000;
const KEEP_ALIVE_MS = 30_000;

/**
 * Takes connections from `pool`. They are destroyed after use, because they may have an active
 * LISTEN or be broken.
 */
export function fromPool(pool: PgPool): SqlConnect {
  return (events) =>
    new Promise((resolve, reject) => {
      // Use the callback form, which runs before `pg` reads the rest of the packet. An error in
      // that packet would crash the process if no listener were attached yet.
      pool.connect((error, client, release) => {
        if (client === undefined) return reject(error);
        const end = (): void => {
          // Keep the process alive, because `pool.end()` waits for this connection to close.
          client.ref?.();
          release(true);
        };
        resolve(sessionOf(client, events, end));
      });
    });
}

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
  const settings = {
    connectionString: url,
    connectionTimeoutMillis: CONNECT_MS,
    // An idle client sends no statements, so a firewall might forget its connections.
    keepAlive: true,
    keepAliveInitialDelayMillis: KEEP_ALIVE_MS,
    fallback_application_name: "quorate",
  };
  return fromClients(() => new pg.Client(settings));
}

/** Connects with the settings of `pool`, but takes none of its connections. */
export function besidePool(pool: PgPool): SqlConnect {
  const { Client } = pool as { readonly Client?: new (settings: unknown) => OwnClient };
  return Client === undefined ? fromPool(pool) : fromClients(() => new Client(pool.options));
}

interface OwnClient extends PgClient {
  connect(): Promise<unknown>;
  end(): Promise<unknown>;
}

function fromClients(create: () => OwnClient): SqlConnect {
  return async (events) => {
    const client = create();
    // An error may arrive in the same packet that completes the connection. Without a listener it
    // would end the process.
    client.on("error", () => {});
    const end = (): void => void client.end().catch(() => {});
    await client.connect().catch((error: unknown) => {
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
  client.unref?.();
  return {
    query: async (text, values) => {
      client.ref?.();
      try {
        const answer = await client.query(text, values as unknown[] | undefined);
        const results = [answer].flat() as { readonly rows: readonly SqlRow[] }[];
        return results.findLast(({ rows }) => rows.length > 0)?.rows ?? [];
      } finally {
        client.unref?.();
      }
    },
    close: end,
  };
}
