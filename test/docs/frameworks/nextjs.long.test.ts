/** Runs the application of docs/guide/nextjs.md with `next build`, `next start` and `next dev`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test, type TestContext } from "node:test";
import pg from "pg";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import {
  postgresMissing,
  startPostgres,
  type PostgresProcess,
} from "../../backends/postgres/postgres-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import type { Recipe, RunningProgram } from "../guide/recipe.ts";
import { bin, createProject } from "./project.ts";
import { assertLimits, assertReplays, post } from "./requests.ts";

const QUIET = { NEXT_TELEMETRY_DISABLED: "1" };

/** What `create-next-app` would have written. */
const STUBS = {
  "package.json": "{}",
  "tsconfig.json": JSON.stringify({ compilerOptions: { strict: true, paths: { "@/*": ["./*"] } } }),
  "app/layout.tsx": `export default ({ children }: { children: React.ReactNode }) =>
    <html><body>{children}</body></html>;`,
};

describe("the Next.js application", { skip: postgresMissing, timeout: 900_000 }, () => {
  let project: Recipe;
  let postgres: PostgresProcess;
  let q: Quorate;

  const start = async (
    t: TestContext,
    command: "start" | "dev",
  ): Promise<{ next: RunningProgram; base: string }> => {
    const port = String(await freePort());
    const args = [bin("next"), command, "--hostname", "127.0.0.1", "--port", port];
    const QUORATE_URL = `${postgres.url}?quorate_schema=${command}`;
    q = await connect(QUORATE_URL);
    const next = project.start(process.execPath, args, { ...QUIET, QUORATE_URL });
    const exit = once(next.child, "exit");
    t.after(async () => {
      next.child.kill("SIGTERM"); // `next dev` passes it on to its server
      await exit;
      await q.close();
    });
    await next.waitForOutput("Ready");
    return { next, base: `http://127.0.0.1:${port}` };
  };
  const edit = (name: string, from: string, to: string): void => {
    const text = readFileSync(join(project.folder, name), "utf8");
    assert.ok(text.includes(from), `${name} has ${from}`);
    project.write(name, text.replace(from, to));
  };

  before(async () => {
    project = await createProject("nextjs", STUBS);
    postgres = await startPostgres();
  });

  after(async () => {
    await postgres?.stop();
    project?.[Symbol.dispose]();
  });

  test("[FRW-3] it builds without a backend, and then serves and works", async (t) => {
    await project.start(process.execPath, [bin("next"), "build"], QUIET).waitForExit();
    const { next, base } = await start(t, "start");
    const invite = (): Promise<Response> => post(`${base}/api/invite`, "ann", "1", { to: "bob" });
    await assertReplays(202, invite);
    await assertLimits(invite);
    await next.waitForOutput("sending to bob");

    // Submits the form as a browser without JavaScript does.
    const page = await (await fetch(base)).text();
    const body = new FormData();
    body.set(/name="(\$ACTION_ID_\w+)"/.exec(page)?.[1] ?? assert.fail(page), "");
    body.set("to", "cy");
    const submit = async (): Promise<string | null> =>
      (await fetch(base, { method: "POST", body, redirect: "manual" })).headers.get("location");
    assert.deepEqual([await submit(), await submit()], ["/?subscribed", "/?try-later"]);
    await next.waitForOutput("sending to cy");
    assert.equal(next.output().match(/sending to/g)?.length, 2);
  });

  test("[FRW-4] edits add neither a connection nor a worker", async (t) => {
    const { next, base } = await start(t, "dev");
    const db = new pg.Client(postgres.url);
    await db.connect();
    t.after(() => db.end());
    let requests = 0;
    const invite = (to: string): Promise<Response> =>
      post(`${base}/api/invite`, `user-${++requests}`, "1", { to });
    const reloaded = (mark: string): Promise<boolean> =>
      until(async () => (await invite("bob")).ok && next.output().includes(mark), next.output);
    const hasOneWorker = (): Promise<boolean> =>
      until(async () => (await q.queue("emails").explain()).workers === 1, next.output);

    await reloaded("sending to bob");
    for (const mark of ["first edit", "second edit", "third edit"]) {
      edit("lib/quorate.ts", "export const q", `console.log("${mark}");\nexport const q`);
      await reloaded(mark);
    }
    await hasOneWorker();

    // A route imports the worker, so that each edit loads it again.
    edit("app/api/invite/route.ts", "const limit", 'import "@/lib/worker";\nconst limit');
    for (const [from, to] of [
      ["sending", "mailing"],
      ["mailing", "posting"],
    ] as const) {
      edit("lib/worker.ts", from, to);
      await reloaded(`${to} to bob`);
    }
    await hasOneWorker();

    await q.close();
    const others =
      "select from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()";
    await until(
      async () => (await db.query(others)).rows.length <= 3,
      () => "at most 3 connections",
    );
  });
});
