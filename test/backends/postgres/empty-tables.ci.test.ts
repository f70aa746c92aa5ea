/** Tests copies of the schema that lack all or some of its rows. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { LAYOUT } from "../../../src/backends/postgres/layout.ts";
import { schemaSql } from "../../../src/backends/postgres/schema.ts";
import { until } from "../../support/until.ts";
import { type Fixture, onPostgres, quorate } from "./fixture.ts";
import { programPath } from "./postgres-process.ts";

/** Creates a store with data, and returns its last token. */
async function use({ client }: Fixture): Promise<number> {
  await using q = await client();
  assert.equal((await q.counter("visits").add(1)).value, 1);
  return await q.lock("a").run(({ token }) => token);
}

/** Replaces the schema with the part of its dump that `flags` select. */
async function restore({ server, schema, pool }: Fixture, ...flags: string[]): Promise<void> {
  const input = execFileSync(programPath("pg_dump"), [...flags, "-n", schema, server.url]);
  await pool.query(`drop schema ${schema} cascade`);
  execFileSync(programPath("psql"), ["-Xq", "-v", "ON_ERROR_STOP=1", server.url], { input });
}

async function truncate({ pool, schema }: Fixture, ...tables: string[]): Promise<void> {
  const { rows } = await pool.query("select tablename from pg_tables where schemaname = $1", [
    schema,
  ]);
  const names = tables.length > 0 ? tables : rows.map(({ tablename }) => tablename as string);
  await pool.query(`truncate ${names.map((name) => `${schema}.${name}`).join()}`);
}

onPostgres("a schema without its rows", 3, (test) => {
  test("[PG-31] doctor names init for a schema-only dump, and init makes it a new store", async (fixture) => {
    const { url, schema, count } = fixture;
    const token = await use(fixture);
    await restore(fixture, "--schema-only");
    const { stdout } = await quorate("postgres", "doctor", "--url", url);
    assert.match(stdout, /tables are empty.*quorate postgres init/s);
    assert.match((await quorate("postgres", "init", "--url", url)).stdout, /created/);
    assert.equal(await count(`select layout from ${schema}.meta`), LAYOUT);
    assert.ok((await use(fixture)) > token);
  });

  test("[PG-31] the printed script makes empty tables a new store", async (fixture) => {
    const { pool, schema, count } = fixture;
    await use(fixture);
    await truncate(fixture);
    await pool.query(schemaSql(schema));
    assert.equal(await count(`select layout from ${schema}.meta`), LAYOUT);
    await use(fixture);
  });

  test("[PG-31] clients that do not own the empty tables make them one new store", async (fixture) => {
    const { pool, schema, url, client } = fixture;
    await use(fixture);
    await truncate(fixture);
    await pool.query(`create role ${schema} login; grant usage on schema ${schema} to ${schema};
      grant all on all tables in schema ${schema} to ${schema}`);
    const add = async (): Promise<number> =>
      (await (await client(url.replace("test@", `${schema}@`))).counter("visits").add(1)).value;
    assert.deepEqual(new Set(await Promise.all([add(), add(), add()])), new Set([1, 2, 3]));
  });

  // A client reads these tables in turn, so a lock on one stops it between two of its snapshots.
  for (const table of ["keys", "guards"])
    test(`[PG-31] a client that waits for ${table} finds the store that was created meanwhile`, async (fixture) => {
      const { pool, schema, count } = fixture;
      await use(fixture);
      await truncate(fixture);
      const other = await pool.connect();
      await other.query(`begin; lock table ${schema}.${table}; select ${schema}.create_store()`);
      const using = use(fixture);
      const waiting = `select count(*) from pg_locks where not granted and relation = '${schema}.${table}'::regclass`;
      await until(
        async () => (await count(waiting)) > 0,
        () => "no client waits",
      );
      await other.query("commit").finally(() => other.release());
      await using;
    });

  for (const tables of [["meta"], ["keys"], ["history"], ["keys", "history"]])
    test(`[PG-31] missing rows in ${tables.join(" and ")} are named, and nothing changes`, async (fixture) => {
      const { pool, schema, url, client, count } = fixture;
      await use(fixture);
      await truncate(fixture, ...tables);
      const message = new RegExp(`rows are missing in ${tables.join(", ")}`);
      await assert.rejects(client(), { code: "DAMAGED", outcome: "definite", message });
      await assert.rejects(pool.query(schemaSql(schema)), { message });
      for (const command of tables.length > 1 ? ["init", "doctor"] : []) {
        const { code, stdout, stderr } = await quorate("postgres", command, "--url", url);
        assert.ok(code);
        assert.match(stdout + stderr, message);
      }
      assert.equal(await count(`select count(*) from ${schema}.${tables[0]}`), 0);
    });

  test("[PG-31] a client creates no store while a dump is being restored", async (fixture) => {
    await use(fixture);
    await restore(fixture, "--section=pre-data");
    await assert.rejects(fixture.client(), {
      code: "DAMAGED",
      message: /restore has not finished/,
    });
  });

  test("[PG-31] a client refuses a restore that has stopped after its rows", async (fixture) => {
    await use(fixture);
    await restore(fixture, "--section=pre-data", "--section=data");
    await assert.rejects(fixture.client(), {
      code: "DAMAGED",
      message: /restore has not finished/,
    });
  });

  test("[PG-31] another program's empty table meta stays empty", async (fixture) => {
    const { pool, schema, client } = fixture;
    await pool.query(`create schema ${schema}; create table ${schema}.meta (layout integer)`);
    await assert.rejects(client(), { code: "LAYOUT", message: /Name another schema/ });
    await assert.rejects(pool.query(schemaSql(schema)), /no rows/);
  });
});
