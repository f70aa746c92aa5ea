/** Tests that the examples in docs/guide/simulation.md match the files that the tests run. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { FAULT_KINDS } from "../../../src/testing/simulator/plan.ts";

const root = join(import.meta.dirname, "../../../..");
const page = readFileSync(join(root, "docs/guide/simulation.md"), "utf8");

for (const name of ["take-over", "report-job"]) {
  test(`[SIM-DOC-3] docs/guide/simulation.md contains the exact source of ${name}`, () => {
    const source = readFileSync(
      join(root, "test/testing/simulator/examples", `${name}.ts`),
      "utf8",
    );
    const program = source.replace(/^\/\*\*.*\*\/\n/, "");
    assert.ok(page.includes(`\`\`\`ts\n${program}\`\`\``), name);
  });
}

test("[SIM-DOC-4] every kind of fault has a unique name", () => {
  assert.equal(new Set(FAULT_KINDS).size, FAULT_KINDS.length);
});
