/** Runs a very short soak, with and without an injected leak. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

function soak(...args: readonly string[]): { status: number | null; stdout: string } {
  const command = [join(import.meta.dirname, "main.js"), "--minutes", "0.5", ...args];
  return spawnSync(process.execPath, command, { encoding: "utf8" });
}

test("[SOAK-1] memory, connections and keys level off under a mixed load (quorate://)", () => {
  const { status, stdout } = soak();
  assert.equal(status, 0, stdout);
});

test("[SOAK-1] the soak finds a client that leaks memory and keys (quorate://)", () => {
  const { status, stdout } = soak("--leak");
  assert.equal(status, 1, stdout);
  assert.match(stdout, /still grows: client 1: live memory/);
  assert.match(stdout, /still grows: keys$/m);
});
