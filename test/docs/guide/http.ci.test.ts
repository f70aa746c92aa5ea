/** Runs the commands in docs/guide/http.md, and compares the reference with the code. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { STATUSES } from "../../../src/protocol/problem.ts";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { Shell } from "../../cli/shell.ts";
import { nginxMissing, startNginx } from "../../console/nginx.ts";

const page = (path: string): string =>
  readFileSync(join(import.meta.dirname, "../../../../docs", path), "utf8");

test("[PRO-22] the commands in http.md take a lock, claim a job and remove a tenant", async (t) => {
  const [server, shell] = [await startServer({ listen: "127.0.0.1:0" }), new Shell()];
  t.after(() => Promise.all([server.close(), shell.close()]));
  shell.environment["QUORATE_URL"] = server.url;
  await using q = await connect(server.url);
  const schedules = ["acme", "acme2"].map((name) =>
    q.namespace(name).schedule("a", { everyMs: 1e6 }),
  );
  for (const schedule of schedules) await schedule.addTo("jobs", 1);
  const script = [...page("guide/http.md").matchAll(/```sh\n([^]*?)```/g)].map(
    ([, lines]) => lines,
  );
  const { stdout } = await shell.run(
    "sh",
    script.join("").replaceAll("http://127.0.0.1:2379", server.clientUrls[0] ?? ""),
  );
  assert.equal(stdout.match(/\{"ok":true/g)?.length, 4, stdout);
  assert.match(stdout, /held by billing.*"payload":\{"to":"ann"\}/);
  const runs = await Promise.all(schedules.map((schedule) => schedule.runNow()));
  assert.deepEqual(
    runs.map(({ ok }) => ok),
    [false, true],
  );
});

test(
  "[PRO-23] the nginx block in http.md passes on a large job",
  { skip: nginxMissing },
  async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    t.after(() => server.close());
    const [, block = ""] = /```nginx\n([^]*?)```/.exec(page("guide/http.md")) ?? [];
    await using nginx = await startNginx(
      block.replace("http://127.0.0.1:2379", server.clientUrls[0] ?? ""),
    );
    const response = await fetch(`http://127.0.0.1:${nginx.port}/ops/quorate/v1/queue/add`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ name: "a", payload: "x".repeat(1_200_000) }),
    });
    assert.match(await response.text(), /"ok":true/);
  },
);

test("[PRO-3] the reference has the status of every error code", () => {
  const rows = [...page("reference/protocol.md").matchAll(/^\| (\d{3}) \| (.*) \|$/gm)];
  const listed = rows.flatMap(([, status, codes = ""]) =>
    codes.split(", ").map((code) => [code, Number(status)]),
  );
  assert.deepEqual(Object.fromEntries(listed), STATUSES);
});
