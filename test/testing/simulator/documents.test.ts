/** Tests that the examples in the guides to testing match the files that the tests run. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const root = join(import.meta.dirname, "../../../..");

for (const [name, guide] of Object.entries({ "take-over": "tests", "report-job": "simulation" })) {
  test(`[SIM-DOC-3] ${guide}.md contains the exact source of ${name}`, () => {
    const page = readFileSync(join(root, "docs/guide", `${guide}.md`), "utf8");
    const source = readFileSync(
      join(root, "test/testing/simulator/examples", `${name}.ts`),
      "utf8",
    );
    const program = source.replace(/^\/\*\*.*\*\/\n/, "");
    const withoutName = page.replace(`// ${name}.ts\n`, "");
    assert.ok(withoutName.includes(`\`\`\`ts\n${program}\`\`\``), name);
  });
}
