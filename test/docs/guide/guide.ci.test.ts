/** Tests that the recipes in docs/guide work as described. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { until } from "../../support/until.ts";
import { readGuide, Recipe } from "./recipe.ts";
import { CLI } from "../../support/cli.ts";

const limits = { timeout: 120_000 };

test("[DOC-10] five pods that start together run the migration one at a time", limits, async () => {
  using recipe = new Recipe("locks");
  const server = await startServer({ listen: "127.0.0.1:0" });
  const pods = Array.from({ length: 5 }, () =>
    recipe.start("sh", ["-c", 'exec "$@" >>log', "sh", process.execPath, "start.js"], {
      QUORATE_URL: server.url,
    }),
  );
  for (const pod of pods) assert.equal(await pod.waitForExit(), "");
  assert.equal(readFileSync(join(recipe.folder, "log"), "utf8"), "migrating\nmigrated\n".repeat(5));
  await server.close();
});

test("[DOC-11] a nightly job that cron starts twice runs once", limits, async () => {
  using recipe = new Recipe("cron");
  const entry =
    /^0 2 \* \* \* {2}quorate (.*) -- \.\/report\.sh$/m.exec(readGuide("cron"))?.[1]?.split(" ") ??
    [];
  const env = { QUORATE_URL: "file:./data" };
  for (const code of [0, 1]) {
    const command = ["sh", "-c", "echo built >>cron"];
    await recipe.start(process.execPath, [CLI, ...entry, "--", ...command], env).waitForExit(code);
  }
  assert.equal(readFileSync(join(recipe.folder, "cron"), "utf8"), "built\n");
});

test(
  "[DOC-12] the second poller becomes leader only after the first poller shuts down",
  limits,
  async () => {
    const poll = `import { appendFileSync } from "node:fs";
    export const poll = async () => appendFileSync("polled", process.pid + "\\n");`;
    using recipe = new Recipe("locks", { "mailbox.js": poll });
    const server = await startServer({ listen: "127.0.0.1:0" });
    const env = { QUORATE_URL: server.url };
    const first = recipe.run("poller.ts", env);
    await first.waitForOutput("leading");
    const second = recipe.run("poller.ts", env);
    const polled = join(recipe.folder, "polled");
    await until(
      () => existsSync(polled),
      () => "the leader has not polled",
    );
    assert.equal(second.output(), "");
    first.child.kill("SIGTERM");
    await first.waitForExit();
    await second.waitForOutput("leading");
    second.child.kill("SIGTERM");
    await second.waitForExit();
    await server.close();
  },
);

test(
  "[DOC-14] a server started on a file: directory keeps its leases and issues higher tokens",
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
      "a new store issues higher tokens",
    );
    await elsewhere.close();
    await fresh.close();
    rmSync(data, { recursive: true });
  },
);

test("[DOC-15] the example tests in tests.md pass", limits, async () => {
  using recipe = new Recipe("tests");
  for (const file of ["reminder.test.ts", "import.test.ts", "saga.test.ts", "receipt.test.ts"])
    assert.match(
      await recipe.run(file, { NODE_TEST_CONTEXT: "" }).waitForExit(),
      /^# pass 1$|^ℹ pass 1$/m,
    );
});
