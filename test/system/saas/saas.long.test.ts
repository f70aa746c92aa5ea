/** Runs the small form of `npm run saas`. At full size, it also runs without the inbox. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { postgresMissing } from "../../backends/postgres/postgres-process.ts";
import { isFull } from "../../support/effort.ts";

const skip =
  postgresMissing || (!existsSync("/usr/sbin/pgbouncer") && "PgBouncer is not installed");

function run(...args: readonly string[]): { status: number | null; output: string } {
  const command = [join(import.meta.dirname, "main.js"), "--minutes", "0.5", ...args];
  const { status, stdout, stderr } = spawnSync(process.execPath, command, { encoding: "utf8" });
  return { status, output: stdout + stderr };
}

test(
  "[FRW-10] each effect commits once, through deployments, kills and a failover",
  { skip },
  (t) => {
    const { status, output } = run();
    assert.equal(status, 0, output);
    t.diagnostic(output.trim().split("\n").at(-1) ?? "");
  },
);

if (isFull)
  test("[FRW-10] without the inbox, the audit finds repeated effects", { skip }, () => {
    const { status, output } = run("--unsafe");
    assert.equal(status, 1, output);
    assert.match(output, /^VIOLATION 2 times: invoice/m);
  });
