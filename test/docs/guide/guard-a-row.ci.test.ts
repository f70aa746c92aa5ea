/** Tests the plain SQL in docs/guide/guards.md, which guards a row with a fencing token. */
import assert from "node:assert/strict";
import { test } from "node:test";
import pg from "pg";
import { startServer } from "../../../src/server/index.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { readGuide, Recipe } from "./recipe.ts";

/** A `build` function that blocks until the test writes a line to its standard input. */
const build = `import { once } from "node:events";
  export async function build() {
    console.log("building");
    const [name] = await once(process.stdin, "data");
    process.stdin.pause();
    return String(name).trim();
  }`;

test(
  "[DOC-16] a process paused until its lease expires cannot overwrite the next holder's row",
  { skip: postgresMissing, timeout: 120_000 },
  async () => {
    using recipe = new Recipe("guards", { "build.js": build });
    const postgres = await startPostgres();
    const db = new pg.Client({ connectionString: postgres.url });
    await db.connect();
    await db.query("create table reports (id int primary key, body text)");
    await db.query("insert into reports values (42, 'old')");
    await db.query(/```sql\n([^]*?)```/.exec(readGuide("guards"))?.[1] ?? "");

    const server = await startServer({ listen: "127.0.0.1:0" });
    const env = { QUORATE_URL: server.url, DATABASE_URL: postgres.url };
    const paused = recipe.run("update.ts", env);
    await paused.waitForOutput("building");
    paused.child.kill("SIGSTOP");
    const next = recipe.run("update.ts", env);
    await next.waitForOutput("building"); // The paused process's lease has expired.
    next.child.stdin?.write("new\n");
    assert.match(await next.waitForExit(), /updated$/m);
    paused.child.stdin?.write("late\n");
    paused.child.kill("SIGCONT");
    assert.match(await paused.waitForExit(), /refused: a newer holder has the row/);
    assert.equal((await db.query("select body from reports")).rows[0]?.body, "new");

    await db.end();
    await server.close();
    await postgres.stop();
  },
);
