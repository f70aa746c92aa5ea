/** A connection beside the application's pool is prepared like those of the pool. */
import assert from "node:assert/strict";
import pg from "pg";
import { besidePool } from "../../../src/host/postgres.ts";
import { onPostgres } from "./fixture.ts";

onPostgres("the hooks of a pool", 1, (test) => {
  test("[PG-8] a connection outside the pool gets the role that the pool's hook sets", async ({
    server,
  }) => {
    const pool = new pg.Pool({ connectionString: server.url });
    pool.on("connect", (client) => void client.query("set role pg_monitor"));
    const session = await besidePool(pool)({ notified: () => {}, broken: () => {} });
    try {
      assert.deepEqual(await session.query("select current_user as role"), [
        { role: "pg_monitor" },
      ]);
    } finally {
      session.close();
      await pool.end();
    }
  });
});
