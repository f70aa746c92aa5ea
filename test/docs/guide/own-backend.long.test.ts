/**
 * Runs the programs of docs/guide/own-backend.md with the installed package. The exported suite must
 * pass on the guide's backend, and fail for each mistake that the guide lists.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import {
  postgresMissing,
  startPostgres,
  type PostgresProcess,
} from "../../backends/postgres/postgres-process.ts";
import { install, root } from "../../sdk/package/installed.ts";
import { Recipe } from "./recipe.ts";

const LOCK = "lock table ${table} in exclusive mode";
/** Each mistake replaces some SQL of the backend. `fails` begins the title of a test. */
const MISTAKES = [
  { name: "no lock", from: LOCK, to: "select pg_sleep(0.1)", fails: "[KS-7] of many transactions" },
  { name: "no rollback", from: LOCK, to: "commit", fails: "[KS-9] a refused transaction" },
  {
    name: "a gap in the history",
    from: "order by",
    to: "and key not like 'r%3' order by",
    fails: "[KS-11] a watch delivers every change",
  },
  {
    name: "a clock that does not advance",
    from: "clock_timestamp()",
    to: "pg_postmaster_start_time()",
    fails: "[KS-10] a lease that is not renewed",
  },
];

describe("a backend of one's own", { skip: postgresMissing, concurrency: true }, () => {
  let project = "";
  let server: PostgresProcess | undefined;

  before(async () => {
    project = install();
    symlinkSync(join(root, "node_modules", "postgres"), join(project, "node_modules", "postgres"));
    server = await startPostgres();
  });
  after(async () => {
    await server?.stop();
    rmSync(project, { recursive: true, force: true });
  });

  /** Copies the guide's programs into a folder of the project. */
  function paste(name: string): string {
    using recipe = new Recipe("own-backend", { "package.json": '{ "type": "module" }' });
    cpSync(recipe.folder, join(project, name), { recursive: true });
    return join(project, name);
  }

  const node = (cwd: string, ...args: string[]): Promise<{ isOk: boolean; output: string }> =>
    new Promise((resolve) => {
      const options = { cwd, env: { DATABASE_URL: server?.url }, maxBuffer: 64 << 20 };
      execFile(process.execPath, ["--test-reporter=tap", ...args], options, (error, out, err) =>
        resolve({ isOk: error === null, output: out + err }),
      );
    });

  test("[OWN-1] the guide's backend holds a lock, and passes the whole suite", async (t) => {
    const folder = paste("correct");
    assert.deepEqual(await node(folder, "use.js"), { isOk: true, output: "held\n" });
    const { isOk, output } = await node(folder, "sql-backend.test.js");
    assert.ok(isOk, output.match(/^ *not ok [^]*?^ *\.\.\.$/gm)?.join("\n") ?? output);
    const passed = Number(/^# pass (\d+)$/m.exec(output)?.[1]);
    assert.ok(passed >= 23 && output.includes("# skipped 0\n"), output.slice(-200));
    t.diagnostic(`${passed} tests passed`);
  });

  for (const { name, from, to, fails } of MISTAKES)
    test(`[OWN-4] the suite fails for a backend with ${name}`, async () => {
      const folder = paste(name);
      const source = readFileSync(join(folder, "sql-backend.js"), "utf8");
      assert.ok(source.includes(from));
      writeFileSync(join(folder, "sql-backend.js"), source.replace(from, to));
      const pattern = `--test-name-pattern=${fails.replace("[", "\\[")}`;
      const { isOk, output } = await node(folder, pattern, "sql-backend.test.js");
      const [, title = "", report = ""] = /not ok \d+ - (.*)([^]*?)^ *\.\.\.$/m.exec(output) ?? [];
      assert.ok(!isOk && title.startsWith(fails), output.slice(0, 2_000));
      assert.match(report, /ERR_ASSERTION/);
    });
});
