/** Runs every example, both normally and with `--unsafe`, which turns its protection off. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isLong } from "../../support/effort.ts";
import { postgresMissing } from "../../backends/postgres/postgres-process.ts";

const folder = join(import.meta.dirname, "../../../examples");
const examples = readdirSync(folder).filter((name) => existsSync(join(folder, name, "index.js")));

interface Run {
  readonly status: number | null;
  readonly output: string;
}

function run(...args: readonly string[]): Run {
  // Allow extra time to finish, because other test files share the machine.
  const command = [join(folder, "runner.js"), ...args, "--finish-seconds", "60"];
  const { status, stdout, stderr } = spawnSync(process.execPath, command, { encoding: "utf8" });
  return { status, output: stdout + stderr };
}

interface Result {
  readonly violations: number;
  readonly operations: number;
}

const resultOf = ({ output }: Run): Result =>
  JSON.parse(output.trimEnd().split("\n").at(-1) ?? "") as Result;

for (const name of examples) {
  test(`[EXA-1] ${name} keeps its invariant while its processes are killed (file:)`, () => {
    const found = run(name, "--seconds", isLong ? "60" : "5");
    assert.equal(found.status, 0, found.output);
    assert.ok(resultOf(found).operations > 0, found.output);
  });

  test(`[EXA-2] ${name} violates its invariant with --unsafe (file:)`, () => {
    // The run ends at the first violation.
    const found = run(name, "--unsafe", "--seconds", "60");
    assert.equal(found.status, 1, found.output);
    assert.ok(resultOf(found).violations > 0, found.output);
  });
}

test("[EXA-3] the runner lists the examples and exits with 2 on invalid arguments", () => {
  for (const args of [[], ["--help"], ["nothing"]]) {
    const { output } = run(...args);
    for (const name of examples) assert.match(output, new RegExp(`examples.*\\b${name}\\b`, "i"));
  }
  assert.deepEqual(
    [run("nothing"), run(), run("payments", "--seconds", "0")].map(({ status }) => status),
    [2, 2, 2],
  );
});

for (const name of isLong ? examples : ["payments"]) {
  const title = `[EXA-1] ${name} keeps its invariant while PostgreSQL crashes and commits are interrupted`;
  test(title, { skip: postgresMissing }, () => {
    const time = isLong ? ["--seconds", "30"] : ["--seconds", "4", "--kill-every-ms", "1000"];
    const found = run(name, "--backend", "postgres", ...time);
    assert.equal(found.status, 0, found.output);
    assert.ok(resultOf(found).operations > 0, found.output);
  });
}
