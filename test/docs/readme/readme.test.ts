/** Tests that the README's program runs unchanged and prints the documented output. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const root = join(import.meta.dirname, "../../../..");

test("[DOC-1] the README's program prints the output shown below it", () => {
  const readme = readFileSync(join(root, "README.md"), "utf8");
  const program = /```ts\n([\s\S]*?)```/.exec(readme)?.[1] ?? "";
  const output = /```text\n([\s\S]*?)```/.exec(readme)?.[1] ?? "";
  assert.match(program, /from "quorate"/);
  // The folder is inside the package, so that imports of `quorate` resolve to the package itself.
  const folder = mkdtempSync(join(root, "dist", "readme-"));
  try {
    const file = join(folder, "program.mjs");
    writeFileSync(file, program);
    const printed = execFileSync(process.execPath, [file], {
      cwd: folder,
      encoding: "utf8",
    });
    assert.equal(printed, output);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test("[DOC-2] the README is at most 130 lines", () => {
  assert.ok(readFileSync(join(root, "README.md"), "utf8").split("\n").length <= 130);
});

test("[DOC-3] the package's internal modules cannot be imported", async () => {
  await assert.rejects(import("quorate/dist/src/base/errors.js" as string), {
    code: "ERR_MODULE_NOT_FOUND",
  });
});
