/**
 * Gives each round a store. All flush before they reply.
 *
 * - A round gets a new database of PostgreSQL, or a new Redis, so no two sides share stored data.
 * - A Quorate server must stay warm, so it serves all rounds of one load of its own build.
 */
import { startServer } from "../postgres-server.ts";
import { allThreadsMs } from "../process-usage.ts";
import { type BenchServer, startQuorate, startRedis } from "../servers.ts";
import type { Build } from "./builds.ts";

export interface Store {
  readonly url: string;
  /** The totals since the server's start. Only PostgreSQL reports its WAL. */
  usage(): Promise<{ readonly cpuMs: number; readonly walBytes: number }>;
}

export interface Stores extends AsyncDisposable {
  withStore<T>(use: (store: Store) => Promise<T>): Promise<T>;
}

/**
 * The process that flushes the WAL first sleeps for 2 ms, and holds the WAL's write lock meanwhile. With no
 * siblings required, it always does. Commits that arrive during the sleep share that flush. On a slow disk
 * they would wait for the next one, so these settings are kinder to concurrent commits.
 */
const SLOW_FLUSH = ["commit_delay=2000", "commit_siblings=0"];

export async function postgresStores(maxConnections: number, isSlow: boolean): Promise<Stores> {
  const server = await startServer(maxConnections, isSlow ? SLOW_FLUSH : []);
  return {
    withStore: (use) => server.withDatabase((url) => use({ url, usage: () => server.usage() })),
    [Symbol.asyncDispose]: () => server.stop(),
  };
}

export function redisStores(): Stores {
  return {
    withStore: async (use) => {
      const server = await startRedis();
      return await use(storeOf("redis", server)).finally(() => server.remove());
    },
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

export async function serverStores({ cli }: Build): Promise<Stores> {
  const server = await startQuorate({ cli });
  return {
    withStore: (use) => use(storeOf("quorate", server)),
    [Symbol.asyncDispose]: () => server.remove(),
  };
}

function storeOf(scheme: string, { host, port, pid }: BenchServer): Store {
  return {
    url: `${scheme}://${host}:${port}`,
    usage: () => Promise.resolve({ cpuMs: allThreadsMs(pid), walBytes: Number.NaN }),
  };
}
