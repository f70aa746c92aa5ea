/** Runs a user's test with jest, whose module loader accepts only CommonJS by default. */
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { install, npm, USES_LIBRARIES } from "./installed.ts";

test("[PKG-10] the installed package and its libraries work in jest, without configuration", (t) => {
  const folder = install("jest@30.5.2");
  t.after(() => rmSync(folder, { recursive: true }));
  const source = `test("quorate", async () => {
    ${USES_LIBRARIES.replaceAll("await import", "require")}
    expect(outcome).toBe("200 true true");
  }, 120_000);`;
  writeFileSync(join(folder, "user.test.js"), source);
  assert.match(npm(folder, "exec", "--", "jest", "--json"), /"numPassedTests":1,/);
});
