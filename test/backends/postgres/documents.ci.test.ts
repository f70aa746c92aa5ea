/** Runs the README's example on all five backends, and the example of the PostgreSQL guide. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { startEtcd } from "../etcd/etcd-process.ts";
import { onPostgres } from "./fixture.ts";

const root = join(import.meta.dirname, "../../../..");
const read = (path: string): string => readFileSync(join(root, path), "utf8");

/** Runs the first program of `page`, and compares what it prints with the text below it. */
async function assertExampleOutput(
  page: string,
  environment: Readonly<Record<string, string>>,
): Promise<void> {
  const [, program = "", output] = /```ts\n(.*?)```\s*```text\n(.*?)```/s.exec(page) ?? [];
  await assertOutput(program, output, environment);
}

async function assertOutput(
  program: string,
  output: string | undefined,
  environment: Readonly<Record<string, string>>,
): Promise<void> {
  const options = { cwd: root, env: { ...process.env, ...environment }, timeout: 60_000 };
  const args = ["--input-type=module", "--eval", program];
  assert.equal((await promisify(execFile)(process.execPath, args, options)).stdout, output);
}

onPostgres("backend documentation", 3, (test) => {
  const readme = read("README.md").replace('connect("file:./data")', "connect()");

  test("[DOC-1] the README example runs on five backends, and their guarantees match the reference table", async (fixture) => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-five-"));
    const [server, etcd] = await Promise.all([startServer({ listen: "127.0.0.1:0" }), startEtcd()]);
    try {
      for (const url of [
        "memory:",
        `file:${directory}`,
        server.url,
        fixture.url,
        `etcd://${etcd.endpoint}`,
      ]) {
        await assertExampleOutput(readme, { QUORATE_URL: url });
        const q = await connect(url);
        const { consistency, durability, time, fencing, watch } = q.commitment.keyspace.guarantee;
        await q.close();
        const row = [
          `\`${/^\w+:(\/\/)?/.exec(url)?.[0]}\``,
          consistency,
          durability,
          time,
          fencing,
          watch,
        ].join(" | ");
        assert.ok(read("docs/reference/backends.md").includes(row), `npm run conformance: ${row}`);
      }
    } finally {
      await Promise.all([server.close(), etcd.stop()]);
      rmSync(directory, { recursive: true });
    }
  });

  test("[PG-8] the guide's example prints its documented output", ({ server }) =>
    assertExampleOutput(read("docs/guide/postgres.md"), { DATABASE_URL: server.url }));

  test("[PG-8] a program that holds no lock exits without calling close()", async ({ url }) => {
    const program = `import { connect } from "quorate";
      const q = await connect();
      console.log(await q.lock("report").run(() => "done"));`;
    await assertOutput(program, "done\n", { QUORATE_URL: url });
  });
});
