/** Runs the fault table for handlers on PostgreSQL. */
import pg from "pg";
import { connect } from "../../../src/sdk/index.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { faultTable, type TableBackend } from "./fault-table.ts";

async function open(): Promise<TableBackend> {
  const server = await startPostgres();
  const q = await connect(server.url);
  const pool = new pg.Pool({ connectionString: server.url, max: 1 });
  return {
    q,
    urlFor: async (username) => {
      await pool.query(`create role ${username} login superuser`);
      const url = new URL(server.url);
      if (url.pathname.length <= 1) url.pathname = url.username;
      return Object.assign(url, { username }).href;
    },
    allowLogin: (user, isAllowed) =>
      pool.query(`alter role ${user} ${isAllowed ? "login" : "nologin"}`),
    close: async () => {
      await Promise.all([q.close(), pool.end()]);
      await server.stop();
    },
  };
}

faultTable("PostgreSQL", open, postgresMissing);
