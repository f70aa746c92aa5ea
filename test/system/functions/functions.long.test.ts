/** Tests `npm run functions`. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const MAIN = fileURLToPath(new URL("./main.js", import.meta.url));

const run = (...args: readonly string[]) =>
  spawnSync(process.execPath, [MAIN, "--backend", "server", ...args], { encoding: "utf8" });

test("[BENCH-9] the count of a call lists its own primitive, and no code of the server", () => {
  const { stdout, stderr } = run("--call", "queue.add", "--list");
  assert.match(stdout, /^queue\.add on server: [1-9]\d+ functions in [1-9]\d* files$/m, stderr);
  assert.match(stdout, / mechanisms\/assignment\/queue\/\S+\.ts: .*\badd\b/);
  assert.doesNotMatch(stdout, /\d (server|store)\//);
});

test("[BENCH-9] a folder that is not a built checkout is refused", () => {
  const { status, stderr } = run("--checkout", import.meta.dirname);
  assert.match(stderr, /is not a built checkout/);
  assert.equal(status, 2);
});
