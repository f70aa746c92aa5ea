/** Runs the commands in docs/guide/http.md, and compares the reference with the code. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { STATUSES } from "../../../src/protocol/problem.ts";
import { startServer } from "../../../src/server/index.ts";
import { Shell } from "../../cli/shell.ts";

const page = (path: string): string =>
  readFileSync(join(import.meta.dirname, "../../../../docs", path), "utf8");

test("[PRO-22] the commands in http.md take a lock and claim a job", async (t) => {
  const [server, shell] = [await startServer({ listen: "127.0.0.1:0" }), new Shell()];
  t.after(() => Promise.all([server.close(), shell.close()]));
  const script = [...page("guide/http.md").matchAll(/```sh\n([^]*?)```/g)].map(
    ([, lines]) => lines,
  );
  const { stdout } = await shell.run(
    "sh",
    script.join("").replaceAll("http://127.0.0.1:2379", server.clientUrls[0] ?? ""),
  );
  assert.equal(stdout.match(/\{"ok":true/g)?.length, 4, stdout);
  assert.match(stdout, /held by billing.*"payload":\{"to":"ann"\}/);
});

test("[PRO-3] the reference has the status of every error code", () => {
  const rows = [...page("reference/protocol.md").matchAll(/^\| (\d{3}) \| (.*) \|$/gm)];
  const listed = rows.flatMap(([, status, codes = ""]) =>
    codes.split(", ").map((code) => [code, Number(status)]),
  );
  assert.deepEqual(Object.fromEntries(listed), STATUSES);
});
