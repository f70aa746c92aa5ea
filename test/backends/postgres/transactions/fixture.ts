/** A PostgreSQL server with Quorate's schema and a `notes` table, shared by all tests in a file. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import pg from "pg";
import { utf8 } from "../../../../src/base/bytes.ts";
import { connect } from "../../../../src/sdk/index.ts";
import { startPostgres } from "../postgres-process.ts";
import { until } from "../../../support/until.ts";

export type Fixture = Awaited<ReturnType<typeof openFixture>>;

export async function openFixture() {
  const server = await startPostgres();
  const { url } = server;
  const urlOf = (database: string): string => url.replace(/postgres$/, database);
  await (await connect(url)).close();
  const admin = new pg.Client(url);
  await admin.connect();
  await admin.query("create database empty");
  await admin.query("create database copy template postgres");
  await admin.query("create table notes (note text)");
  const q = await connect(url);
  // An open watch keeps the client active, so that it moves rows while a test only runs SQL.
  q.commitment.keyspace.watch({ key: utf8("active") });
  const count = async (from: string): Promise<number> =>
    Number((await admin.query(`select count(*) from ${from}`)).rows[0].count);
  const untilCount = (from: string, wanted: number): Promise<unknown> =>
    until(
      async () => (await count(from)) === wanted,
      () => `${wanted} rows in ${from}`,
    );
  const untilMoved = (): Promise<unknown> => untilCount("quorate.staged where error is null", 0);
  return {
    url,
    urlOf,
    q,
    admin,
    count,
    untilCount,
    untilMoved,
    countNotes: (note: string) => count(`notes where note = '${note}'`),
    /** Returns the number of ready jobs. */
    countJobs: async (...name: string[]) => {
      return (await q.queue(name).explain()).ready;
    },
    /** Waits until one transaction is blocked by another. */
    untilBlocked: () => untilCount("pg_locks where locktype = 'transactionid' and not granted", 1),
    /** Opens a connection and begins a transaction. */
    begin: async (mode = "") => {
      const client = new pg.Client(url);
      await client.connect();
      await client.query(`begin ${mode}`);
      return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
    },
    runUntilKilled: async (...args: string[]) => {
      const program = join(import.meta.dirname, "program.js");
      const child = spawn(process.execPath, [program, url, ...args], {
        stdio: ["ignore", "ignore", "inherit"],
      });
      assert.deepEqual(await once(child, "exit"), [null, "SIGKILL"]);
    },
    close: async () => {
      await Promise.all([q.close(), admin.end()]);
      await server.stop();
    },
  };
}
