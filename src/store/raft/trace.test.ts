/**
 * Replays the commands in `testdata/*.trace` and compares the output with the recorded output.
 * `test/support/raft/trace.ts` describes the format.
 *
 * To regenerate the files, run `node dist/tools/run-tests.js --match raft/trace --rewrite`.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runTrace } from "../../../test/support/raft/trace.ts";

const root = join(import.meta.dirname, "../../../..");
const folder = join(root, "src/store/raft/testdata");

for (const name of readdirSync(folder).filter((each) => each.endsWith(".trace"))) {
  test(`[RAFT-TRACE-1] replaying ${name} produces the recorded output`, () => {
    const path = join(folder, name);
    const expected = readFileSync(path, "utf8");
    const actual = runTrace(expected);
    if (process.env["QUORATE_REWRITE"] === "1") writeFileSync(path, actual);
    else assert.equal(actual, expected);
  });
}
