/** Runs the fault table for handlers on PostgreSQL. */
import pg from "pg";
import { clientsIn, EXECUTOR_MODE } from "../../backends/postgres/executor-mode.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { faultTable, type TableBackend } from "./fault-table.ts";

async function open(): Promise<TableBackend> {
  const server = await startPostgres();
  const clients = clientsIn(EXECUTOR_MODE, server.url);
  const q = await clients.connect(server.url);
  const pool = new pg.Pool({ connectionString: server.url, max: 1 });
  return {
    q,
    connect: clients.connect,
    urlFor: async (username) => {
      await pool.query(`create role ${username} login superuser`);
      const url = new URL(server.url);
      if (url.pathname.length <= 1) url.pathname = url.username;
      return Object.assign(url, { username }).href;
    },
    allowLogin: (user, isAllowed) =>
      pool.query(`alter role ${user} ${isAllowed ? "login" : "nologin"}`),
    close: async () => {
      await Promise.all([q.close(), pool.end(), clients.close()]);
      await server.stop();
    },
  };
}

faultTable("PostgreSQL", open, postgresMissing);
