/** Each recipe of docs/guide does what its page says. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { Recipe } from "./recipe.ts";

const cli = join(import.meta.dirname, "../../../src/cli/main.js");
const limits = { timeout: 120_000 };

/** A module of the reader's whose function writes to `log` when it begins and ends. */
function logs(name: string, result: string, workMs = 50): string {
  return `import { appendFileSync } from "node:fs";
    import { setTimeout } from "node:timers/promises";
    export async function ${name}() {
      appendFileSync("log", "begins\\n");
      await setTimeout(${workMs});
      appendFileSync("log", "ends\\n");
      return ${result};
    }`;
}

test("[DOC-10] of five pods that start together one at a time migrates", limits, async () => {
  using recipe = new Recipe("migration", { "migrations.mjs": logs("migrate", "undefined") });
  const server = await startServer({ listen: "127.0.0.1:0" });
  const pods = Array.from({ length: 5 }, () =>
    recipe.run("start.mjs", { QUORATE_URL: server.url }),
  );
  for (const pod of pods) assert.equal(await pod.ended(), "ready to serve\n");
  assert.equal(readFileSync(join(recipe.folder, "log"), "utf8"), "begins\nends\n".repeat(5));
  await server.close();
});

test(
  "[DOC-11] a job that every host starts runs once per night, from cron and from a program",
  limits,
  async () => {
    using recipe = new Recipe("nightly", { "report.mjs": logs("buildReport", "undefined") });
    const page = readFileSync(
      join(import.meta.dirname, "../../../../docs/guide/nightly.md"),
      "utf8",
    );
    const entry =
      /^0 2 \* \* \* {2}quorate (.*) -- \.\/report\.sh$/m.exec(page)?.[1]?.split(" ") ?? [];
    const env = { QUORATE_URL: "file:./data" };
    for (const code of [0, 1]) {
      const command = ["sh", "-c", "echo built >>cron"];
      await recipe.start(process.execPath, [cli, ...entry, "--", ...command], env).ended(code);
    }
    assert.equal(readFileSync(join(recipe.folder, "cron"), "utf8"), "built\n");

    const other = { QUORATE_URL: "file:./other" };
    assert.equal(await recipe.run("nightly.mjs", other).ended(), "");
    assert.match(await recipe.run("nightly.mjs", other).ended(), /^skipped: held by /);
    assert.equal(readFileSync(join(recipe.folder, "log"), "utf8"), "begins\nends\n");
  },
);

test(
  "[DOC-12] the next leader begins after the work of the one that shuts down has ended",
  limits,
  async () => {
    const poll = `import { appendFileSync } from "node:fs";
    export const poll = async () => appendFileSync("polled", process.pid + "\\n");`;
    using recipe = new Recipe("leader", { "mailbox.mjs": poll });
    const server = await startServer({ listen: "127.0.0.1:0" });
    const env = { QUORATE_URL: server.url };
    const first = recipe.run("poller.mjs", env);
    await first.says("leading");
    const second = recipe.run("poller.mjs", env);
    const polled = join(recipe.folder, "polled");
    await until(
      () => existsSync(polled),
      () => "nobody polls",
    );
    assert.equal(second.printed(), "");
    first.child.kill("SIGTERM");
    await first.ended();
    await second.says("leading");
    second.child.kill("SIGTERM");
    await second.ended();
    await server.close();
  },
);

for (const [name, path] of [
  ["Express", "express.mjs"],
  ["Fastify", "fastify.mjs"],
] as const)
  test(
    `[DOC-13] ${name} finishes its running request at SIGTERM, and its lock is free at once`,
    limits,
    async () => {
      const charge = logs("charge", "{ charged: true }", 500);
      using recipe = new Recipe("shutdown", { "payments.mjs": charge });
      const server = await startServer({ listen: "127.0.0.1:0" });
      const port = `${await freePort()}`;
      const app = recipe.run(path, { QUORATE_URL: server.url, PORT: port });
      await app.says("listening");
      const ask = (): Promise<Response> =>
        fetch(`http://127.0.0.1:${port}/orders/7/charge`, { method: "POST" });
      const running = ask();
      await until(
        () => existsSync(join(recipe.folder, "log")),
        () => "nothing is charged",
      );
      assert.equal((await ask()).status, 409);
      app.child.kill("SIGTERM");
      assert.deepEqual(await (await running).json(), { charged: true });
      await app.ended();
      const q = await connect(server.url);
      assert.equal((await q.lock(["order", "7"]).tryAcquire()).ok, true);
      await q.close();
      await server.close();
    },
  );

test(
  "[DOC-14] a server on the folder of a program goes on with its leases and tokens",
  limits,
  async () => {
    const data = mkdtempSync(join(tmpdir(), "quorate-guide-"));
    const before = await connect(`file:${data}`);
    const lease = await before.lock("kept").lease({ ttlMs: 3_600_000 });
    const token = await before.lock("a").run((held) => held.token);
    await before.close();
    const server = await startServer({ listen: "127.0.0.1:0", dataDir: data });
    const after = await connect(server.url);
    assert.ok(lease.ok);
    assert.equal((await after.lock("kept").tryAcquire()).ok, false);
    assert.ok((await after.lock("a").run((held) => held.token)) > token);
    await after.close();
    await server.close();
    const fresh = await startServer({ listen: "127.0.0.1:0" });
    const elsewhere = await connect(fresh.url);
    assert.ok(
      (await elsewhere.lock("a").run((held) => held.token)) > token,
      "a new store gives higher tokens",
    );
    await elsewhere.close();
    await fresh.close();
    rmSync(data, { recursive: true });
  },
);

test("[DOC-15] the tests of the page about tests pass", limits, async () => {
  const report = `export const buildOnce = async (q) => {
      const built = await q.lock("report").tryRun(() => "built");
      return built.ok ? built.value : "somebody else is building";
    };`;
  using recipe = new Recipe("tests", { "report.mjs": report });
  for (const file of ["report.test.mjs", "lease.test.mjs"])
    assert.match(
      await recipe.run(file, { NODE_TEST_CONTEXT: "" }).ended(),
      /^# pass 1$|^ℹ pass 1$/m,
    );
});
