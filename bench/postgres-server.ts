/** The durable PostgreSQL server of the benchmarks, and its counters. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { childrenCpuMs, mainThreadMs } from "./process-usage.ts";

export interface Server {
  readonly port: number;
  /** Runs `use` on an empty database. It is dropped afterwards, so no later run pays for its vacuum. */
  withDatabase<T>(use: (url: string) => Promise<T>): Promise<T>;
  /** The CPU time of all the server's processes, and the WAL that it has written. */
  usage(): Promise<{ readonly cpuMs: number; readonly walBytes: number }>;
  stop(): Promise<void>;
}

/** Each of `settings` has the form `name=value`. */
export async function startServer(
  maxConnections: number,
  settings: readonly string[] = [],
): Promise<Server> {
  const server = await startPostgres({ durable: true, maxConnections, more: settings });
  const postmaster = Number.parseInt(readFileSync(join(server.data, "postmaster.pid"), "utf8"), 10);
  const admin = new pg.Client(server.url);
  await admin.connect();
  let databases = 0;
  return {
    port: server.port,
    withDatabase: async (use) => {
      const name = `bench_${++databases}`;
      await admin.query(`create database ${name}`);
      const result = await use(`postgres://test@127.0.0.1:${server.port}/${name}`);
      // This fails if a client has stayed connected.
      await admin.query(`drop database ${name}`);
      return result;
    },
    usage: async () => {
      const { rows } = await admin.query<{ pid: number; wal: string }>(
        "select pid, pg_current_wal_lsn() - '0/0' as wal from pg_stat_activity",
      );
      // A process that has exited since the query counts among the postmaster's children.
      const running = rows.reduce((sum, { pid }) => sum + (mainThreadMs(pid) || 0), 0);
      return {
        cpuMs: running + mainThreadMs(postmaster) + childrenCpuMs(postmaster),
        walBytes: Number(rows[0]?.wal),
      };
    },
    stop: async () => {
      await admin.end();
      await server.stop();
    },
  };
}
